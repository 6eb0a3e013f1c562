//! Labels of networks, and the rule for which network is the ingress network. Managers and clients
//! use the same.

use crate::swarmkit::Network;

/// Label of the networks that every engine has by itself, such as `bridge` and `host`.
pub const PREDEFINED_LABEL: &str = "com.docker.swarm.predefined";
/// Label of networks for internal use. Old clusters have it on their ingress network.
pub const INTERNAL_LABEL: &str = "com.docker.swarm.internal";

/// Name of the ingress network of an old cluster, which has no `ingress` field in its spec.
const LEGACY_INGRESS_NAME: &str = "ingress";

/// Whether this is the ingress network, through which published ports are reached.
pub fn is_ingress(network: &Network) -> bool {
    let Some(spec) = &network.spec else { return false };
    let is_legacy = spec
        .annotations
        .as_ref()
        .is_some_and(|a| a.name == LEGACY_INGRESS_NAME && a.labels.contains_key(INTERNAL_LABEL));
    spec.ingress || is_legacy
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarmkit::{Annotations, NetworkSpec};

    #[test]
    fn an_old_ingress_network_is_known_by_name_and_label() {
        for (ingress, name, label, expected) in [
            (true, "web", "", true),
            (false, "ingress", INTERNAL_LABEL, true),
            (false, "ingress", "", false),
            (false, "web", INTERNAL_LABEL, false),
        ] {
            let annotations = Annotations {
                name: name.into(),
                labels: [(label.to_owned(), String::new())].into(),
                ..Annotations::default()
            };
            let spec =
                NetworkSpec { ingress, annotations: Some(annotations), ..NetworkSpec::default() };
            let network = Network { spec: Some(spec), ..Network::default() };
            assert_eq!(is_ingress(&network), expected, "{ingress} {name} {label}");
        }
        assert!(!is_ingress(&Network::default()));
    }
}
