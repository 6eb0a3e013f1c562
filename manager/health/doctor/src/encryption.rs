//! Overlay traffic that crosses the Internet without encryption.

use skep_diagnosis::{Finding, Id, Risk, finding::shortened, title};
use skep_objects::{names, network::encryption};

use super::Facts;

/// Reports the plain networks of a swarm in which an engine has a public address, and a peer.
pub fn plain_traffic(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let public = names::hostnames(encryption::public_engines(tables));
    if public.is_empty()
        || encryption::setting(tables) == Some(false)
        || encryption::engines(tables).nth(1).is_none()
    {
        return Vec::new();
    }
    let plain = encryption::plain_networks(tables);
    if plain.is_empty() {
        return Vec::new();
    }

    let what = format!(
        "overlay traffic uses the public address of {}, and these networks are not encrypted: {}",
        shortened(&public),
        shortened(&plain)
    );
    let steps = "Follow 'Encrypt the networks of a swarm' in docs/guides/networks.md.";
    let opt_out = "If the path between the machines is private, run 'skep swarm update \
                   --encrypt-networks=false'.";
    let finding =
        Finding::problem(Id::PlainTraffic, title!("overlay traffic is not encrypted"), what);
    vec![finding.advice(Risk::StopsTasks, steps).advice(Risk::None, opt_out)]
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Cluster, ClusterSpec, Network, NetworkSpec};
    use skep_store::{Store, solo::lead_alone};

    use super::*;
    use crate::samples::*;

    #[tokio::test]
    async fn only_a_plain_network_between_public_addresses_is_a_problem() {
        let (public, private) = (["203.0.113.1", "10.0.0.2"], ["10.0.0.1", "10.0.0.2"]);
        for (case, addresses, is_encrypted, has_opted_out, is_problem) in [
            ("plain", &public[..], false, false, true),
            ("encrypted", &public, true, false, false),
            ("opted out", &public, false, true, false),
            ("one machine", &public[..1], false, false, false),
            ("private", &private, false, false, false),
        ] {
            let store = Store::system();
            let _leader = lead_alone(&store);
            for (name, address) in ["a", "b"].into_iter().zip(addresses) {
                let mut node = engine(name);
                node.status.get_or_insert_default().addr = (*address).to_owned();
                store.update(|tx| tx.create(node)).await.unwrap();
            }

            let mut spec = NetworkSpec { annotations: Some(named("shop")), ..Default::default() };
            if is_encrypted {
                encryption::encrypt(&mut spec);
            }
            let network = Network { id: id("shop"), spec: Some(spec), ..Default::default() };
            store.update(|tx| tx.create(network)).await.unwrap();

            let mut annotations = named("default");
            if has_opted_out {
                annotations.labels.insert(encryption::LABEL.into(), "false".into());
            }
            let spec = Some(ClusterSpec { annotations: Some(annotations), ..Default::default() });
            let cluster = Cluster { id: id("cluster"), spec, ..Default::default() };
            store.update(|tx| tx.create(cluster)).await.unwrap();

            let view = store.view();
            let found = plain_traffic(&Facts { tables: Some(&view), ..facts(&[]) });
            assert_eq!(found.len(), usize::from(is_problem), "{case}: {found:?}");
        }
    }
}
