//! Local work on a paired manager does not depend on the quorum.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use skep_proto::skep::GetRaftStatusRequest;
use skep_testkit::skepd_process::{PROCESS_LIMIT, Skepd};
use tokio::task::block_in_place;

use super::side::Side;

/// A request that waits for a leader takes at least this long.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Commands with a part of their output. They include the requests of `docker compose up` and
/// `down`.
const COMMANDS: [(&str, &str); 9] = [
    ("docker network ls --filter driver=overlay", "spare"),
    ("docker info --format '{{.Swarm.Managers}} {{.Swarm.Error}}'", "2 rpc error"),
    ("docker network inspect project", "not found"),
    ("docker network create project", "<id>"),
    ("docker run --rm --name app --network project $IMAGE echo hello", "hello"),
    ("docker events --since 1m --until $(date +%s.%N) --filter container=app", "container start"),
    ("docker network create spare", "already exists"),
    ("docker network rm project", "stdout: project"),
    ("docker network prune --force", "early"),
];

/// Adds a second manager to the swarm of `paired`, kills it, and runs local commands.
pub async fn local_commands_work(paired: &Skepd, mut second: Skepd, side: &Side, docker: &Path) {
    let run = |line| block_in_place(|| side.run(docker, line)).join("\n");
    run("docker network create --driver overlay spare");
    second.join(paired, &paired.keys().await.unwrap().manager_join_token).await.unwrap();
    let is_voter = async |manager: &Skepd| {
        let status = manager.raft_client().get_raft_status(GetRaftStatusRequest::default()).await;
        let members = status.unwrap().into_inner().members;
        let voters = members.iter().filter(|member| !member.learner).count();
        if voters == 2 { Ok(()) } else { Err(voters) }
    };
    paired.wait_for("two voters", PROCESS_LIMIT, is_voter).await.unwrap();
    second.kill();
    for (line, expected) in COMMANDS {
        let start = Instant::now();
        let output = run(line);
        assert!(output.contains(expected), "{line}\n{output}");
        assert!(start.elapsed() < COMMAND_TIMEOUT, "{line} took {:?}", start.elapsed());
    }
}
