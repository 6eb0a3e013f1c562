//! Errors when the daemon cannot be reached or is in the wrong state, and behaviour common to all
//! commands.

use std::{
    io::Read as _,
    os::unix::{fs::PermissionsExt, net::UnixListener},
    thread,
};

use skep_proto::skep::{DaemonState, GossipPort};
use tonic::Status;

use crate::support::{FakeDaemon, World, transcript};

#[test]
fn a_missing_socket_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control.sock");
    assert_eq!(
        transcript(&socket, &["node", "ls"], ""),
        format!(
            "! Error: cannot reach a daemon at {}: socket not found; start skepd, or set --socket \
             or SKEP_SOCKET; for another machine, run 'skep login HOST'\nexit 1\n",
            socket.display()
        )
    );
}

#[test]
fn a_refused_connection_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control.sock");
    drop(UnixListener::bind(&socket).unwrap());
    assert_eq!(
        transcript(&socket, &["node", "ls"], ""),
        format!(
            "! Error: cannot reach a daemon at {}: connection refused; skepd is not running, \
             start it\nexit 1\n",
            socket.display()
        )
    );
}

#[test]
fn a_socket_without_permission_is_reported() {
    let daemon = FakeDaemon::start(World::active());
    let folder = daemon.socket().parent().unwrap().to_owned();
    std::fs::set_permissions(&folder, PermissionsExt::from_mode(0o000)).unwrap();
    let shown = daemon.skep(&["node", "ls", "-q"]);
    std::fs::set_permissions(&folder, PermissionsExt::from_mode(0o700)).unwrap();
    // Root can enter any folder.
    if shown != "node1\n" {
        assert!(shown.contains("permission denied; run as the user who runs skepd"), "{shown}");
        assert!(shown.ends_with("exit 1\n"), "{shown}");
    }
}

#[test]
fn errors_say_what_to_do_in_each_state() {
    let table = [
        (
            DaemonState::Inactive,
            "this daemon is not part of a swarm; use 'skep swarm init' or 'skep swarm join'",
        ),
        (DaemonState::Locked, "this manager is locked; use 'skep swarm unlock'"),
        (DaemonState::Pending, "this daemon is still joining the swarm; wait"),
    ];
    for (state, hint) in table {
        let daemon = FakeDaemon::start(World::in_state(state));
        let expected = format!("! Error: cannot list nodes: {hint}\nexit 1\n");
        assert_eq!(daemon.skep(&["node", "ls"]), expected);
    }
}

#[test]
fn commands_on_a_worker_point_to_a_manager() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().status.role = "swarm-worker".into();
    daemon
        .world()
        .refuse("ListNodes", Status::unimplemented("/docker.swarmkit.v1.Control/ListNodes"));
    assert_eq!(
        daemon.skep(&["node", "ls"]),
        "! Error: cannot list nodes: this node is a worker; run the command on a manager\nexit 1\n"
    );
}

#[test]
fn a_worker_that_is_cut_off_names_the_managers_that_it_tries() {
    let mut world = World::active();
    world.status.role = "swarm-worker".into();
    world.status.error = "cannot reach the manager at 192.0.2.2:2377: timed out".into();
    let peer =
        |addr: &str| skep_proto::skep::ManagerPeer { addr: addr.into(), ..Default::default() };
    world.status.managers = vec![peer("192.0.2.1:2377"), peer("192.0.2.2:2377")];

    let shown = FakeDaemon::start(world).skep(&["status"]);

    let advice = "cannot reach a manager, and keeps trying 192.0.2.1:2377, 192.0.2.2:2377; check";
    assert!(shown.contains(advice) && !shown.contains("run the command"), "{shown}");
}

#[test]
fn error_texts_of_the_daemon_are_printed() {
    let daemon = FakeDaemon::start(World::active());
    let text = "The swarm does not have a leader. It's possible that too few managers are online. \
                Make sure more than half of the managers are online.";
    daemon.world().refuse("ListNodes", Status::unknown(text));
    assert_eq!(
        daemon.skep(&["node", "ls"]),
        format!("! Error: cannot list nodes: {text}\nexit 1\n")
    );
    daemon.world().refuse("ListNodes", Status::deadline_exceeded(""));
    assert_eq!(
        daemon.skep(&["node", "ls"]),
        "! Error: cannot list nodes: timed out; the request may still complete; check for a \
         leader with 'skep raft status'\nexit 1\n"
    );
}

#[test]
fn status_shows_who_uses_the_gossip_port() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().status.set_gossip_port(GossipPort::Engine);
    daemon.world().status.gossip_port_node_id = "node2".into();
    let line = "\nGossip port: the Docker Engine of this machine (node2)\n";
    assert!(daemon.skep(&["status"]).contains(line));
    let fields = "{{.GossipPort}} {{.GossipPortNodeID}}";
    assert_eq!(daemon.skep(&["status", "-f", fields]), "engine node2\n");
}

