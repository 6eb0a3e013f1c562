//! Refuses the values in a service's spec that its conversion to a message would drop.

use super::error::ApiError;
use crate::shapes::{ServiceSpec, nameserver};

pub fn check(spec: &ServiceSpec<'_>) -> Result<(), ApiError> {
    for port in spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports) {
        one_of("Protocol", &port.protocol, &["tcp", "udp", "sctp"])?;
        one_of("PublishMode", &port.publish_mode, &["ingress", "host"])?;
    }
    let Some(container) = &spec.task_template.container_spec else { return Ok(()) };
    one_of("Isolation", &container.isolation, &["default", "process", "hyperv"])?;
    for mount in &container.mounts {
        one_of(
            "Consistency",
            &mount.consistency,
            &["default", "consistent", "cached", "delegated"],
        )?;
    }
    for text in container.dns_config.iter().flat_map(|dns| dns.nameservers.iter()) {
        nameserver::check(text).map_err(|error| ApiError::bad_request(error.to_string()))?;
    }
    Ok(())
}

fn one_of(field: &str, given: &str, words: &[&str]) -> Result<(), ApiError> {
    if given.is_empty() || words.iter().any(|word| given.eq_ignore_ascii_case(word)) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "invalid {field}: {given:?}; use one of {}",
        words.join(", ")
    )))
}
