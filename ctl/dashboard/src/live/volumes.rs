//! The volumes of all nodes, for as long as a browser is connected.

use serde::Serialize;
use skep_client::channel::Channel;
use skep_proto::skep::{
    ListLocalVolumesRequest, LocalVolume, local_volumes_client::LocalVolumesClient,
};

use super::{Live, listing, tables::Kind};

#[derive(Serialize)]
struct Row<'v> {
    id: String,
    name: &'v str,
    node: &'v str,
    node_id: &'v str,
    size: Option<u64>,
    is_busy: bool,
    backup_jobs: &'v [String],
    is_pinned: bool,
    services: &'v [String],
    /// `None` if it has no backup and gets none, and 0 before the first good one.
    last_backup: Option<i64>,
    status: String,
}

/// Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client =
        LocalVolumesClient::new(channel).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    let list = || async {
        let reply =
            client.clone().list_local_volumes(ListLocalVolumesRequest::default()).await.ok()?;
        serde_json::to_value(Vec::from_iter(reply.get_ref().volumes.iter().map(row))).ok()
    };
    listing::follow(live, Kind::Volume, list).await;
}

fn row(volume: &LocalVolume) -> Row<'_> {
    let last_backup = volume.last_backup_at.unwrap_or_default().seconds.saturating_mul(1000);
    Row {
        id: format!("{}/{}", volume.name, volume.node_id),
        name: &volume.name,
        node: &volume.hostname,
        node_id: &volume.node_id,
        size: volume.size_bytes,
        is_busy: volume.operation.as_ref().is_some_and(|operation| !operation.has_ended()),
        backup_jobs: &volume.backup_names,
        is_pinned: volume.pin.is_some(),
        services: &volume.service_names,
        last_backup: (last_backup > 0 || !volume.backup_names.is_empty()).then_some(last_backup),
        status: match volume.operation.as_ref().filter(|operation| !operation.has_ended()) {
            Some(operation) => format!("{}, for {}", operation.phase().word(), operation.purpose()),
            None => volume.status().to_owned(),
        },
    }
}
