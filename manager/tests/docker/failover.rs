//! An engine stays connected when the leader fails.

use std::time::{Duration, Instant};

use skep_proto::swarmkit::node_status::State;
use skep_testkit::docker_hosts::DockerHost;

use crate::docker::{
    services::{
        command::{skep, text},
        scene::Scene,
        spec::replicated,
    },
    support::{node_of, state, swarm, swarm_info},
};

/// Time without a heartbeat after which a node is down: three heartbeats of 5 s.
const GRACE: Duration = Duration::from_secs(15);
/// Timeout for the engine's session with the new leader.
const SESSION_LIMIT: Duration = GRACE;
/// A new leader waits six heartbeats before it marks nodes as down, plus time for a busy machine.
const JUDGED_LIMIT: Duration = Duration::from_secs(60);

/// Number of sessions of the engine with a manager.
fn sessions(engine: &DockerHost) -> usize {
    let log = std::fs::read(engine.log_path()).unwrap();
    String::from_utf8_lossy(&log).matches("agent: registered").count()
}

/// Returns how many new sessions the engine has needed; `None` if the test is skipped.
pub async fn a_service_outlasts_its_leader() -> Option<usize> {
    let mut scene = Scene::new(1).await?;
    let talk = |replicas| replicated("talk", replicas).script("echo hello; sleep 3600");
    let service = scene.create(&talk(1)).await;
    scene.wait_running(&service, 1).await;
    let first = scene.containers(scene.engine(0), &service).unwrap().remove(0);
    let before = sessions(scene.engine(0));

    // Its reports about the second task are on their way.
    scene.update(&service, &talk(2)).await;
    scene.kill_leader().await;
    scene.wait_running(&service, 2).await;
    scene.update(&service, &talk(3)).await;
    scene.wait_running(&service, 3).await;
    let all_lines = async |scene: &Scene| {
        let lines = text(&skep(scene.manager(), &["service", "logs", "--raw", "talk"]).stdout);
        if lines.matches("hello").count() == 3 { Ok(()) } else { Err(lines) }
    };
    scene.wait("the logs of all tasks", all_lines).await;
    assert!(scene.containers(scene.engine(0), &service).unwrap().contains(&first));
    Some(sessions(scene.engine(0)) - before)
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_engine_of_a_follower_keeps_its_session_when_the_leader_is_killed() {
        let Some(new_sessions) = a_service_outlasts_its_leader().await else { return };
        assert_eq!(new_sessions, 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_engine_of_the_leader_stays_ready_when_the_leader_is_killed() {
        let Some(mut swarm) = swarm(1).await else { return };
        let (leader, survivor) = swarm.leader_and_follower().await;
        let joined = swarm.join(swarm.engine(0), &swarm.cluster.managers[leader]).await;
        let before = sessions(swarm.engine(0));
        let dead = swarm.cluster.managers[leader].status().await.unwrap().node_id;
        swarm.cluster.managers[leader].kill();
        let killed = Instant::now();

        // Watch until the new leader has marked the dead manager as down. By then it would have
        // marked the engine too.
        let (engine, survivor) = (swarm.engine(0), &swarm.cluster.managers[survivor]);
        let mut in_session = None;
        let mut not_ready_since = None;
        let mut longest = Duration::ZERO;
        loop {
            assert!(killed.elapsed() < JUDGED_LIMIT, "the dead manager is not down");
            if in_session.is_none() && sessions(engine) > before {
                in_session = Some(killed.elapsed());
            }
            assert!(in_session.is_some() || killed.elapsed() < SESSION_LIMIT, "no session");
            tokio::time::sleep(Duration::from_millis(50)).await;
            // Without a leader there is no answer.
            let Ok(nodes) = survivor.nodes().await else { continue };
            let find = |id: &str| nodes.iter().find(|node| node.id == id).expect("it is listed");
            match state(find(&joined.id)) {
                State::Ready => not_ready_since = None,
                State::Unknown => {
                    let since = *not_ready_since.get_or_insert_with(Instant::now);
                    longest = longest.max(since.elapsed());
                }
                other => panic!("the engine is {other:?}"),
            }
            if in_session.is_some() && state(find(&dead)) == State::Down {
                break;
            }
        }
        println!(
            "in session with the new leader {in_session:?} after the kill; not ready for {longest:?}"
        );
        assert!(longest < GRACE, "not ready for {longest:?}");
        assert_eq!(state(&node_of(survivor, engine).await.unwrap()), State::Ready);

        let info = swarm_info(engine);
        assert_eq!(info["LocalNodeState"], "active", "{info}");
        assert_eq!(info["Error"], "", "{info}");
    }
}
