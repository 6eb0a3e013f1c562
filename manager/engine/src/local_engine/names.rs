//! The tasks whose names the engine resolves.

use std::collections::BTreeSet;

use skep_docker_client::{Engine, Network};

use super::unit;

/// Returns the IDs of the tasks in an overlay network's DNS records, if the engine lists them.
pub async fn named_tasks(engine: &Engine, network_id: &str) -> Option<BTreeSet<String>> {
    let is_id = network_id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_id || unit::is_stopped(engine.socket()).await {
        return None;
    }
    task_ids(&engine.network_with_services(network_id).await.ok()?)
}

fn task_ids(network: &Network) -> Option<BTreeSet<String>> {
    // An engine that is not in the network's gossip has no peers, not even itself. It lists no
    // services then, although it resolves its own.
    network.peers.as_ref()?.first()?;
    let tasks = network.services.values().flat_map(|service| &service.tasks);
    // A name is SERVICE.SLOT.TASK-ID.
    let ids = tasks.filter_map(|task| task.name.rsplit('.').next());
    Some(ids.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use super::*;

    #[test]
    fn only_an_engine_in_the_gossip_says_which_tasks_have_names() {
        let peers = json!([{ "IP": "192.0.2.1" }]);
        let services = json!({ "web": { "Tasks": [{ "Name": "web.1.abc" }] }, "": {} });
        let named = task_ids(&typed(&json!({ "Peers": peers, "Services": services })));
        assert_eq!(named, Some(["abc".to_owned()].into()));
        assert_eq!(task_ids(&typed(&json!({ "Peers": peers }))), Some(BTreeSet::new()));
        assert_eq!(task_ids(&typed(&json!({ "Peers": [] }))), None);
    }
}
