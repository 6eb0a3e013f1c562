//! The ports that the containers of tasks expose, for advice about a route's port.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::socket_mounts::TASK_LABEL;

/// Returns the task ID and port of each container in the engine's list that has exactly one TCP
/// port.
pub fn in_list(listed: &Value) -> impl Iterator<Item = (String, u32)> {
    listed.as_array().into_iter().flatten().filter_map(|container| {
        let task_id = container["Labels"][TASK_LABEL].as_str()?;
        // A published port is listed once for each address family.
        let tcp = container["Ports"].as_array()?.iter().filter(|port| port["Type"] == "tcp");
        let ports = BTreeSet::from_iter(tcp.filter_map(|port| port["PrivatePort"].as_u64()));
        let only = *ports.first().filter(|_| ports.len() == 1)?;
        Some((task_id.to_owned(), u32::try_from(only).ok()?))
    })
}

#[cfg(test)]
mod tests {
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
        assert_eq!(Vec::from_iter(in_list(&listed)), [("one".to_owned(), 3000)]);
    }
}
