//! `skep.v1.LocalVolumes`.

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use skep_access::spec::Checker;
use skep_ca::Clock;
use skep_control::{audit_summary, query::QueryPool};
use skep_csi::members;
use skep_proto::{
    reason,
    skep::{
        AcceptVolumeRequest, CancelVolumeOperationsRequest, DetachVolumeRequest,
        ExportVolumeRequest, ExportVolumeResponse, ImportVolumeRequest, ListLocalVolumesRequest,
        ListLocalVolumesResponse, ListNodeDataRequest, ListNodeDataResponse,
        ListStackObstaclesRequest, ListStackObstaclesResponse, ListStackVolumesRequest,
        ListStackVolumesResponse, ListUnusedVolumesRequest, ListVolumeOperationsRequest,
        MergeFilesRequest, MergedFiles, MoveVolumesRequest, PinVolumeRequest,
        PruneStickySlotsRequest, PruneStickySlotsResponse, RemoveLocalVolumeRequest,
        RemoveStackVolumesRequest, RemoveStackVolumesResponse, RestoreFilesRequest,
        RestoreFilesResponse, RestoreVolumeRequest, RestoreVolumeResponse, SeedVolumeRequest,
        SnapshotVolumeRequest, UnpinVolumeRequest, UnusedVolumes, UploadVolumeRequest,
        UploadVolumeResponse, VolumeChange, VolumeOperations, local_volumes_server::LocalVolumes,
    },
};
use skep_raft_group::RaftGroup;
use skep_records::volumes::operations;
use skep_store::{Tables, Tx, UpdateError};
use skep_volumes::{MERGE_BYTES_MAX, Rights, VolumeError, Volumes, cancel, kept, listing, pins};
use tonic::{Request, Response, Status, Streaming};

use super::{node_data, rights};

/// The most queries that run at the same time.
const QUERIES_MAX: usize = 2;

type Reply<T> = Result<Response<T>, Status>;

/// The service.
pub struct VolumesService {
    volumes: Volumes,
    queries: QueryPool,
    clock: Clock,
    rng: Mutex<StdRng>,
}

impl VolumesService {
    /// `rng` makes the IDs of uploads and restores.
    pub fn new(
        volumes: Volumes,
        group: Arc<dyn RaftGroup>,
        clock: Clock,
        rng: StdRng,
    ) -> VolumesService {
        VolumesService {
            queries: QueryPool::new(volumes.store.clone(), group, QUERIES_MAX),
            volumes,
            clock,
            rng: rng.into(),
        }
    }

    fn rights<T: skep_access::Request>(
        &self,
        request: &Request<T>,
    ) -> Result<Option<Box<dyn Rights>>, Status> {
        rights::of(&self.volumes.store.view(), self.clock.now().into(), request)
    }

    async fn write<T>(
        &self,
        transaction: impl FnOnce(&mut Tx) -> Result<T, VolumeError>,
    ) -> Reply<T> {
        Ok(Response::new(self.volumes.store.update(transaction).await.map_err(VolumeError::from)?))
    }
}

/// Returns a predicate that tests whether a volume name is reserved for the stack.
fn owned_by(stack: &str) -> impl Fn(&Tables, &str) -> bool + Sync + use<> {
    let stack = stack.to_owned();
    // The first test spares reading the policy for the volumes of all other stacks.
    move |tables, name| name.starts_with(&stack) && Checker::new(tables, &stack).owns_name(name)
}

/// Reads the files of a merge, by their paths.
async fn contents(
    mut parts: Streaming<MergeFilesRequest>,
) -> Result<BTreeMap<String, Vec<u8>>, Status> {
    /// The size that is counted for each path in addition to its text, so that many empty files
    /// also reach the limit.
    const ENTRY_BYTES: usize = 64;
    let mut contents = BTreeMap::<String, Vec<u8>>::new();
    let mut bytes = 0;
    while let Some(part) = parts.message().await? {
        if part.is_end {
            return Ok(contents);
        }
        bytes += (ENTRY_BYTES + part.path.len() + part.data.len()) as u64;
        // A file of the largest size must fit with its entries.
        if bytes > MERGE_BYTES_MAX + MERGE_BYTES_MAX / 64 {
            return Err(Status::invalid_argument("the changed files are too large"));
        }
        contents.entry(part.path).or_default().extend_from_slice(&part.data);
    }
    Err(Status::aborted("the request is incomplete"))
}

