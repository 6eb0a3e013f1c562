//! Managers that do not come back are demoted by the leader when the others are better off without
//! them.

use std::time::Duration;

use skep_proto::{
    dead_managers::{DEAD_AFTER_LABEL, demoted_after},
    skep::GetRaftStatusRequest,
};

use crate::managers::support::{cluster, create_surely, update_cluster};

/// The shortest time that is allowed, and as much again for slow machines.
const DEMOTION_LIMIT: Duration = Duration::from_secs(60);
/// The time that the daemon may need to learn that it was demoted, and to get a worker's
/// certificate.
const RETURN_LIMIT: Duration = Duration::from_secs(60);

/// "Dead managers".
#[tokio::test]
async fn two_dead_of_five_are_demoted_and_the_rest_survives_the_next_loss() {
    let mut cluster = cluster(5).await;
    let leader = cluster.leader().await.unwrap();
    update_cluster(&cluster.managers[leader], |request| {
        let spec = request.spec.as_mut().unwrap();
        let labels = &mut spec.annotations.as_mut().unwrap().labels;
        labels.insert(DEAD_AFTER_LABEL.to_owned(), "30s".to_owned());
    })
    .await;
    let dead = [1, 2].map(|offset| (leader + offset) % 5);
    for place in dead {
        cluster.managers[place].kill();
    }
    let keeper = &cluster.managers[leader];
    keeper
        .wait_for("the dead managers to be demoted", DEMOTION_LIMIT, async |keeper| {
            let status = keeper.raft_client().get_raft_status(GetRaftStatusRequest {}).await;
            let status = status.map_err(|s| s.to_string())?.into_inner();
            match (status.members.len(), status.tolerated_failures) {
                (3, Some(1)) => Ok(()),
                _ => Err(format!("{status:?}")),
            }
        })
        .await
        .unwrap();
    let nodes = keeper.nodes().await.unwrap();
    assert_eq!(nodes.iter().filter_map(demoted_after).count(), 2);

    cluster.managers[(leader + 3) % 5].kill();
    create_surely(&cluster.managers[leader], "after-the-third-loss").await;

    let back = &mut cluster.managers[dead[0]];
    back.restart().await.unwrap();
    back.wait_for("it to be a worker", RETURN_LIMIT, async |back| {
        let status = back.status().await.map_err(|s| s.to_string())?;
        if status.role == "swarm-worker" { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await
    .unwrap();
    assert!(back.state_dir().join("removed-manager/raft/log").exists(), "its log is not kept");
}
