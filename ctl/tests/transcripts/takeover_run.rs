//! Transcripts of `skep takeover`.

use skep_proto::{
    pairing::{DAEMON_LABEL, ENGINE_LABEL},
    skep::{DaemonState, DiagnosisManager, DiagnosisReport, GetRaftStatusResponse, RaftPeer},
    swarmkit::{
        ContainerStatus, NodeRole, Task, TaskState, TaskStatus, node_spec::Availability,
        task_status::RuntimeStatus,
    },
};

use crate::support::{FakeDaemon, World, manager, worker};

/// A swarm with the stock managers m2 and m3, and this daemon, m1. m2 is the leader.
fn mixed() -> FakeDaemon {
    let mut world = World::active();
    world.nodes = vec![
        manager("node1", "m1", false),
        manager("node2", "m2", true),
        manager("node3", "m3", false),
        worker("worker4", "w4"),
    ];
    let description = world.nodes[0].description.as_mut().unwrap();
    description.engine.as_mut().unwrap().engine_version = "skep-0.1.0".into();
    world.nodes[0].spec.as_mut().unwrap().set_availability(Availability::Drain);
    let member = |raft_id: u64| RaftPeer {
        raft_id,
        node_id: format!("node{raft_id}"),
        reachable: true,
        progress: "replicate".into(),
        ..RaftPeer::default()
    };
    world.raft = GetRaftStatusResponse {
        raft_id: 1,
        leader_raft_id: 2,
        commit_index: 100,
        applied_index: 100,
        members: (1..=3).map(member).collect(),
        ..GetRaftStatusResponse::default()
    };
    world.tasks.push(task("task1", "container1"));
    FakeDaemon::start(world)
}

fn task(id: &str, container: &str) -> Task {
    let container_id = container.to_owned();
    let container = ContainerStatus { container_id, pid: 7, exit_code: 0 };
    Task {
        id: id.into(),
        service_id: "web".into(),
        slot: 1,
        node_id: "worker4".into(),
        desired_state: TaskState::Running.into(),
        status: Some(TaskStatus {
            state: TaskState::Running.into(),
            timestamp: Some(skep_proto::prost_types::Timestamp { seconds: 7, nanos: 0 }),
            runtime_status: Some(RuntimeStatus::Container(container)),
            ..TaskStatus::default()
        }),
        ..Task::default()
    }
}

/// Runs `skep takeover` with its record beside the socket, and without a backup.
fn takeover(daemon: &FakeDaemon, arguments: &[&str]) -> String {
    let without = if arguments[0] == "run" { &["--no-backup"][..] } else { &[] };
    takeover_with_backup(daemon, &[arguments, without].concat())
}

fn takeover_with_backup(daemon: &FakeDaemon, arguments: &[&str]) -> String {
    let record = daemon.socket().with_file_name("record.json");
    let record = record.to_str().unwrap();
    let shown = daemon.skep(&[&["takeover"], arguments, &["--record", record]].concat());
    shown.replace(record, "RECORD").replace(record.trim_end_matches("json"), "RECORD.")
}

#[test]
fn a_takeover_backs_the_swarm_up_once() {
    let daemon = mixed();
    let run = &["run", "--yes", "--managers", "1", "--until", "managers"];
    let backup = "Backup with all secrets and keys: RECORD.backup: 4 nodes, ";
    let shown = takeover_with_backup(&daemon, run);
    let lines: Vec<_> = shown.lines().collect();
    assert!(lines[0].starts_with("Checks passed.") && lines[1].starts_with(backup), "{shown}");
    assert!(!takeover_with_backup(&daemon, run).contains("Backup"));

    let daemon = mixed();
    daemon.world().refuse("CreateBackup", tonic::Status::unavailable("no leader"));
    assert_eq!(
        takeover_with_backup(&daemon, run),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
! Error: cannot back up the swarm: no leader; with --no-backup the takeover continues without one
exit 1
"
    );
}

#[test]
fn nothing_changes_without_confirmation() {
    let daemon = mixed();
    let steps = "\
No changes are made without --yes or a terminal. Steps to come:
   1. make m1 the leader
   2. demote m2 to a worker
   3. demote m3 to a worker
   4. switch the raft group to fast timing, for a failover within 2 seconds
";
    assert_eq!(takeover(&daemon, &["run", "--managers", "1"]), steps);
    assert!(daemon.world().nodes[1].manager_status.as_ref().unwrap().leader);
    assert_eq!(
        takeover(&daemon, &["status"]),
        "! Error: no takeover record found; set --record if it is in another place\nexit 1\n"
    );
}

