//! The events of the swarm's objects, beginning an hour before the dashboard started. Failures of
//! tasks come from `follow`.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use serde::Serialize;
use skep_client::{
    backend::Backend,
    events::{EventStream, ObjectEvent, Query},
};
use skep_proto::prost_types::Timestamp;
use tokio::time::sleep;

use super::{
    Live,
    tables::{Kind, Phase},
    unix_ms,
};

/// How far back the timeline begins, if the manager still has the events.
const LOOKBACK: Duration = Duration::from_secs(3600);
/// Delay before a broken stream is opened again.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const KINDS: [&str; 6] = ["node", "service", "network", "secret", "config", "cluster"];

/// Adds events as they happen.
pub async fn run(live: Live, backend: Backend) {
    let mut since = Timestamp::from(SystemTime::now() - LOOKBACK);
    loop {
        // Events that were already seen arrive again, with the same keys.
        let query =
            Query { kinds: KINDS.map(str::to_owned).into(), since: Some(since), until: None };
        if let Ok(mut events) = EventStream::open(&backend, query).await {
            while let Ok(Some(event)) = events.next().await {
                since = event.at.unwrap_or(since);
                add(&live, &event);
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

fn add(live: &Live, event: &ObjectEvent) {
    #[derive(Serialize)]
    struct Row<'e> {
        at: i64,
        kind: &'static str,
        action: &'static str,
        id: &'e str,
        changes: &'e BTreeMap<String, String>,
    }
    // Most updates are the managers' own, and are of no interest to operators.
    if event.action == "update" && !event.attributes.keys().any(|key| key != "name") {
        return;
    }
    let ObjectEvent { kind, action, id, attributes, at } = event;
    let at = at.and_then(|at| SystemTime::try_from(at).ok()).map_or(0, unix_ms);
    let key = format!("{at:015} {id} {action}");
    let row = Row { at, kind, action, id, changes: attributes };
    live.change(|tables| tables.set(Kind::Event, &key, 0, Phase::default(), &row));
}
