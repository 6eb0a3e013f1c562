//! No task starts on other data than its pin names.

use skep_placement::{Question, pinned_data::RESTORED_LABEL, pins};
use skep_proto::skep::pinned_data::State;
use skep_store::Tx;

use super::*;

impl Swarm {
    /// A database at 0 replicas, which has written once on node1.
    async fn stopped() -> Swarm {
        let swarm = Swarm::with(database()).await;
        swarm.create(database().replicas(0)).await;
        swarm
    }

    async fn accept(&self, empty: bool) -> Result<VolumeChange> {
        let request = AcceptVolumeRequest { name: "data".into(), empty, ..Default::default() };
        let accepted = self.volumes.accept(&request).await;
        pass(10).await;
        accepted
    }

    /// Gives the store an earlier pin, as the restore of a backup does.
    async fn restore(&mut self, earlier: &VolumePin) {
        let current = self.pins().remove(0);
        let restore = |tx: &mut Tx| -> Result<()> {
            pins::relocate(tx, &current, earlier.node_id.parse().ok())?;
            skep_records::save(tx, earlier)?;
            for node in ["node1", "node2"] {
                skep_records::delete::<VolumeCopy>(tx, &["data", node])?;
            }
            tx.modify::<Cluster>(&"cluster".parse().unwrap(), |cluster| {
                let annotations =
                    cluster.spec.get_or_insert_default().annotations.get_or_insert_default();
                annotations.labels.insert(RESTORED_LABEL.into(), "true".into());
            })?;
            Ok(())
        };
        self.store.update(restore).await.unwrap();
        self.change_leader();
    }
}

#[tokio::test(start_paused = true)]
async fn a_pruned_volume_keeps_its_tasks_and_its_backup_waiting_until_it_is_accepted() {
    let swarm = Swarm::stopped().await;
    // The node has not reported the loss yet.
    swarm.nodes.disk("node1").prune();
    swarm.create(database()).await;
    swarm.create(job("backup", EXITS).label("skep.backup=true").label(STOPS)).await;
    pass(600).await;
    for name in ["db", "backup"] {
        swarm.assert_waits(name, "had data on node1, but does not exist there");
    }
    assert_eq!((swarm.starts("db"), swarm.listed()), (vec![0], vec!["node1: missing".into()]));

    assert_refused(swarm.accept(false).await, "add --empty");
    assert!(swarm.accept(true).await.unwrap().warnings[0].contains("the next run of backup"));
    assert_eq!([swarm.starts("db"), swarm.starts("backup")], [vec![0, 0], vec![]]);
    // The new data is protected in turn.
    swarm.create(database().replicas(0)).await;
    swarm.nodes.disk("node1").prune();
    swarm.create(database()).await;
    swarm.assert_waits("db", "does not exist there");
}

