//! The tasks whose names the engine resolves.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_engine_api::server::engine::{Engine, get};

use super::unit;

/// Returns the IDs of the tasks in an overlay network's DNS records, if the engine lists them.
pub async fn named_tasks(engine: &Engine, network_id: &str) -> Option<BTreeSet<String>> {
    let is_id = network_id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_id || unit::is_stopped(engine.socket()).await {
        return None;
    }
    task_ids(&engine.ask(get(&format!("/networks/{network_id}?verbose=true"))).await.ok()?)
}

fn task_ids(network: &Value) -> Option<BTreeSet<String>> {
    // An engine that is not in the network's gossip has no peers, not even itself. It lists no
    // services then, although it resolves its own.
    network["Peers"].as_array()?.first()?;
    let services = network["Services"].as_object().into_iter().flat_map(|all| all.values());
    let tasks = services.filter_map(|service| service["Tasks"].as_array()).flatten();
    // A name is SERVICE.SLOT.TASK-ID.
    let ids = tasks.filter_map(|task| task["Name"].as_str()?.rsplit('.').next());
    Some(ids.map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_engine_in_the_gossip_says_which_tasks_have_names() {
        let peers = json!([{ "IP": "192.0.2.1" }]);
        let services = json!({ "web": { "Tasks": [{ "Name": "web.1.abc" }] }, "": {} });
        let named = task_ids(&json!({ "Peers": peers, "Services": services }));
        assert_eq!(named, Some(["abc".to_owned()].into()));
        assert_eq!(task_ids(&json!({ "Peers": peers })), Some(BTreeSet::new()));
        assert_eq!(task_ids(&json!({ "Peers": [] })), None);
    }
}