#[tonic::async_trait]
impl LocalVolumes for VolumesService {
    type ExportVolumeStream = BoxStream<'static, Result<ExportVolumeResponse, Status>>;

    async fn list_local_volumes(
        &self,
        request: Request<ListLocalVolumesRequest>,
    ) -> Reply<ListLocalVolumesResponse> {
        let (names, samples) = (request.into_inner().names, self.volumes.reports.samples());
        self.queries
            .run(move |view| {
                let mut volumes = listing::all(&view, &samples);
                volumes.retain(|volume| names.is_empty() || names.contains(&volume.name));
                let mut cluster_volumes = skep_csi::listing::all(&view);
                cluster_volumes.retain(|volume| names.is_empty() || names.contains(&volume.name));
                Ok(ListLocalVolumesResponse {
                    volumes,
                    cluster_volumes,
                    kept: kept::list(&view, &samples, &names),
                    warnings: listing::warnings(&view, &samples),
                })
            })
            .await
    }

    async fn pin_volume(&self, request: Request<PinVolumeRequest>) -> Reply<VolumeChange> {
        let samples = self.volumes.reports.samples();
        self.write(|tx| pins::pin(tx, &samples, request.get_ref())).await
    }

    async fn accept_volume(&self, request: Request<AcceptVolumeRequest>) -> Reply<VolumeChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.accept(request.get_ref()).await?))
    }

    async fn unpin_volume(&self, request: Request<UnpinVolumeRequest>) -> Reply<VolumeChange> {
        let request = request.get_ref();
        self.write(|tx| {
            // A local volume may have the name of a cluster volume.
            if skep_placement::pins::is_pinned(tx, &request.name)
                || !request.node_id.is_empty()
                || members::kept_volume(tx, &request.name).is_none()
            {
                return pins::unpin(tx, request);
            }
            members::release(tx, request).map_err(|error| VolumeError::Refused(error.to_string()))
        })
        .await
    }

    async fn detach_volume(&self, request: Request<DetachVolumeRequest>) -> Reply<VolumeChange> {
        match self.volumes.store.update(|tx| skep_csi::detach(tx, request.get_ref())).await {
            Ok(change) => Ok(Response::new(change)),
            Err(UpdateError::Aborted(error)) => Err(error.into()),
            Err(error) => {
                Err(reason::status(tonic::Code::Aborted, error.to_string(), error.reason()))
            }
        }
    }

    async fn remove_local_volume(
        &self,
        request: Request<RemoveLocalVolumeRequest>,
    ) -> Reply<VolumeChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.remove(request.get_ref()).await?))
    }

    async fn list_unused_volumes(
        &self,
        request: Request<ListUnusedVolumesRequest>,
    ) -> Reply<UnusedVolumes> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.unused(&request.get_ref().stack).await?))
    }

    async fn prune_volume(
        &self,
        request: Request<RemoveLocalVolumeRequest>,
    ) -> Reply<VolumeChange> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.prune(request.get_ref()).await?))
    }

    async fn prune_sticky_slots(
        &self,
        request: Request<PruneStickySlotsRequest>,
    ) -> Reply<PruneStickySlotsResponse> {
        self.queries.read_barrier().await?;
        let service_names = self.volumes.prune_slots(&request.get_ref().service_names).await?;
        Ok(Response::new(PruneStickySlotsResponse { service_names }))
    }

    async fn list_node_data(
        &self,
        request: Request<ListNodeDataRequest>,
    ) -> Reply<ListNodeDataResponse> {
        let (request, samples) = (request.into_inner(), self.volumes.reports.samples());
        self.queries
            .run(move |view| {
                Ok(ListNodeDataResponse { data: node_data::list(&view, &samples, &request) })
            })
            .await
    }

    async fn move_volumes(&self, request: Request<MoveVolumesRequest>) -> Reply<VolumeOperations> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.start_moves(request.get_ref()).await?))
    }

    async fn snapshot_volume(
        &self,
        request: Request<SnapshotVolumeRequest>,
    ) -> Reply<VolumeOperations> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.snapshot(request.get_ref()).await?))
    }

    async fn import_volume(
        &self,
        request: Request<ImportVolumeRequest>,
    ) -> Reply<VolumeOperations> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.import(request.get_ref()).await?))
    }

    async fn restore_volume(
        &self,
        request: Request<RestoreVolumeRequest>,
    ) -> Reply<RestoreVolumeResponse> {
        self.queries.read_barrier().await?;
        let transfer_id = self.rng.lock().random_range(1..u64::MAX);
        let rights = self.rights(&request)?;
        let restored = self.volumes.restore(request.get_ref(), transfer_id, rights.as_deref());
        Ok(Response::new(restored.await?))
    }

    async fn export_volume(
        &self,
        request: Request<ExportVolumeRequest>,
    ) -> Reply<Self::ExportVolumeStream> {
        // With a node, an export also works without a quorum.
        if request.get_ref().node_id.is_empty() {
            self.queries.read_barrier().await?;
        }
        let new_id = self.rng.lock().random_range(1..u64::MAX);
        Ok(Response::new(self.volumes.export(request.get_ref(), new_id).await?.err_into().boxed()))
    }

    async fn upload_volume(
        &self,
        request: Request<Streaming<UploadVolumeRequest>>,
    ) -> Reply<UploadVolumeResponse> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.unwrap_or_default();
        let transfer_id = self.rng.lock().random_range(1..u64::MAX);
        let archive = parts.map_ok(|part| part.data).boxed();
        Ok(Response::new(self.volumes.upload(&first, transfer_id, archive).await?))
    }

    async fn list_stack_volumes(
        &self,
        request: Request<ListStackVolumesRequest>,
    ) -> Reply<ListStackVolumesResponse> {
        self.queries.read_barrier().await?;
        let names = self.volumes.with_data(owned_by(&request.get_ref().stack)).await;
        let kept_names = self.volumes.with_kept_data(owned_by(&request.get_ref().stack));
        Ok(Response::new(ListStackVolumesResponse { names, kept_names }))
    }

    async fn list_stack_obstacles(
        &self,
        request: Request<ListStackObstaclesRequest>,
    ) -> Reply<ListStackObstaclesResponse> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.obstacles(request.get_ref()).await?))
    }

    async fn seed_volume(
        &self,
        request: Request<Streaming<SeedVolumeRequest>>,
    ) -> Reply<VolumeChange> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.unwrap_or_default();
        self.queries.read_barrier().await?;
        let transfer_id = self.rng.lock().random_range(1..u64::MAX);
        let archive = stream::try_unfold(parts, |mut parts| async move {
            match parts.message().await? {
                Some(part) => Ok((!part.is_end).then_some((part.data, parts))),
                None => Err(Status::aborted("the archive is incomplete")),
            }
        });
        Ok(Response::new(self.volumes.seed(&first, transfer_id, archive.boxed()).await?))
    }

    async fn merge_files(
        &self,
        request: Request<Streaming<MergeFilesRequest>>,
    ) -> Reply<MergedFiles> {
        let mut parts = request.into_inner();
        let first = parts.message().await?.unwrap_or_default();
        let contents = if first.is_end { BTreeMap::new() } else { contents(parts).await? };
        self.queries.read_barrier().await?;
        let merged = self.volumes.merge_files(&first, contents).await?;
        let changed = [&merged.written[..], &merged.removed].concat();
        Ok(audit_summary::response(merged, "", changed))
    }

    async fn restore_files(
        &self,
        request: Request<RestoreFilesRequest>,
    ) -> Reply<RestoreFilesResponse> {
        self.queries.read_barrier().await?;
        Ok(Response::new(self.volumes.restore_files(request.get_ref()).await?))
    }

    async fn remove_stack_volumes(
        &self,
        request: Request<RemoveStackVolumesRequest>,
    ) -> Reply<RemoveStackVolumesResponse> {
        self.queries.read_barrier().await?;
        let (rights, request) = (self.rights(&request)?, request.get_ref());
        let owns = owned_by(&request.stack);
        let response = self.volumes.remove_of_stack(request, owns, rights.as_deref()).await?;
        let removed = response.volumes.iter().filter(|volume| volume.problem.is_empty());
        let removed = removed.map(|volume| format!("{} on {}", volume.name, volume.hostname));
        let removed = removed.collect();
        Ok(audit_summary::response(response, "", removed))
    }

    async fn list_volume_operations(
        &self,
        _: Request<ListVolumeOperationsRequest>,
    ) -> Reply<VolumeOperations> {
        self.queries.run(|view| Ok(VolumeOperations { operations: operations(&view) })).await
    }

    async fn cancel_volume_operations(
        &self,
        request: Request<CancelVolumeOperationsRequest>,
    ) -> Reply<VolumeOperations> {
        self.write(|tx| cancel(tx, &request.get_ref().name)).await
    }
}