#[test]
fn a_swarm_is_taken_over_and_given_back() {
    let daemon = mixed();
    assert_eq!(
        takeover(&daemon, &["run", "--yes", "--managers", "1", "--until", "lead"]),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
  1 container still running; all objects unchanged.
[lead] make m1 the leader
  1 container still running; all objects unchanged.
Phase 'lead' finished. Next step of 'skep takeover run': demote m2 to a worker.
"
    );

    assert_eq!(
        takeover(&daemon, &["status"]),
        "\
Swarm:     cluster1
Direction: to Skep managers
Phase:     lead
Run:       not running; continue with 'skep takeover run', or revert with 'skep takeover undo'
Baseline:  1 container
Record:    RECORD
  m1 (Skep): leader
  m2 (stock): reachable
  m3 (stock): reachable
   1. demote m2 to a worker
   2. demote m3 to a worker
   3. switch the raft group to fast timing, for a failover within 2 seconds
"
    );

    assert_eq!(
        takeover(&daemon, &["run", "--yes"]),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
  1 container still running; all objects unchanged.
[demote] demote m2 to a worker
  1 container still running; all objects unchanged.
This is the last stock manager. After this step only the Skep managers have the state of the swarm: back it up with 'skep backup create'. You can still revert with 'skep takeover undo'.
[demote] demote m3 to a worker
  1 container still running; all objects unchanged.
[finish] switch the raft group to fast timing, for a failover within 2 seconds
  1 container still running; all objects unchanged.
1 manager: no fault tolerance. Use 3 managers in production.
Done: all managers are Skep managers. To revert at any time, run 'skep takeover undo'.
"
    );
    let annotations = daemon.world().cluster.spec.clone().unwrap().annotations.unwrap();
    assert_eq!(annotations.labels["skep.raft.timing"], "fast");

    assert_eq!(
        takeover(&daemon, &["undo"]),
        "\
No changes are made without --yes or a terminal. Steps to come:
   1. switch the raft group to SwarmKit's timing, for stock managers
   2. promote m2 to a manager
   3. promote m3 to a manager
   4. make m2 the leader
   5. demote m1 to a worker
   6. leave the swarm with this skepd
"
    );
}

#[test]
fn a_replaced_container_stops_the_run() {
    let daemon = mixed();
    takeover(&daemon, &["run", "--yes", "--managers", "1", "--until", "lead"]);
    daemon.world().tasks[0] = task("task1", "container2");
    let run = &["run", "--yes"];
    assert_eq!(
        takeover(&daemon, run),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
  changed: container container1 of web.1 on w4 was replaced: now container2 with process 7, running since 1970-01-01T00:00:07Z
! Error: stopped: 1 difference since the start of the takeover; revert with 'skep takeover undo', or if the changes were intended, continue with 'skep takeover run --accept-changes'
exit 1
"
    );
    assert_eq!(daemon.world().nodes[1].role(), NodeRole::Manager);
    let accepted = takeover(&daemon, &["run", "--yes", "--accept-changes", "--phase", "demote"]);
    assert!(accepted.contains("[demote] demote m3"), "{accepted}");
    assert!(accepted.contains("Phase 'demote' finished."), "{accepted}");
}

#[test]
fn a_paused_takeover_continues_only_after_resume() {
    let daemon = mixed();
    takeover(&daemon, &["run", "--yes", "--managers", "1", "--until", "managers"]);
    assert_eq!(
        takeover(&daemon, &["pause"]),
        "Paused: no further changes are made. Continue with 'skep takeover resume'.\n"
    );
    assert_eq!(
        takeover(&daemon, &["run", "--yes"]),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
! Error: the takeover is paused; continue with 'skep takeover resume', or revert with 'skep takeover undo'
exit 3
"
    );
    let json = takeover(&daemon, &["status", "--format", "{{.Wish}} {{.Phase}} {{.Running}}"]);
    assert_eq!(json, "pause check false\n");
    assert!(takeover(&daemon, &["resume", "--yes"]).ends_with("run 'skep takeover undo'.\n"));
}