#[tokio::test(start_paused = true)]
async fn other_files_are_neither_used_nor_copied_until_they_are_accepted() {
    let swarm = Swarm::stopped().await;
    let mark = swarm.nodes.disk("node1").mark.take();
    pass(20).await;
    assert_eq!(swarm.listed(), ["node1: other data"]);
    assert_refused(swarm.start_move().await, "not its pinned data");
    let export = ExportVolumeRequest { name: "data".into(), ..Default::default() };
    assert_refused(swarm.volumes.export(&export, 1).await.map(drop), "not its pinned data");
    swarm.create(database()).await;
    assert_refused(swarm.accept(true).await, "has files on node1");

    // The right disk is mounted again.
    swarm.nodes.disk("node1").mark = mark;
    pass(20).await;
    assert_eq!(swarm.starts("db"), [0, 1]);

    swarm.create(database().replicas(0)).await;
    swarm.nodes.disk("node1").mark = None;
    swarm.create(database()).await;
    swarm.accept(false).await.unwrap();
    assert_eq!(swarm.starts("db"), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_move_checks_its_source_before_and_after_the_copy() {
    for (phase, message) in [
        (Phase::Preparing, "not its pinned data"),
        (Phase::Stopped, "was replaced during the move"),
    ] {
        let swarm = Swarm::stopped().await;
        swarm.start_move().await.unwrap();
        swarm.until(phase).await;
        swarm.nodes.disk("node1").mark = None;
        swarm.assert_end(Phase::Failed, message, "").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_prepared_when_its_volume_is_lost_does_not_start() {
    let swarm = Swarm::with(database()).await;
    swarm.end(&swarm.tasks("db")[0], TaskState::Failed).await;
    pass(1).await;
    swarm.nodes.disk("node1").prune();
    swarm.volumes.check_data("data", "node1").await.unwrap();
    pass(60).await;
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_delays_no_restart_and_stops_no_start() {
    let swarm = Swarm::with(database()).await;
    swarm.nodes.disk("node1").is_silent = true;
    swarm.end(&swarm.tasks("db")[0], TaskState::Failed).await;
    // The restart delay is 5 s.
    pass(6).await;
    assert_eq!(swarm.starts("db"), [0, 1]);

    swarm.create(database().replicas(0)).await;
    swarm.create(database()).await;
    swarm.assert_waits("db", "whose data is being checked");
    pass(15).await;
    assert_eq!(swarm.starts("db"), [0, 1, 2]);
    assert!(Question::Volumes.was_skipped(&swarm.tasks("db")[0]));
}

#[tokio::test(start_paused = true)]
async fn a_known_loss_holds_while_the_node_is_silent() {
    let swarm = Swarm::stopped().await;
    swarm.nodes.disk("node1").prune();
    pass(20).await;
    swarm.nodes.disk("node1").is_silent = true;
    swarm.create(database()).await;
    pass(60).await;
    assert_eq!(swarm.starts("db"), [0]);
    assert!(swarm.accept(true).await.unwrap().warnings[0].contains("was not looked at"));
    pass(20).await;
    assert_eq!(swarm.starts("db"), [0, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_pin_of_an_earlier_version_gets_its_identity_without_a_restart() {
    let mut swarm = Swarm::with(database()).await;
    let pin = VolumePin { data: None, ..swarm.pins().remove(0) };
    swarm.nodes.disk("node1").mark = None;
    swarm.store.update(|tx| skep_records::save(tx, &pin)).await.unwrap();
    swarm.change_leader();
    pass(20).await;
    let data = swarm.pins().remove(0).data.unwrap();
    assert_eq!(data.state(), State::Matching);
    assert_eq!(swarm.nodes.disk("node1").mark.as_ref().unwrap().id, data.id);
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_cannot_keep_a_mark_run_and_move_their_tasks() {
    for action in [Action::Identify, Action::Mark] {
        let swarm = Swarm::with(database()).await;
        *swarm.nodes.fault.lock() = Some((action, Some(Status::resource_exhausted("full"))));
        swarm.start_move().await.unwrap();
        swarm.assert_end(Phase::Done, "", "node2").await;
        *swarm.nodes.fault.lock() = None;
        pass(30).await;
        assert!(swarm.nodes.disk("node1").mark.as_ref().unwrap().is_old);
        assert_eq!(swarm.pins()[0].data.as_ref().unwrap().state(), State::Matching);
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_start_after_a_forced_pin_needs_no_command() {
    let swarm = Swarm::new().await;
    swarm.pin("node2", true).await.unwrap();
    assert_eq!(swarm.pin("node3", true).await.unwrap().warnings, [""; 0]);
    swarm.create(database()).await;
    assert_eq!(swarm.nodes_of("db"), "node3");
}

#[tokio::test(start_paused = true)]
async fn a_forced_pin_admits_only_a_restore_that_succeeds() {
    let swarm = Swarm::stopped().await;
    swarm.lose("node1").await;
    assert!(
        swarm.pin("node2", true).await.unwrap().warnings[0].contains("awaits its data on node2")
    );
    swarm.create(database()).await;
    swarm.create(writing_job("migrate", EXITS).label(STOPS)).await;
    swarm.assert_waits("migrate", "awaits its data on node2");
    swarm.remove("migrate").await;
    // The first writes nothing, and the second only a part.
    for image in [IDLES, CRASHES] {
        swarm.create(restore_job(image)).await;
        swarm.run("restore").await;
        swarm.pin("node2", true).await.unwrap();
        pass(20).await;
        swarm.assert_waits("db", "awaits its data on node2");
    }
    swarm.create(restore_job(EXITS)).await;
    swarm.run("restore").await;
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node2".into(), vec![0, 2]));

    swarm.nodes.disk("node1").is_silent = false;
    pass(30).await;
    assert_eq!(swarm.listed(), ["node1: old copy", "node2: "]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_job_does_not_count_while_the_daemon_of_its_node_is_silent() {
    let swarm = Swarm::stopped().await;
    let pair = |node: &mut Node| {
        let annotations = node.spec.get_or_insert_default().annotations.get_or_insert_default();
        annotations.labels.insert(skep_proto::pairing::DAEMON_LABEL.into(), "node2".into());
    };
    swarm.change_node("node2", pair).await;
    swarm.pin("node2", true).await.unwrap();
    swarm.create(database()).await;
    swarm.create(restore_job(IDLES)).await;
    swarm.nodes.disk("node2").is_silent = true;
    swarm.run("restore").await;
    pass(300).await;
    swarm.assert_waits("db", "awaits its data on node2");
}

#[tokio::test(start_paused = true)]
async fn a_pinned_volume_is_not_removed_by_its_last_known_state() {
    let swarm = Swarm::stopped().await;
    let mark = swarm.nodes.disk("node1").mark.take();
    pass(20).await;
    assert_eq!(swarm.listed(), ["node1: other data"]);
    *swarm.nodes.fault.lock() = Some((Action::Identify, Some(Status::unavailable("busy"))));
    swarm.nodes.disk("node1").mark = mark;
    assert_refused(swarm.remove_volume("node1").await, "has not identified its data");
}

#[tokio::test(start_paused = true)]
async fn lost_data_uses_up_no_restart_attempt() {
    let swarm = Swarm::with(database().restart_attempts(1)).await;
    let (writes, mark) = (Some(1), swarm.nodes.disk("node1").mark.clone());
    swarm.nodes.disk("node1").prune();
    swarm.end(&swarm.tasks("db")[0], TaskState::Failed).await;
    pass(600).await;
    swarm.assert_waits("db", "had data on node1");
    swarm.nodes.disk("node1").writes = writes;
    swarm.nodes.disk("node1").mark = mark;
    pass(30).await;
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node1".into(), vec![0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_forced_pin_does_not_start_on_an_old_copy_and_an_import_fills_it() {
    let swarm = Swarm::stopped().await;
    swarm.complete_move().await;
    swarm.pin("node1", true).await.unwrap();
    swarm.create(database()).await;
    swarm.assert_waits("db", "awaits its data on node1");
    swarm.remove_volume("node1").await.unwrap();
    swarm.import(7, false, false).await.unwrap();
    swarm.assert_end(Phase::Done, "", "node1").await;
    assert_eq!(swarm.starts("db"), [0, 7]);
}

#[tokio::test(start_paused = true)]
async fn a_volume_with_a_backup_awaits_its_data_also_after_an_unpin() {
    let swarm = Swarm::stopped().await;
    swarm.create(job("backup", EXITS).label("skep.backup=true").label("skep.cron=@yearly")).await;
    swarm.run("backup").await;
    swarm.unpin().await.unwrap();
    swarm.pin("node2", true).await.unwrap();
    assert_eq!(swarm.listed(), ["node1: ", "node2: awaits data"]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_pin_follows_the_data_that_has_moved() {
    for is_removed in [false, true] {
        let mut swarm = Swarm::with(database()).await;
        let earlier = swarm.pins().remove(0);
        swarm.complete_move().await;
        swarm.create(database().replicas(0)).await;
        if is_removed {
            swarm.remove_volume("node1").await.unwrap();
        }
        // Neither silent node may make the database start on the old copy.
        for node in ["node1", "node2"] {
            swarm.nodes.disk(node).is_silent = true;
        }
        swarm.restore(&earlier).await;
        swarm.create(database()).await;
        for (node, reason) in [("node1", "has not confirmed"), ("node2", "skep volume pin --node")]
        {
            pass(120).await;
            swarm.assert_waits("db", reason);
            swarm.nodes.disk(node).is_silent = false;
        }
        pass(30).await;
        assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node2".into(), vec![0, 1, 2]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_pin_prefers_a_newer_generation_to_its_own_node() {
    let mut swarm = Swarm::stopped().await;
    let earlier = swarm.pins().remove(0);
    swarm.nodes.disk("node1").is_silent = true;
    swarm.pin("node2", true).await.unwrap();
    swarm.import(7, false, false).await.unwrap();
    pass(20).await;
    swarm.nodes.disk("node2").is_silent = true;
    swarm.restore(&earlier).await;
    swarm.nodes.disk("node1").is_silent = false;
    swarm.create(database()).await;
    swarm.nodes.disk("node2").is_silent = false;
    pass(30).await;
    assert_eq!((swarm.nodes_of("db"), swarm.starts("db")), ("node2".into(), vec![0, 7]));
}

#[tokio::test(start_paused = true)]
async fn a_false_report_takes_no_working_volume() {
    let swarm = Swarm::stopped().await;
    let mark = swarm.nodes.disk("node1").mark.clone().unwrap();
    swarm.nodes.disk("node2").writes = Some(9);
    swarm.nodes.disk("node2").mark = Some(DataMark { generation: u64::MAX, ..mark });
    pass(60).await;
    swarm.create(database()).await;
    assert_eq!(swarm.nodes_of("db"), "node1");
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_old_as_soon_as_the_pin_has_a_later_generation() {
    let swarm = Swarm::stopped().await;
    swarm.complete_move().await;
    swarm.pin("node1", true).await.unwrap();
    let request = AcceptVolumeRequest { name: "data".into(), ..Default::default() };
    swarm.volumes.accept(&request).await.unwrap();
    assert_refused(swarm.pin("node2", false).await, "node2 has only an old copy");
}

#[tokio::test(start_paused = true)]
async fn a_task_that_was_prepared_at_the_time_of_the_backup_waits_for_its_node() {
    let mut swarm = Swarm::with(database()).await;
    swarm.end(&swarm.tasks("db")[0], TaskState::Failed).await;
    pass(1).await;
    swarm.nodes.disk("node1").is_silent = true;
    swarm.restore(&swarm.pins()[0]).await;
    pass(60).await;
    assert_eq!(swarm.starts("db"), [0]);
}
