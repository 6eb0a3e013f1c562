//! The encrypted networks that the local engine has set up.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use skep_docker_client::{Engine, Network};
use skep_objects::network::{VXLAN_IDS_OPTION, overlay::ENCRYPTED_OPTION};
use tokio::sync::Notify;

use crate::{
    events::{self, Seen},
    local_engine::unit,
};

/// An engine that has just started takes longer than this to run its first task.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// Notifies whenever the engine's networks may have changed. The engine announces a network before
/// it creates the first container there. Never returns; safe to drop.
pub async fn follow(engine: &Engine, changed: &Notify) {
    let filters = json!({ "type": ["network"], "event": ["create", "destroy"] });
    events::follow(engine, filters, RECONNECT_DELAY, |seen| {
        if seen != Seen::Disconnected {
            changed.notify_one();
        }
    })
    .await;
}

/// Returns the VXLAN IDs of the encrypted networks, or `None` if the engine does not answer.
pub async fn encrypted_ids(engine: &Engine) -> Option<BTreeSet<u32>> {
    if unit::is_stopped(engine.socket()).await {
        return None;
    }
    Some(ids_in(&engine.networks(&Value::Null).await.ok()?))
}

fn ids_in(networks: &[Network]) -> BTreeSet<u32> {
    let overlays = networks.iter().filter(|network| network.driver == "overlay");
    let encrypted = overlays.filter(|network| network.options.contains_key(ENCRYPTED_OPTION));
    let lists = encrypted.filter_map(|network| network.options.get(VXLAN_IDS_OPTION));
    lists.flat_map(|list| list.split(',')).filter_map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subnet_of_an_encrypted_network_has_an_id() {
        let networks = [
            json!({ "Driver": "overlay", "Options": { VXLAN_IDS_OPTION: "4096" } }),
            json!({ "Driver": "overlay", "Options": { VXLAN_IDS_OPTION: "4097,4098", "encrypted": "" } }),
            json!({ "Driver": "overlay", "Options": { VXLAN_IDS_OPTION: "4099", "encrypted": "false" } }),
            json!({ "Driver": "bridge", "Options": null }),
        ];

        assert_eq!(
            ids_in(&networks.map(|it| skep_docker_client::typed(&it))),
            [4097, 4098, 4099].into()
        );
    }
}
