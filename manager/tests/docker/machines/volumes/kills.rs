//! A move or an export fails if it has to kill a task.

use super::form_swarm;
use crate::docker::machines::machine::{IMAGE, Machine};

/// Saves its data only when it stops, which takes 3 s.
const SAVES_SLOWLY: &str =
    r#"sh -c 'trap "sleep 3; echo saved > /data/file; exit" TERM; sleep 9999 & wait'"#;
const KILLED: &str = "a task of game was killed: it did not stop within its grace period of 1s";

#[tokio::test(flavor = "multi_thread")]
async fn a_move_and_an_export_fail_until_the_grace_period_is_long_enough() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    let [here, there] = [manager, worker].map(|machine| machine.host().name());
    form_swarm(&machines);
    worker.sh("docker volume create data && echo old > docker/volumes/data/_data/file");
    manager.sh_until("skep volume ls", "data");
    manager.sh(&format!(
        "skep swarm update --task-history-limit 0 && skep volume pin --node {there} data && \
         skep service create --quiet --no-resolve-image --name game --update-monitor 100ms \
         --stop-grace-period 1s --mount src=data,dst=/data {IMAGE} {SAVES_SLOWLY}"
    ));
    let move_here = format!("skep volume move data --to {here}");

    // The node's daemon stops the only task of a service.
    manager.refuses(&move_here, 1, KILLED);
    manager.sh_until("skep exec game cat /data/file", "old");
    manager.sh("test ! -e docker/volumes/data");

    // The engine stops the tasks of a service with several replicas.
    manager.sh("skep service scale --quiet game=2");
    manager.refuses("skep volume export --stop -o data.tar data", 1, KILLED);
    manager.sh("test ! -e data.tar");

    manager.sh("skep service update --quiet --replicas 1 --stop-grace-period 30s game");
    manager.sh(&move_here);
    assert_eq!(manager.sh("cat docker/volumes/data/_data/file"), "saved");
}
