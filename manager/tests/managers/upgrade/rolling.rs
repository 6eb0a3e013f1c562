//! Upgrades a cluster manager by manager while clients write, and downgrades one manager again.

use std::path::Path;

use skep_testkit::{
    replica,
    skepd_process::{Skepd, SkepdCluster},
    writers::Writers,
};

use super::released::{Release, previous_release};
use crate::managers::support::skepd;

/// Number of acknowledged writes between two steps.
const WRITES_BETWEEN: usize = 50;

/// Stops a manager, and starts it with another version.
pub async fn replace(manager: &mut Skepd, program: &Path) {
    manager.stop().await.unwrap();
    manager.options().program = program.to_owned();
    manager.restart().await.unwrap();
    manager.wait_until_active().await.unwrap();
}

/// Commands of an operator who still has the old `skep`.
fn operate(release: &Release, manager: &Skepd, name: &str) {
    let skep = |arguments: &[&str]| release.skep(manager, arguments);
    assert!(skep(&["status"]).contains("active"));
    assert_eq!(skep(&["node", "ls", "--quiet"]).lines().count(), 3);
    assert!(skep(&["raft", "status"]).contains("(quorum 2)"));
    skep(&["service", "create", "--quiet", "--detach", "--name", name, "sim:run"]);
    assert!(skep(&["service", "ls", "--format", "name"]).contains(name));
    skep(&["service", "explain", name]);
    skep(&["service", "scale", "--detach", &format!("{name}=2")]);
    skep(&["network", "create", &format!("{name}-net")]);
    skep(&["network", "check"]);
    assert!(skep(&["swarm", "join-token", "worker"]).contains("SWMTKN-1-"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_upgrade_loses_nothing() {
    let Some(release) = previous_release() else { return };
    let released = release.skepd();
    let mut cluster = SkepdCluster::form(&released, 3).await.unwrap();
    let controls = cluster.managers.iter().map(Skepd::control_client).collect();
    let writers = Writers::start(controls, "rolling");
    writers.acknowledged(WRITES_BETWEEN).await.unwrap();
    let steps = [(0, skepd()), (1, skepd()), (2, skepd()), (1, &*released)];
    for (step, (place, program)) in steps.into_iter().enumerate() {
        replace(&mut cluster.managers[place], program).await;
        writers.acknowledged(WRITES_BETWEEN).await.unwrap();
        operate(&release, &cluster.managers[place], &format!("step-{step}"));
    }
    let written = writers.stop().await;
    cluster.managers[0].wait_until_ready(3, 3).await.unwrap();

    let identity = replica::identity(&cluster.managers[0].state_dir());
    let addrs: Vec<_> = cluster.managers.iter().map(|m| m.addr().to_string()).collect();
    replica::wait_until_same(&identity, &addrs).await.unwrap();
    written.check(&cluster.managers[1].control_client()).await.unwrap();
}