#[test]
fn abort_turns_a_running_takeover_around() {
    let daemon = mixed();
    let (run, said) = std::thread::scope(|scope| {
        // The takeover waits for managers that never join.
        let run = scope.spawn(|| takeover(&daemon, &["run", "--yes", "--managers", "3"]));
        while takeover(&daemon, &["status", "--format", "{{.Running}}"]) != "true\n" {}
        let other = takeover(&daemon, &["run", "--yes"]);
        assert!(other.contains("another takeover is running"), "{other}");
        let said = takeover(&daemon, &["abort"]);
        (run.join().unwrap(), said)
    });
    assert_eq!(said, "The running takeover restores the stock managers from its next step on.\n");
    let (_, back) = run.split_once("Takeover aborted.").expect(&run);
    assert_eq!(
        back,
        " Restoring the stock managers.
  1 container still running; all objects unchanged.
[undo] demote m1 to a worker
After this step this skepd no longer has the state of the swarm.
[undo] leave the swarm with this skepd
Done: all managers are stock managers.
!   wait for 3 reachable Skep managers (1 now)
! the node of this skepd is still in the node list; remove it on a Docker manager: docker node rm --force node1
"
    );
}

#[test]
fn errors_of_a_takeover_say_what_to_do() {
    let daemon = mixed();
    assert_eq!(
        takeover(&daemon, &["run", "--yes", "--managers", "1", "--phase", "demote"]),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
  1 container still running; all objects unchanged.
! Error: run the phase 'lead' first: make m1 the leader
exit 1
"
    );
    assert_eq!(
        takeover(&daemon, &["run", "--yes", "--managers", "3", "--wait", "0s"]),
        "\
Checks passed. 3 notes, see 'skep takeover check'.
3 managers: 1 may fail.
Run this command on the machine of each further Skep manager, with skepd running:

    skep swarm join --token SWMTKN-1-manager 10.0.0.1:2377

!   wait for 3 reachable Skep managers (1 now)
! Error: wait for 3 reachable Skep managers (1 now): no progress within 0s; continue with 'skep takeover run', or revert with 'skep takeover undo'
exit 3
"
    );

    let outside = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    assert_eq!(
        takeover(&outside, &["run", "--yes"]),
        "! Error: this skepd is not part of a swarm; set --docker-socket, or --join and --token\nexit 2\n"
    );
    assert_eq!(
        takeover(&outside, &["run", "--yes", "--join", "10.0.0.2:2377", "--token", "SWMTKN-1-old"]),
        "\
[join] join the swarm with this skepd, as a drained manager
! Error: cannot join the swarm: A valid join token is necessary to join this cluster
exit 1
"
    );
}

/// Pairs the daemon with the engine of m2.
fn pair_with_engine(daemon: &FakeDaemon, is_engine_manager: bool) {
    let mut world = daemon.world();
    for (node, label, partner) in [(0, ENGINE_LABEL, "node2"), (1, DAEMON_LABEL, "node1")] {
        let spec = world.nodes[node].spec.as_mut().unwrap();
        spec.annotations.get_or_insert_default().labels.insert(label.into(), partner.into());
    }
    let report = Some(DiagnosisReport { is_engine_manager, ..Default::default() });
    world.diagnosis.managers =
        vec![DiagnosisManager { node_id: "node1".into(), report, ..Default::default() }];
}

#[test]
fn a_takeover_is_not_done_while_the_demoted_engine_runs_its_manager() {
    let daemon = mixed();
    takeover(&daemon, &["run", "--yes", "--managers", "1", "--until", "demote"]);
    pair_with_engine(&daemon, true);
    let run = ["run", "--yes", "--accept-changes", "--wait", "1s"];
    let shown = takeover(&daemon, &run);
    assert!(shown.contains("to stop its manager") && shown.ends_with("exit 3\n"), "{shown}");

    pair_with_engine(&daemon, false);
    daemon.world().diagnosis.managers[0].report.as_mut().unwrap().is_engine_role_unknown = true;
    let shown = takeover(&daemon, &run);
    assert!(shown.contains("to answer") && shown.ends_with("exit 3\n"), "{shown}");

    pair_with_engine(&daemon, false);
    let shown = takeover(&daemon, &run[..3]);
    assert!(shown.contains("Done: all managers are Skep managers."), "{shown}");
}
