//! Calls of the services of volumes and backups, with fake nodes and a fake repository.

use std::{iter, sync::Arc};

use prost::Message as _;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_backups::Backups;
use skep_proto::{
    codec::SmallBufferCodec,
    skep::{
        BackupRepository, ListBackupsRequest, MergeFilesRequest, VolumeFiles,
        local_volumes_server::LocalVolumes as _, repository_server::Repository as _,
    },
};
use skep_raft_group::testing::TestGroup;
use skep_rpc_data::volumes::{RepositoryService, VolumesService};
use skep_volumes::{MERGE_BYTES_MAX, testing::Swarm};
use tonic::{Code, Request, Streaming, body::Body};

const PART_BYTES: usize = 1 << 20;

/// Sends this many parts of a file, and says whether they are all.
async fn merge(parts: usize, is_complete: bool) -> Result<(), Code> {
    let swarm = Swarm::new().await;
    let (group, rng) = (Arc::new(TestGroup::of(&["manager"])), StdRng::seed_from_u64(1));
    let service = VolumesService::new(swarm.volumes.clone(), group, swarm.clock.clone(), rng);

    let wanted = VolumeFiles { stack: "shop".into(), volume: "code".into(), ..Default::default() };
    let first = MergeFilesRequest { wanted: Some(wanted), ..Default::default() };
    let data = vec![0; PART_BYTES].into();
    let part = MergeFilesRequest { path: "a".into(), data, ..Default::default() };
    let end = is_complete.then(|| MergeFilesRequest { is_end: true, ..Default::default() });
    let frames = iter::once(first).chain(iter::repeat_n(part, parts)).chain(end).map(|message| {
        let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
        Ok::<_, tonic::Status>([&[0][..], &length, &message.encode_to_vec()].concat())
    });
    let body = Body::new(axum::body::Body::from_stream(futures::stream::iter(frames)));
    let codec = SmallBufferCodec::<MergeFilesRequest, MergeFilesRequest>::default();
    let request = Request::new(Streaming::new_request(codec, body, None, None));
    service.merge_files(request).await.map(drop).map_err(|status| status.code())
}

#[tokio::test(start_paused = true)]
async fn files_are_merged_only_if_the_client_has_sent_all_of_them() {
    assert_eq!(merge(2, true).await, Ok(()));
    assert_eq!(merge(2, false).await, Err(Code::Aborted));
}

#[tokio::test(start_paused = true)]
async fn files_that_are_too_large_for_a_merge_are_refused() {
    let parts = usize::try_from(MERGE_BYTES_MAX).unwrap() / PART_BYTES + 3;
    assert_eq!(merge(parts, true).await, Err(Code::InvalidArgument));
}

#[tokio::test(start_paused = true)]
async fn an_administrator_learns_why_the_repository_cannot_be_read() {
    let swarm = Swarm::new().await;
    swarm.store.update(|tx| skep_records::save(tx, &BackupRepository::default())).await.unwrap();
    let repository = swarm.nodes.repository.clone();
    repository.content().is_down = true;
    let cause = repository.open().err().unwrap().to_string();
    let backups = Backups {
        volumes: swarm.volumes.clone(),
        clock: swarm.clock.clone(),
        repositories: repository.clone(),
        state: repository,
        images: None,
    };
    let service = RepositoryService { backups, group: Arc::new(TestGroup::of(&["manager"])) };
    let error =
        service.list_backups(Request::new(ListBackupsRequest::default())).await.unwrap_err();
    assert!(error.message().contains(&cause), "{error}");
}
