//! A record that cannot be read loses no data, and gives no false success.

use std::sync::Arc;

use skep_images::{Images, ImagesConfig, Peers, Pieces};
use skep_placement::pinned_data::is_just_restored;
use skep_raft_group::testing::TestGroup;
use skep_records::{
    Typed,
    testing::{Flaw, store_unreadable},
};

use super::*;

impl Swarm {
    async fn spoil(&self, record: &impl Typed, flaw: Flaw) {
        self.store.update(|tx| store_unreadable(tx, record, flaw)).await.unwrap();
    }

    async fn spoil_pin(&self, node: &str) {
        let pin = VolumePin { name: "data".into(), node_id: node.into(), ..Default::default() };
        self.spoil(&pin, Flaw::Damaged).await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_result_of_the_check_a_damaged_repository_is_not_pruned() {
    // After 20 s, the schedule has replaced a damaged status.
    for (flaw, seconds) in [(Flaw::Newer, 0), (Flaw::Damaged, 0), (Flaw::Damaged, 20)] {
        let swarm = Swarm::with_backup().await;
        swarm.nodes.repository.content().damaged_part = Some(3);
        swarm.spoil(&swarm.status(Kind::Check), flaw).await;
        pass(seconds).await;
        assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Failed, "{flaw:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn cleanups_resume_by_themselves_if_only_the_result_of_the_check_was_damaged() {
    let swarm = Swarm::with_backup().await;
    swarm.spoil(&swarm.status(Kind::Check), Flaw::Damaged).await;
    pass(60).await;
    assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);
}

#[tokio::test(start_paused = true)]
async fn the_check_of_a_part_does_not_replace_a_lost_result() {
    let swarm = Swarm::with_backup().await;
    let run = swarm.until_run(swarm.start_run(Kind::Check).await, RunPhase::Running).await;
    swarm.spoil(&swarm.status(Kind::Check), Flaw::Damaged).await;
    assert!(swarm.until_run(run.number, RunPhase::Done).await.message.contains("read part 1"));
    assert!(swarm.status(Kind::Check).is_damaged);
}

#[tokio::test(start_paused = true)]
async fn without_the_result_of_the_check_a_backup_succeeds_with_a_warning() {
    let swarm = Swarm::with_backup().await;
    swarm.spoil(&swarm.status(Kind::Check), Flaw::Newer).await;
    let run = swarm.finish(Kind::Volumes).await;
    assert!(run.phase() == RunPhase::Done && run.message.contains("is unknown"), "{run:?}");
}

#[tokio::test(start_paused = true)]
async fn a_check_fails_if_it_cannot_tell_the_last_backup_of_a_volume() {
    let swarm = Swarm::with_backup().await;
    swarm.spoil(&swarm.status(Kind::Volumes), Flaw::Newer).await;
    assert_failed(swarm.finish(Kind::Check).await, "newer version");
}

#[tokio::test(start_paused = true)]
async fn the_backup_before_a_much_smaller_one_is_kept_also_without_its_status() {
    for flaw in Flaw::ALL {
        let spec = labelled("files").label("skep.volume-backup.keep=last=1");
        let swarm = Swarm::with_repository(spec).await;
        swarm.nodes.disk("node1").writes = Some(9);
        swarm.finish(Kind::Volumes).await;
        swarm.finish(Kind::Swarm).await;
        let last = swarm.status(Kind::Volumes).last.unwrap();
        swarm.add_backup(&Backup { number: last.number + 1, size_bytes: 0, ..last }, "blog", 1);
        swarm.nodes.disk("node1").writes = Some(2);
        swarm.spoil(&swarm.status(Kind::Volumes), flaw).await;
        swarm.finish(Kind::Volumes).await;
        assert_eq!(swarm.finish(Kind::Cleanup).await.phase(), RunPhase::Done);
        assert_eq!(swarm.saved().await, [2, 9, 9], "{flaw:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_with_an_unreadable_status_awaits_its_data_on_a_new_node() {
    let swarm = Swarm::with_backup().await;
    swarm.create(labelled("files").replicas(0)).await;
    swarm.unpin().await.unwrap();
    swarm.spoil(&swarm.status(Kind::Volumes), Flaw::Newer).await;
    swarm.pin("node2", true).await.unwrap();
    swarm.create(labelled("files")).await;
    swarm.assert_waits("db", "awaits its data on node2");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_pin_fails_only_the_backup_of_its_replica() {
    let (swarm, second) = Swarm::with_replicas().await;
    swarm.spoil_pin(&second).await;
    swarm.start_run(Kind::Volumes).await;
    pass(30).await;
    let mut failed = statuses(&swarm.store.view());
    failed.retain(|status| status.error.contains("is damaged"));
    assert_eq!(Vec::from_iter(failed.iter().map(|status| status.slot)), [2]);
    assert!(matches!(swarm.saved().await[..], [1, _, _]));
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_pin_fails_the_backup_of_a_service_without_tasks() {
    let swarm = Swarm::with_repository(labelled("files").replicas(0)).await;
    swarm.spoil_pin("node1").await;
    assert_failed(swarm.finish(Kind::Volumes).await, "is damaged");
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_volumes_reports_one_with_an_unreadable_pin() {
    let swarm = Swarm::with_backup().await;
    assert_eq!(swarm.restore_all().await, BackupRuns::default());
    swarm.spoil_pin("node1").await;
    let plan = swarm.restore_all().await;
    assert!(
        plan.skipped_volumes == ["data"] && plan.warnings[0].contains("is damaged"),
        "{plan:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_restore_does_not_leave_an_unreadable_pin_behind() {
    let swarm = Swarm::with_backup().await;
    swarm.lose("node1").await;
    pass(20).await;
    let number = swarm.restore_all().await.runs[0].number;
    swarm.spoil_pin("node1").await;
    assert_failed(swarm.until_run(number, RunPhase::Done).await, "is damaged");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_run_stops_and_blocks_no_other() {
    let swarm = Swarm::with_backup().await;
    let run = swarm.until_run(swarm.start_run(Kind::Volumes).await, RunPhase::Uploading).await;
    swarm.spoil(&run, Flaw::Damaged).await;
    swarm.finish(Kind::Volumes).await;
    assert_eq!(swarm.saved().await, [7, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_swarm_waits_rather_than_keep_a_name_that_an_upgrade_would_use() {
    for flaw in Flaw::ALL {
        let mut swarm = Swarm::with_backup().await;
        swarm.spoil(&BackupLineage::default(), flaw).await;
        swarm.restore_state().await;
        assert_eq!(is_just_restored(&swarm.store.view()), flaw == Flaw::Newer);
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_repository_record_can_be_removed() {
    let swarm = Swarm::with_backup().await;
    swarm.spoil(&BackupRepository::default(), Flaw::Damaged).await;
    assert_refused(swarm.backups.start(&Default::default(), None).await, "is damaged");
    swarm.backups.remove().await.unwrap();
    assert_refused(swarm.backups.summary(), "has no repository");
}

struct NoPeers;

#[async_trait::async_trait]
impl Peers for NoPeers {
    async fn copy(&self, _: &str, _: CopyBlobRequest) -> std::result::Result<Pieces, Status> {
        Err(Status::unavailable("no peer"))
    }

    async fn check(
        &self,
        _: &str,
        _: CheckBlobsRequest,
    ) -> std::result::Result<MissingBlobs, Status> {
        Err(Status::unavailable("no peer"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_the_state_fails_without_its_images() {
    let mut swarm = Swarm::with_backup().await;
    let folder = tempfile::tempdir().unwrap();
    swarm.backups.images = Some(Images::new(ImagesConfig {
        store: swarm.store.clone(),
        group: Arc::new(TestGroup::of(&["node1"])),
        clock: swarm.clock.clone(),
        peers: Arc::new(NoPeers),
        folder: folder.path().join("images"),
        restic_cache: folder.path().join("cache"),
    }));
    swarm.change_leader();
    assert_eq!(swarm.finish(Kind::Swarm).await.phase(), RunPhase::Done);
    swarm.spoil(&SwarmImage::default(), Flaw::Damaged).await;
    assert_failed(swarm.finish(Kind::Swarm).await, "the state was saved, but not the images");
}
