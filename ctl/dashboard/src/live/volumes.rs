//! The volumes of all nodes, for as long as a browser is connected.

use std::time::Duration;

use serde::Serialize;
use skep_client::channel::Channel;
use skep_proto::skep::{
    ListLocalVolumesRequest, LocalVolume, local_volumes_client::LocalVolumesClient,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Live,
    tables::{Kind, Phase},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A list reads all tasks. The next one comes after this many times its duration.
const DELAY_FACTOR: u32 = 50;
const DELAY_MAX: Duration = Duration::from_secs(30);
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
const REPLY_BYTES_MAX: usize = 256 << 20;

#[derive(Serialize)]
struct Row<'v> {
    id: String,
    name: &'v str,
    node: &'v str,
    size: Option<u64>,
    is_pinned: bool,
    services: &'v [String],
    /// `None` without a backup job, and 0 before its first good run.
    last_backup: Option<i64>,
    status: String,
}

/// Never returns. While the volumes are not known, there is no row.
pub async fn run(live: Live, channel: Channel) {
    let mut client = LocalVolumesClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX);
    loop {
        let began = Instant::now();
        if live.has_browsers()
            && let Ok(Ok(reply)) =
                timeout(LIST_TIMEOUT, client.list_local_volumes(ListLocalVolumesRequest::default()))
                    .await
        {
            let rows: Vec<Row<'_>> = reply.get_ref().volumes.iter().map(row).collect();
            live.change(|tables| tables.set(Kind::Volume, "all", 0, Phase::default(), &rows));
        } else {
            live.change(|tables| tables.remove(Kind::Volume, "all"));
        }
        sleep((DELAY_FACTOR * began.elapsed()).clamp(POLL_INTERVAL, DELAY_MAX)).await;
    }
}

fn row(volume: &LocalVolume) -> Row<'_> {
    let last_backup = volume.last_backup_at.unwrap_or_default().seconds.saturating_mul(1000);
    Row {
        id: format!("{}/{}", volume.name, volume.node_id),
        name: &volume.name,
        node: &volume.hostname,
        size: volume.size_bytes,
        is_pinned: volume.pin.is_some(),
        services: &volume.service_names,
        last_backup: (!volume.backup_names.is_empty()).then_some(last_backup),
        status: match volume.operation.as_ref().filter(|operation| !operation.has_ended()) {
            Some(operation) => format!("{}, for {}", operation.phase().word(), operation.purpose()),
            None => volume.status().to_owned(),
        },
    }
}
