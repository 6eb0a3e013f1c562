//! Transcripts of `skep swarm`.

use crate::support::{FakeDaemon, World};
use skep_proto::skep::DaemonState;
use tonic::Status;

#[test]
fn init_prints_the_join_commands() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    let shown =
        daemon.skep(&["swarm", "init", "--advertise-addr", "10.0.0.1", "--cert-expiry", "720h"]);
    assert_eq!(
        shown,
        "Swarm initialized: current node (node1) is now a manager.

To add a worker, run one of these commands on its machine, for skepd or for a Docker Engine:

    skep swarm join --token SWMTKN-1-worker 10.0.0.1:2377
    docker swarm join --token SWMTKN-1-worker 10.0.0.1:2377

To add a manager, run 'skep swarm join-token manager' and follow the instructions.
"
    );
    let asked = daemon.world().founded_with.clone().unwrap();
    assert_eq!(asked.advertise_addr, "10.0.0.1");
    assert_eq!(asked.node_cert_expiry.unwrap().seconds, 720 * 3600);
}

#[test]
fn init_with_autolock_shows_the_key() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    let shown = daemon.skep(&["swarm", "init", "--autolock"]);
    let end = shown.split("follow the instructions.\n").nth(1).unwrap();
    assert_eq!(
        end,
        "
To unlock a swarm manager after it restarts, run 'skep swarm unlock' and enter this key:

    SWMKEY-1-key

Store the key in a password manager: a manager cannot be restarted without it.
"
    );
}

#[test]
fn init_in_a_swarm_is_refused() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(
        daemon.skep(&["swarm", "init"]),
        "! Error: cannot initialize the swarm: this node is already part of a swarm\nexit 1\n"
    );
}

#[test]
fn join_reads_the_token_from_an_option_or_a_pipe() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    let option = ["swarm", "join", "--token", "SWMTKN-1-worker", "10.0.0.1:2377"];
    assert_eq!(daemon.skep(&option), "This node joined a swarm as a worker.\n");

    let pipe = ["swarm", "join", "--token", "-", "--availability", "drain", "a:1", "b:2"];
    let shown = daemon.skep_with_input(&pipe, "SWMTKN-1-manager\n");
    assert_eq!(shown, "This node joined a swarm as a manager.\n");
    let asked = daemon.world().joined_with.clone().unwrap();
    assert_eq!(asked.remote_addrs, ["a:1", "b:2"]);
    assert_eq!(asked.availability, "drain");

    let wrong = ["swarm", "join", "--token", "SWMTKN-1-other", "10.0.0.1:2377"];
    assert_eq!(
        daemon.skep(&wrong),
        "! Error: cannot join the swarm: A valid join token is necessary to join this cluster\nexit 1\n"
    );
}

#[test]
fn leave_explains_when_force_is_needed() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(
        daemon.skep(&["swarm", "leave"]),
        "! Error: cannot leave the swarm: this is the last manager; use --force\nexit 1\n"
    );
    assert_eq!(daemon.skep(&["swarm", "leave", "--force"]), "Node left the swarm.\n");
}

#[test]
fn join_tokens_are_shown_and_rotated() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(daemon.skep(&["swarm", "join-token", "-q", "manager"]), "SWMTKN-1-manager\n");
    assert_eq!(
        daemon.skep(&["swarm", "join-token", "worker"]),
        "To add a worker to this swarm, run the following command:

    skep swarm join --token SWMTKN-1-worker 10.0.0.1:2377

or, on the machine of a Docker Engine:

    docker swarm join --token SWMTKN-1-worker 10.0.0.1:2377

"
    );
    assert_eq!(
        daemon.skep(&["swarm", "join-token", "--rotate", "manager"]),
        "Successfully rotated manager join token.

To add a manager to this swarm, run the following command:

    skep swarm join --token SWMTKN-1-manager-new 10.0.0.1:2377

"
    );
    assert_eq!(daemon.skep(&["swarm", "join-token", "-q", "worker"]), "SWMTKN-1-worker\n");
}

#[test]
fn the_unlock_key_is_read_from_a_pipe_not_an_argument() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Locked));
    assert_eq!(daemon.skep_with_input(&["swarm", "unlock"], "SWMKEY-1-key\n"), "");
    assert_eq!(daemon.world().unlocked_with.clone().unwrap().unlock_key, "SWMKEY-1-key");
    assert_eq!(
        daemon.skep_with_input(&["swarm", "unlock"], "SWMKEY-1-wrong\n"),
        "! Error: cannot unlock this manager: invalid key\nexit 1\n"
    );
    assert_eq!(
        daemon.skep(&["swarm", "unlock"]),
        "! Error: no key given; enter it at the prompt or pipe it to standard input\nexit 1\n"
    );
    assert!(daemon.skep(&["swarm", "unlock", "SWMKEY-1-key"]).ends_with("exit 2\n"));
}

