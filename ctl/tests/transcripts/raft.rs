//! Transcripts of `skep raft`.

use skep_proto::skep::{GetRaftStatusResponse, RaftPeer};
use tonic::Status;

use crate::support::{FakeDaemon, World, manager};

fn peer(raft_id: u64, leader: bool) -> RaftPeer {
    RaftPeer {
        raft_id,
        node_id: format!("node{raft_id}"),
        addr: format!("10.0.0.{raft_id}:2377"),
        hostname: format!("m{raft_id}"),
        leader,
        reachable: true,
        match_index: 120,
        progress: "replicate".into(),
        ..RaftPeer::default()
    }
}

fn group() -> FakeDaemon {
    let mut world = World::active();
    world.nodes.push(manager("node2", "m2", false));
    world.raft = GetRaftStatusResponse {
        raft_id: 1,
        leader_raft_id: 1,
        role: "leader".into(),
        term: 7,
        commit_index: 120,
        applied_index: 118,
        last_index: 121,
        first_index: 11,
        snapshot_index: 10,
        log_bytes: 5 << 20,
        snapshot_bytes: 1536,
        members: vec![
            peer(1, true),
            peer(2, false),
            RaftPeer {
                reachable: false,
                match_index: 20,
                lag_entries: 101,
                progress: "probe".into(),
                last_error: "connection refused".into(),
                unreachable_seconds: 7_200,
                ..peer(3, false)
            },
            RaftPeer { learner: true, match_index: 0, lag_entries: 121, ..peer(4, false) },
        ],
        removed_members: 1,
        serving_writes: true,
        swarmkit_compatible: false,
        tolerated_failures: Some(0),
    };
    FakeDaemon::start(world)
}

#[test]
fn status_shows_the_group_and_the_health_of_each_peer() {
    assert_eq!(
        group().skep(&["raft", "status"]),
        "\
Raft ID:        1
Role:           leader
Leader:         m1 (node1)
Term:           7
Writes:         accepted here
Last index:     121 (first 11)
Commit index:   120
Applied index:  118 (lag 2)
Snapshot index: 10
Log size:       5.0 MiB
Snapshot size:  1.5 KiB
Timing:         fast
Members:        4 (quorum 2), 1 removed permanently
May fail:       0 more managers

RAFT ID   NODE ID   HOSTNAME   ADDRESS         ROLE       REACHABLE        MATCH   LAG   PROGRESS    LAST ERROR
1 *       node1     m1         10.0.0.1:2377   leader     yes              120     0     replicate
2         node2     m2         10.0.0.2:2377   follower   yes              120     0     replicate
3         node3     m3         10.0.0.3:2377   follower   no, for 2h0m0s   20      101   probe       connection refused
4         node4     m4         10.0.0.4:2377   learner    yes              0       121   replicate
"
    );
}

#[test]
fn status_can_be_printed_as_json() {
    let daemon = group();
    assert_eq!(
        daemon.skep(&["raft", "status", "-f", "{{.Role}} {{.Term}} {{.CommitIndex}}"]),
        "leader 7 120\n"
    );
    let json = daemon.skep(&["raft", "status", "--format", "json"]);
    let parsed: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(parsed["Members"][2]["LagEntries"], 101);
    assert_eq!(parsed["Members"][2]["UnreachableSeconds"], 7_200);
    assert_eq!(
        (&parsed["Members"][3]["Learner"], &parsed["ToleratedFailures"]),
        (&true.into(), &0.into())
    );
}

#[test]
fn without_a_leader_writes_are_paused() {
    let daemon = group();
    daemon.world().raft.role = "candidate".into();
    daemon.world().raft.serving_writes = false;
    daemon.world().raft.leader_raft_id = 0;
    let shown = daemon.skep(&["raft", "status"]);
    assert!(shown.contains("Writes:         paused until there is a leader\n"), "{shown}");
}

#[test]
fn a_follower_does_not_show_the_lag_of_others() {
    let daemon = group();
    daemon.world().raft.raft_id = 2;
    daemon.world().raft.role = "follower".into();
    daemon.world().raft.serving_writes = false;
    daemon.world().raft.members.pop();
    // No leader answers.
    daemon.world().raft.tolerated_failures = None;
    daemon.world().raft.members[2].last_error = String::new();
    daemon.world().raft.members[2].unreachable_seconds = 0;
    let shown = daemon.skep(&["raft", "status"]);
    assert!(shown.contains("Writes:         forwarded to the leader\n"), "{shown}");
    assert!(shown.contains("May fail:       unknown: no leader answers\n"), "{shown}");
    let table: Vec<&str> = shown.lines().skip_while(|line| !line.starts_with("RAFT ID")).collect();
    assert_eq!(
        table[1..],
        [
            "1         node1     m1         10.0.0.1:2377   leader     yes",
            "2 *       node2     m2         10.0.0.2:2377   follower   yes",
            "3         node3     m3         10.0.0.3:2377   follower",
        ]
    );
}

#[test]
fn transfer_prints_the_new_leader() {
    let daemon = group();
    assert_eq!(daemon.skep(&["raft", "transfer", "m2"]), "m2 (node2) is now the leader.\n");
    assert_eq!(daemon.skep(&["raft", "transfer"]), "m2 (node2) is now the leader.\n");
    let text = "node2 is not caught up";
    daemon.world().refuse("TransferLeadership", Status::failed_precondition(text));
    assert_eq!(
        daemon.skep(&["raft", "transfer", "m2"]),
        "! Error: cannot transfer leadership: node2 is not caught up\nexit 1\n"
    );
}
