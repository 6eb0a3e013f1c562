//! The nameservers of a service.

use std::collections::BTreeSet;

use skep_docker_json::nameserver;
use skep_proto::swarmkit::ServiceSpec;

use crate::control::errors::ControlError;

/// Refuses those that are no IP address. A service that has one already can still be changed.
pub(super) fn check_new(old: Option<&ServiceSpec>, new: &ServiceSpec) -> Result<(), ControlError> {
    let known: BTreeSet<&String> = old.into_iter().flat_map(nameservers).collect();
    nameservers(new)
        .iter()
        .filter(|text| !known.contains(text))
        .try_for_each(|text| nameserver::check(text))
        .map_err(|error| ControlError::argument(error.to_string()))
}

fn nameservers(spec: &ServiceSpec) -> &[String] {
    spec.container()
        .map_or(&[], |container| container.dns_config.as_ref().map_or(&[], |dns| &dns.nameservers))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_refused_unless_the_service_has_it() {
        let spec = |server: &str| -> ServiceSpec {
            let json = format!(
                r#"{{"TaskTemplate":{{"ContainerSpec":{{"DNSConfig":{{"Nameservers":["{server}"]}}}}}}}}"#
            );
            let shape: skep_docker_json::ServiceSpec =
                skep_docker_json::json::read(json.as_bytes()).unwrap();
            shape.try_into().unwrap()
        };
        assert!(check_new(None, &spec("fe80::1%eth0")).is_ok());
        assert!(check_new(None, &spec("dns.example")).is_err());
        assert!(check_new(Some(&spec("dns.example")), &spec("dns.example")).is_ok());
    }
}
