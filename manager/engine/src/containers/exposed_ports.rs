//! The ports that the containers of tasks expose, for advice about a route's port.

use std::collections::BTreeSet;

use skep_docker_client::ContainerSummary;

/// Returns the task ID and port of each container that has exactly one TCP port.
pub fn in_list(listed: &[ContainerSummary]) -> impl Iterator<Item = (String, u32)> {
    listed.iter().filter_map(|container| {
        // A published port is listed once for each address family.
        let tcp = container.ports.iter().filter(|port| port.protocol == "tcp");
        let ports = BTreeSet::from_iter(tcp.map(|port| port.private_port));
        Some((container.task_id()?.to_owned(), *ports.first().filter(|_| ports.len() == 1)?))
    })
}

#[cfg(test)]
mod tests {
    use skep_docker_client::TASK_LABEL;

    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_single_tcp_port_is_reported() {
        let container = |task_id: &str, ports: &[(u16, &str)]| {
            let port = |(port, kind): &(u16, &str)| json!({ "PrivatePort": port, "Type": kind });
            let ports = Vec::from_iter(ports.iter().map(port));
            json!({ "Labels": { TASK_LABEL: task_id }, "Ports": ports })
        };
        let listed = json!([
            container("none", &[]),
            container("one", &[(3000, "tcp"), (3000, "tcp"), (53, "udp")]),
            container("two", &[(80, "tcp"), (443, "tcp")]),
        ]);
        assert_eq!(
            Vec::from_iter(in_list(&skep_docker_client::typed::<Vec<_>>(&listed))),
            [("one".to_owned(), 3000)]
        );
    }
}
