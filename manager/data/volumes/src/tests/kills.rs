//! Operations that stop a task which needs longer than its grace period.

use std::time::SystemTime;

use rand::{SeedableRng as _, rngs::StdRng};
use skep_records::volumes::operations;
use skep_test_swarm::{Workers, image, next_state};

use super::*;

const KILLED: &str = "a task of db was killed: it did not stop within its grace period of 10s";

fn slow_database() -> Spec {
    database().image(STOPS_SLOWLY)
}

/// Workers that only advance the states of tasks.
struct PlainWorkers;

impl Workers for PlainWorkers {
    fn step(&mut self, task: &Task, _: SystemTime) -> Option<(TaskState, String)> {
        next_state(task, image(task)).map(|state| (state, String::new()))
    }
}

impl Swarm {
    async fn start_snapshot(&self) {
        let request = SnapshotVolumeRequest { name: "data".into(), ..Default::default() };
        self.volumes.snapshot(&request).await.unwrap();
    }

    /// Checks that the last operation fails for the kill, and that the database is back.
    async fn assert_killed(&self) {
        self.assert_end(Phase::Failed, KILLED, "node1").await;
        assert_eq!(self.until(Phase::Done).await.killed_service_names, ["db"]);
    }

    /// Lets the tasks end, and the orchestrator prune them, while no operation is executed.
    async fn pass_without_operations(&mut self) {
        self.begin_leadership(Box::new(PlainWorkers), StdRng::seed_from_u64(99));
        pass(5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_that_kills_a_task_fails_once_and_succeeds_with_a_longer_grace_period() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.start_move().await.unwrap();
    swarm.assert_killed().await;
    assert_eq!((swarm.starts("db").len(), swarm.nodes.disk("node2").writes), (2, None));

    swarm.create(slow_database().grace_period(20)).await;
    swarm.complete_move().await;
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_a_stopped_service_moves_after_a_kill() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.start_move().await.unwrap();
    swarm.assert_killed().await;

    swarm.write(slow_database().replicas(0)).await;
    swarm.complete_move().await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_kills_a_task_fails() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.start_snapshot().await;
    swarm.assert_killed().await;
    assert_eq!(swarm.starts("db").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_kill_that_the_service_asks_for_is_no_failure() {
    for spec in [slow_database().stop_signal("SIGKILL"), slow_database().grace_period(0)] {
        Swarm::with(spec).await.complete_move().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_sees_the_kill_also_without_a_task_history() {
    for ends_before_change in [false, true] {
        let mut swarm = Swarm::with(slow_database()).await;
        let keep_no_history = |cluster: &mut Cluster| {
            let spec = cluster.spec.get_or_insert_default();
            spec.orchestration.get_or_insert_default().task_history_retention_limit = 0;
        };
        let id = "cluster".parse().unwrap();
        swarm.store.update(|tx| tx.modify::<Cluster>(&id, keep_no_history)).await.unwrap();
        swarm.start_move().await.unwrap();
        assert_eq!(swarm.until(Phase::Stopping).await.phase(), Phase::Stopping);

        if ends_before_change {
            swarm.pass_without_operations().await;
        }
        swarm.change_leader();

        swarm.assert_killed().await;
        assert_eq!(swarm.starts("db").len(), 2);

        // The killed task is deleted with the next one that ends.
        swarm.create(slow_database().grace_period(20)).await;
        assert_eq!(swarm.tasks("db").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_does_not_hide_a_kill() {
    let mut swarm = Swarm::with(slow_database()).await;
    swarm.start_snapshot().await;
    swarm.until(Phase::Stopping).await;
    swarm.pass_without_operations().await;
    swarm.store.update(|tx| crate::cancel(tx, "data")).await.unwrap();
    swarm.change_leader();
    swarm.assert_killed().await;
}

#[tokio::test(start_paused = true)]
async fn a_kill_that_is_reported_after_an_interruption_is_not_repeated() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Stopping).await;
    swarm.lose("node1").await;
    pass(5).await;
    swarm.bring_back("node1").await;
    swarm.assert_killed().await;
    assert_eq!(swarm.starts("db").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_kill_does_not_fail_an_import() {
    let swarm = Swarm::with(slow_database()).await;
    let request = ImportVolumeRequest {
        name: "data".into(),
        transfer_id: 1,
        replace: true,
        stop: true,
        ..Default::default()
    };
    swarm.volumes.import(&request).await.unwrap();
    assert_eq!(swarm.until(Phase::Done).await.phase(), Phase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_kill_does_not_fail_a_restore_job() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.create(restore_job(EXITS)).await;
    swarm.run("restore").await;
    swarm.assert_end(Phase::Done, "", "node1").await;
    assert_eq!(swarm.starts("restore").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_backup_job_does_not_run_after_a_kill_or_stop_the_service_again_until_it_changes() {
    let swarm = Swarm::with(slow_database()).await;
    swarm.create(job("backup", EXITS).label(STOPS).label("skep.cron=@yearly")).await;
    swarm.run("backup").await;
    swarm.assert_killed().await;

    swarm.run("backup").await;
    let errors = swarm.tasks("backup").into_iter().map(|task| task.status.clone().unwrap().err);
    let errors = Vec::from_iter(errors);
    assert!(errors.iter().all(|error| error.contains(KILLED)), "{errors:?}");
    assert!(errors.iter().any(|error| error.contains("does not stop db again")), "{errors:?}");
    assert_eq!((swarm.starts("db").len(), operations(&swarm.store.view()).len()), (2, 1));
    assert_eq!(swarm.starts("backup").len(), 0);

    swarm.create(slow_database().grace_period(20)).await;
    swarm.run("backup").await;
    swarm.assert_end(Phase::Done, "", "node1").await;
    assert_eq!(swarm.starts("backup").len(), 1);
}
