//! The recent changes of the swarm.

use std::time::{Duration, SystemTime};

use serde_json::json;
use skep_client::{
    backend::Backend,
    events::{EventStream, KINDS, Query},
};
use skep_ctl_base::connect::Connection;

use super::contents::Contents;

const FILE: &str = "events.json";
/// The age of the oldest events that are requested. A manager holds the last 10,000 changes.
const AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Adds the changes that the manager still holds.
pub async fn add(contents: &mut Contents, connection: &Connection) {
    let now = SystemTime::now();
    let query = Query {
        kinds: KINDS.map(str::to_owned).into(),
        since: Some((now - AGE_MAX).into()),
        until: Some(now.into()),
    };
    let reading = async {
        let backend = Backend::new(connection.channel());
        let mut stream = EventStream::open(&backend, query)
            .await
            .map_err(|status| status.message().to_owned())?;
        let mut lines = Vec::new();
        while let Some(event) = stream.next().await.map_err(|error| error.to_string())? {
            lines.push(json!(event));
        }
        Ok::<_, String>(lines)
    };
    match tokio::time::timeout(connection.timeout(), reading).await {
        Ok(Ok(lines)) => {
            contents.add_lines(FILE, "changes of the last day, the newest last", lines)
        }
        Ok(Err(error)) => contents.missing(FILE, &error),
        Err(_) => contents.missing(FILE, "timed out"),
    }
}
