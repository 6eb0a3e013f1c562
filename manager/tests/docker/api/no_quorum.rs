//! Local work on a paired manager does not depend on the quorum.

use std::time::{Duration, Instant};

use skep_proto::skep::GetRaftStatusRequest;
use skep_testkit::skepd_process::{PROCESS_LIMIT, Skepd, SkepdOptions};
use tokio::task::block_in_place;

use super::{SKEPD, clients, side, socket, start_paired};
use crate::docker::support::{engines, wait_until_ready};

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

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn local_commands_work_without_a_quorum() {
        let Some(mut engines) = engines(1).await else { return };
        let other_host = engines.subnet().add_host().unwrap();
        let mut second =
            Skepd::start(SkepdOptions::new(SKEPD, "second").on(other_host)).await.unwrap();
        let engine = &engines.hosts()[0];
        let paired = &start_paired(engine).await;
        let (side, docker) = (side(&socket(paired), engine, engine), &clients()[0]);
        let run = |line| block_in_place(|| side.run(docker, line)).join("\n");

        run("docker network create early");
        run("docker swarm init --advertise-addr $ADDR");
        wait_until_ready(paired, engine).await;
        run("docker network create --driver overlay spare");

        second.join(paired, &paired.keys().await.unwrap().manager_join_token).await.unwrap();
        let is_voter = async |manager: &Skepd| {
            let status =
                manager.raft_client().get_raft_status(GetRaftStatusRequest::default()).await;
            let members = status.unwrap().into_inner().members;
            let voters = members.iter().filter(|member| !member.learner).count();
            if voters == 2 { Ok(()) } else { Err(voters) }
        };
        paired.wait_for("two voters", PROCESS_LIMIT, is_voter).await.unwrap();

        // Losing one of the two voters loses the quorum.
        second.kill();
        for (line, expected) in COMMANDS {
            let start = Instant::now();
            let output = run(line);
            assert!(output.contains(expected), "{line}\n{output}");
            assert!(start.elapsed() < COMMAND_TIMEOUT, "{line} took {:?}", start.elapsed());
        }
    }
}
