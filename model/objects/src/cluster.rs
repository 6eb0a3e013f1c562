//! The cluster object: a store has one, and none before a new manager has caught up.

use std::{sync::Arc, time::Duration};

use skep_input::InvalidValue;
use skep_proto::{
    dead_managers::DEAD_AFTER_LABEL,
    prost_types::Timestamp,
    swarmkit::{Cluster, ClusterSpec, EncryptionKey},
};
use skep_store::Tables;

/// The name of the cluster, which cannot be changed.
pub const NAME: &str = "default";
/// Subsystem of the managers' unlock key.
pub const UNLOCK_KEY_SUBSYSTEM: &str = "swarm-manager";
/// How long an entry of the blacklist outlives its certificate, in seconds. It allows for clocks
/// that differ.
pub const BLACKLIST_GRACE_SECONDS: i64 = 7 * 24 * 60 * 60;

/// The expiry of a blacklist entry that stays for ever: the end of the year 9999. An entry must
/// have one. Otherwise it is encoded without a value, and a stock manager that reads it panics.
pub const NEVER: Timestamp = Timestamp { seconds: 253_402_300_799, nanos: 0 };

/// Address pool of a cluster that names none.
pub const DEFAULT_ADDRESS_POOL: &str = "10.0.0.0/8";
/// Prefix length of the subnets that are cut from the address pools, unless the cluster says
/// otherwise.
pub const DEFAULT_SUBNET_SIZE: u8 = 24;
/// UDP port of VXLAN traffic, unless the cluster says otherwise (RFC 7348).
pub const DEFAULT_DATA_PATH_PORT: u32 = 4789;
/// Old tasks kept for each slot, unless the cluster says otherwise (SwarmKit's default).
pub const DEFAULT_TASK_HISTORY: i64 = 5;
/// Heartbeat interval of nodes, unless the cluster says otherwise (SwarmKit's default).
pub const DEFAULT_HEARTBEAT_PERIOD: Duration = Duration::from_secs(5);

/// The shortest time after which a manager counts as dead. One that restarts is back by then, and
/// in a group with SwarmKit's timing the managers need up to 30 s to elect a leader and to notice
/// who is silent.
pub const DEAD_MANAGER_AFTER_MIN: Duration = Duration::from_secs(30);

/// Reads from [`DEAD_AFTER_LABEL`] how long a manager must be unreachable before it is demoted.
/// `None` means never. The error says what to write instead.
pub fn dead_manager_after(spec: &ClusterSpec) -> Result<Option<Duration>, InvalidValue> {
    let labels = spec.annotations.as_ref().map(|annotations| &annotations.labels);
    let Some(text) = labels.and_then(|labels| labels.get(DEAD_AFTER_LABEL)) else {
        return Ok(None);
    };
    let after = skep_input::duration::duration(text.trim())?;
    match after {
        Duration::ZERO => Ok(None),
        after if after < DEAD_MANAGER_AFTER_MIN => Err(InvalidValue::new(format!(
            "{text} is too short: write at least {}s, so that a manager that restarts is not taken for dead, or 0 for never",
            DEAD_MANAGER_AFTER_MIN.as_secs()
        ))),
        after => Ok(Some(after)),
    }
}

/// Label of the cluster: whether replicated services with local data are sticky by default.
pub const STICKY_DEFAULT_LABEL: &str = "skep.sticky-default";

/// Label of the cluster: whether the labels of swarm-cronjob schedule services.
pub const SWARM_CRONJOB_LABEL: &str = "skep.swarm-cronjob";

/// Label of the cluster: the URL of the Prometheus that answers the queries of canaries.
pub const PROMETHEUS_URL_LABEL: &str = "skep.prometheus-url";

/// Returns the trimmed value of a cluster label.
pub fn label<'c>(cluster: &'c Cluster, name: &str) -> Option<&'c str> {
    cluster.spec.as_ref()?.annotations.as_ref()?.labels.get(name).map(|text| text.trim())
}

/// Whether a label of the cluster turns something on.
pub fn is_on(cluster: Option<&Cluster>, name: &str) -> bool {
    switch(cluster, name) == Some(true)
}

/// Returns the value of a switch of the cluster; `None` if it is not set.
pub fn switch(cluster: Option<&Cluster>, name: &str) -> Option<bool> {
    crate::labels::boolean(label(cluster?, name)?).ok()
}

/// Returns the swarm's only cluster object.
pub fn get(tables: &Tables) -> Option<&Arc<Cluster>> {
    tables.all::<Cluster>().next()
}

/// Returns the managers' unlock key, if the cluster is locked.
pub fn unlock_key(cluster: &Cluster) -> Option<&EncryptionKey> {
    cluster.unlock_keys.iter().find(|key| key.subsystem == UNLOCK_KEY_SUBSYSTEM)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::Annotations;

    use super::*;

    #[test]
    fn a_manager_is_dead_after_half_a_minute_at_the_earliest() {
        let after = |text: &str| {
            let labels = [(DEAD_AFTER_LABEL.to_owned(), text.to_owned())].into();
            let annotations = Some(Annotations { labels, ..Default::default() });
            dead_manager_after(&ClusterSpec { annotations, ..Default::default() })
        };
        assert_eq!(dead_manager_after(&ClusterSpec::default()), Ok(None));
        assert_eq!([after("0"), after("0s")], [Ok(None), Ok(None)]);
        assert_eq!(after(" 30s "), Ok(Some(DEAD_MANAGER_AFTER_MIN)));
        assert_eq!(after("24h"), Ok(Some(Duration::from_secs(86_400))));
        assert!(after("29s").unwrap_err().to_string().contains("at least 30s"));
        assert!(after("soon").is_err());
    }
}