#[test]
fn the_unlock_key_is_shown_and_rotated() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(
        daemon.skep(&["swarm", "unlock-key"]),
        "! Error: no unlock key is set; enable autolock with \
         'skep swarm update --autolock=true'\nexit 1\n"
    );
    let shown = daemon.skep(&["swarm", "update", "--autolock=true"]);
    assert!(shown.starts_with("Swarm updated.\n\nTo unlock a swarm manager"), "{shown}");
    assert!(shown.contains("    SWMKEY-1-new\n"), "{shown}");
    assert_eq!(daemon.skep(&["swarm", "unlock-key", "-q"]), "SWMKEY-1-new\n");
    let rotated = daemon.skep(&["swarm", "unlock-key", "--rotate", "-q"]);
    assert_eq!(rotated, "SWMKEY-1-newSWMKEY-1-new\n");
}

#[test]
fn update_changes_only_the_given_settings() {
    let daemon = FakeDaemon::start(World::active());
    let update = ["swarm", "update", "--dispatcher-heartbeat", "10s", "--snapshot-interval", "500"];
    assert_eq!(daemon.skep(&update), "Swarm updated.\n");
    let spec = daemon.world().cluster.spec.clone().unwrap();
    assert_eq!(spec.dispatcher.unwrap().heartbeat_period.unwrap().seconds, 10);
    assert_eq!(spec.raft.unwrap().snapshot_interval, 500);
    assert_eq!(spec.orchestration.unwrap().task_history_retention_limit, 5);
    assert_eq!(spec.annotations.unwrap().name, "default");
}

#[test]
fn the_raft_timing_can_be_switched() {
    let daemon = FakeDaemon::start(World::active());
    for (compatible, expected) in [("false", Some("fast")), ("true", None)] {
        let update = ["swarm", "update", "--swarmkit-compatible-raft", compatible];
        assert_eq!(daemon.skep(&update), "Swarm updated.\n");
        let annotations = daemon.world().cluster.spec.clone().unwrap().annotations.unwrap();
        assert_eq!(annotations.labels.get("skep.raft.timing").map(String::as_str), expected);
    }
}

#[test]
fn an_update_is_retried_after_a_conflict() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().interference = 3;
    assert_eq!(daemon.skep(&["swarm", "update", "--task-history-limit", "2"]), "Swarm updated.\n");
    daemon.world().interference = usize::MAX;
    assert_eq!(
        daemon.skep(&["swarm", "update", "--task-history-limit", "3"]),
        "! Error: cannot update the swarm: 10 attempts conflicted with other updates; \
         try again\nexit 1\n"
    );
}

#[test]
fn the_root_is_shown_and_rotated() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(daemon.skep(&["swarm", "ca"]), "ROOT ONE\n");
    daemon.world().rotation_looks = 3;
    let note = "! Note: nodes will not trust a swarm that is restored from an earlier backup. Take a new one when the \
                rotation has finished.\n";
    assert_eq!(
        daemon.skep(&["swarm", "ca", "--rotate"]),
        format!("ROOT TWO\n{note}! rotated node certificates: 0/1; waiting for m1\n")
    );
    assert_eq!(
        daemon.skep(&["swarm", "ca", "--rotate", "--quiet", "--wait", "50ms"]),
        "! Error: the root rotation did not finish within 50ms; still in progress; it waits for nodes that are down \
         until they return or are removed ('skep doctor' names them)\nexit 3\n"
    );
    assert_eq!(daemon.skep(&["swarm", "ca", "--rotate", "--detach"]), note);
    assert!(daemon.skep(&["swarm", "ca", "--detach"]).ends_with("exit 2\n"));
}

#[test]
fn inspect_has_dockers_format_and_no_tokens() {
    let daemon = FakeDaemon::start(World::active());
    let shown = daemon.skep(&["swarm", "inspect"]);
    assert!(
        shown.starts_with("[\n    {\n        \"ID\": \"cluster1\",\n        \"Version\": {\n"),
        "{shown}"
    );
    assert!(!shown.contains("SWMTKN"), "{shown}");
    let fields = "{{.ID}} {{.Version.Index}} {{.Spec.Orchestration.TaskHistoryRetentionLimit}} {{.SubnetSize}}";
    assert_eq!(daemon.skep(&["swarm", "inspect", "-f", fields]), "cluster1 10 5 24\n");
}

#[test]
fn an_error_is_one_line() {
    let daemon = FakeDaemon::start(World::active());
    let text = "the swarm does not\nhave a leader\u{1b}[2J";
    daemon.world().refuse("ListClusters", Status::unknown(text));
    assert_eq!(
        daemon.skep(&["swarm", "inspect"]),
        "! Error: cannot read the swarm: the swarm does not have a leader [2J\nexit 1\n"
    );
}
