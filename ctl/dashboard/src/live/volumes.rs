//! The volumes of all nodes and the cluster volumes, for as long as a browser is connected.

use serde::Serialize;
use skep_client::channel::{Channel, accepting_recent};
use skep_proto::skep::{
    ClusterVolume, ListLocalVolumesRequest, LocalVolume, local_volumes_client::LocalVolumesClient,
    volume_operation,
};

use super::{
    Live, listing,
    rows::ms,
    tables::{Kind, Phase},
};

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
    /// 0 unless its newest operation is a restore that has succeeded.
    restored: i64,
    status: String,
}

#[derive(Serialize)]
struct ClusterRow<'v> {
    id: &'v str,
    name: &'v str,
    driver: &'v str,
    nodes: &'v [String],
    size: Option<u64>,
    services: &'v [String],
    status: &'v str,
    problem: &'v str,
}

/// Keeps the dashboard's list of volumes up to date. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client =
        LocalVolumesClient::new(channel).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    let list = || async {
        let reply = client
            .clone()
            .list_local_volumes(accepting_recent(ListLocalVolumesRequest::default()))
            .await
            .ok()?;
        let cluster = Vec::from_iter(reply.get_ref().cluster_volumes.iter().map(cluster_row));
        live.change(|tables| tables.set(Kind::ClusterVolume, "all", 0, Phase::default(), &cluster));
        serde_json::to_value(Vec::from_iter(reply.get_ref().volumes.iter().map(row))).ok()
    };
    listing::follow(live.clone(), Kind::Volume, list).await;
}

fn row(volume: &LocalVolume) -> Row<'_> {
    let last_backup = volume.last_backup_at.unwrap_or_default().seconds.saturating_mul(1000);
    let restore = volume.operation.as_ref().filter(|operation| {
        operation.is_for_backup
            && operation.kind() == volume_operation::Kind::Import
            && operation.phase() == volume_operation::Phase::Done
    });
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
        restored: ms(restore.and_then(|operation| operation.created_at.as_ref())),
        status: match volume.operation.as_ref().filter(|operation| !operation.has_ended()) {
            Some(operation) => format!("{}, for {}", operation.phase().word(), operation.purpose()),
            None => volume.status().to_owned(),
        },
    }
}

fn cluster_row(volume: &ClusterVolume) -> ClusterRow<'_> {
    ClusterRow {
        id: &volume.id,
        name: &volume.name,
        driver: &volume.driver,
        nodes: &volume.hostnames,
        size: volume.size_bytes,
        services: &volume.service_names,
        status: &volume.status,
        problem: &volume.problem,
    }
}