#[test]
fn status_shows_each_state() {
    let daemon = FakeDaemon::start(World::active());
    assert_eq!(
        daemon.skep(&["status"]),
        "State:       active
Version:     1.2.3
Node ID:     node1
Cluster ID:  cluster1
Role:        manager (leader)
Hostname:    m1
Listens on:  0.0.0.0:2377
Reached by:  10.0.0.1:2377
Managers:    10.0.0.1:2377 (node1)
Certificate: valid until 2027-01-15T08:00:00Z
"
    );
    assert_eq!(daemon.skep(&["status", "-f", "{{.LocalNodeState}} {{.Role}}"]), "active manager\n");
    assert!(daemon.skep(&["status", "--wait", "10s"]).starts_with("State:       active\n"));

    let locked = FakeDaemon::start(World::in_state(DaemonState::Locked));
    assert_eq!(
        locked.skep(&["status"]),
        "State:       locked
Version:     1.2.3
What to do:  this manager is locked; use 'skep swarm unlock'
"
    );
    assert_eq!(
        locked.skep(&["status", "--wait", "10ms"]),
        "! Error: the daemon did not become ready within 10ms; this manager is \
         locked; use 'skep swarm unlock'\nexit 3\n"
    );
}

#[test]
fn a_manager_without_a_quorum_is_not_ready() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().refuse("ListClusters", Status::unavailable("The swarm does not have a leader."));
    assert_eq!(
        daemon.skep(&["status", "--wait", "10ms"]),
        "! Error: the daemon did not become ready within 10ms; the swarm has no leader or no quorum, see 'skep raft status'\n\
         exit 3\n"
    );
}

#[test]
fn what_to_do_about_an_error_is_not_the_error_again() {
    let mut wrong = Vec::new();
    for (state, error) in [
        (DaemonState::Error, "the raft log failed: /s/raft/log: No space left on device"),
        (DaemonState::Active, "cannot write a snapshot: Disk quota exceeded"),
        (DaemonState::Error, "/s/raft/log is damaged: it does not begin as a log"),
        (DaemonState::Error, "the lock is lost"),
    ] {
        let mut world = World::active();
        world.status.set_state(state);
        world.status.error = error.into();
        let shown = FakeDaemon::start(world).skep(&["status"]);
        let advice = shown.lines().find_map(|line| line.strip_prefix("What to do:"));
        if advice.is_none_or(|advice| advice.contains(error)) {
            wrong.push(shown);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// More than a client sends before its request, and less than it sends with it.
const REQUEST_BEGUN_BYTES: usize = 100;

#[test]
fn a_daemon_that_ends_during_a_call_leaves_it_open_whether_it_was_made() {
    let mut wrong = Vec::new();
    for arguments in [&["config", "create", "a", "-"][..], &["node", "ls"], &["swarm", "leave"]] {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("control.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let daemon = thread::spawn(move || {
            let (mut call, _) = listener.accept().unwrap();
            call.read_exact(&mut [0; REQUEST_BEGUN_BYTES]).unwrap();
        });
        let shown = transcript(&socket, arguments, "x");
        daemon.join().unwrap();
        if !shown.contains("connection to the daemon lost; the request may have completed") {
            wrong.push(shown);
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn usage_errors_have_their_own_exit_code() {
    let daemon = FakeDaemon::start(World::active());
    let table: &[&[&str]] = &[
        &["nod", "ls"],
        &["node", "ls", "--format", "{{.ID"],
        &["node", "ls", "--format", "{{.Nothing}}"],
        &["node", "ls", "--filter", "colour=red"],
        &["swarm", "update"],
        &["events", "--format", "id,type"],
    ];
    for arguments in table {
        let shown = daemon.skep(arguments);
        assert!(shown.ends_with("exit 2\n"), "{arguments:?}: {shown}");
    }
    assert_eq!(
        daemon.skep(&["node", "ls", "--format", "{{.Nothing}}"]),
        "! Error: --format: unknown field 'Nothing'; the fields are: ID, Self, Hostname, Status, \
         Availability, ManagerStatus, EngineVersion, TLSStatus, WaitsForAddress, Drain\nexit 2\n"
    );
}

#[test]
fn completions_need_no_daemon() {
    let dir = tempfile::tempdir().unwrap();
    for (shell, expected) in [
        ("bash", "complete -F _skep skep"),
        ("zsh", "#compdef skep"),
        ("fish", "complete --command skep"),
        ("elvish", "join-token"),
        ("powershell", "join-token"),
    ] {
        let script = transcript(&dir.path().join("none"), &["completion", shell], "");
        assert!(script.contains(expected), "{shell}: {script}");
    }
}

#[tokio::test]
async fn status_names_the_docker_socket_only_while_it_is_served() {
    let daemon = FakeDaemon::start(World::active());
    let socket = tokio::net::UnixSocket::new_stream().unwrap();
    socket.bind(daemon.socket().with_file_name("docker.sock")).unwrap();
    assert!(!daemon.skep(&["status"]).contains("Docker API:"));
    let _listener = socket.listen(1).unwrap();
    assert!(daemon.skep(&["status"]).contains("Docker API:"));
}
