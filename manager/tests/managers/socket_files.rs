//! The daemon's unix sockets: socket activation, readiness, and their group and mode.

use std::{
    fs::{self, Permissions},
    io::{ErrorKind, Read as _, Write as _},
    os::{
        fd::OwnedFd,
        unix::{
            fs::{MetadataExt as _, PermissionsExt as _, chown},
            net::{UnixDatagram, UnixListener, UnixStream},
        },
    },
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use skep_testkit::{
    command::run,
    requirements::{missing, skipped},
    skepd_process::SETTLE_LIMIT,
    wait::until_blocking,
};
use tempfile::TempDir;

use crate::managers::support::{skepd, start};

/// Passes standard input as an activated socket.
const ACTIVATE: &str = r#"export LISTEN_FDS=1 LISTEN_PID=$$; exec "$0" "$@" 3<&0 </dev/null"#;

/// Does for one daemon what systemd does.
struct ServiceManager {
    folder: TempDir,
    socket: UnixListener,
    notifications: UnixDatagram,
    daemon: Option<Child>,
}

impl ServiceManager {
    fn new() -> ServiceManager {
        let folder = tempfile::tempdir().unwrap();
        let socket = UnixListener::bind(folder.path().join("docker.sock")).unwrap();
        let notifications = UnixDatagram::bind(folder.path().join("notify")).unwrap();
        notifications.set_read_timeout(Some(SETTLE_LIMIT)).unwrap();
        ServiceManager { folder, socket, notifications, daemon: None }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn spawn(&mut self, arguments: &[&str]) {
        let daemon = Command::new("sh")
            .args(["-c", ACTIVATE])
            .arg(skepd())
            .args(["--listen", "127.0.0.1:0"])
            .args(arguments)
            .env("SKEP_STATE_DIR", self.path("state"))
            .env("SKEP_CONTROL", self.path("control.sock"))
            .env("NOTIFY_SOCKET", self.path("notify"))
            .stdin(OwnedFd::from(self.socket.try_clone().unwrap()))
            .stderr(Stdio::null())
            .spawn();
        self.daemon = Some(daemon.unwrap());
    }

    fn start(&mut self, arguments: &[&str]) {
        self.spawn(arguments);
        let mut message = [0; 64];
        self.notifications.recv(&mut message).unwrap();
        assert!(message.starts_with(b"READY=1"));
    }

    fn stop(&mut self) {
        let mut daemon = self.daemon.take().unwrap();
        run(Command::new("sh").args(["-c", &format!("kill {}", daemon.id())])).unwrap();
        daemon.wait().unwrap();
    }

    fn request_nodes(&self) -> UnixStream {
        let mut stream = UnixStream::connect(self.path("docker.sock")).unwrap();
        stream.set_read_timeout(Some(SETTLE_LIMIT)).unwrap();
        stream.write_all(b"GET /nodes HTTP/1.0\r\n\r\n").unwrap();
        stream
    }

    fn group_and_mode(&self) -> (u32, u32) {
        let file = fs::metadata(self.path("docker.sock")).unwrap();
        (file.gid(), file.mode() & 0o777)
    }
}

impl Drop for ServiceManager {
    fn drop(&mut self) {
        if let Some(daemon) = &mut self.daemon {
            // The daemon may have exited already.
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

fn expect_ok(mut stream: UnixStream) -> Result<(), String> {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    if answer.starts_with("HTTP/1.0 200") { Ok(()) } else { Err(answer) }
}

#[test]
fn a_request_during_a_restart_is_answered() {
    let mut systemd = ServiceManager::new();
    systemd.start(&["--init"]);
    until_blocking("a swarm", SETTLE_LIMIT, || expect_ok(systemd.request_nodes())).unwrap();
    systemd.stop();
    let waiting = systemd.request_nodes();
    systemd.start(&[]);
    expect_ok(waiting).unwrap();
}

#[test]
fn clients_do_not_wait_for_a_daemon_that_will_not_serve_them() {
    for argument in ["--docker-api=none", "--no-such-option", "--docker-api-group=no-such-group"] {
        let mut systemd = ServiceManager::new();
        let mut waiting = systemd.request_nodes();
        systemd.spawn(&[argument]);
        let read = waiting.read(&mut [0]).map_err(|error| error.kind());
        assert!(matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)), "{argument}: {read:?}");
    }
}

#[test]
fn the_socket_gets_the_access_of_a_late_engine_unless_a_group_is_set() {
    if skipped(missing("tests of socket groups", &[])) {
        return;
    }
    let mut systemd = ServiceManager::new();
    let engine = systemd.path("engine.sock");
    let option = format!("--engine={}", engine.display());
    systemd.start(&[&option]);
    UnixListener::bind(&engine).unwrap();
    chown(&engine, None, Some(4001)).unwrap();
    fs::set_permissions(&engine, Permissions::from_mode(0o770)).unwrap();
    let copied =
        until_blocking("the engine's group", SETTLE_LIMIT, || match systemd.group_and_mode() {
            (4001, 0o770) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    copied.unwrap();

    systemd.stop();
    systemd.start(&[&option, "--docker-api-group=4002"]);
    assert_eq!(systemd.group_and_mode(), (4002, 0o660));
    systemd.stop();
    systemd.start(&[]);
    assert_eq!(systemd.group_and_mode().1, 0o600);
}

#[tokio::test]
async fn empty_directories_are_replaced_by_the_sockets() {
    let mut daemon = start("manager").await;
    daemon.stop().await.unwrap();
    let docker = daemon.docker_socket();
    fs::create_dir(&docker).unwrap();
    fs::create_dir(daemon.control()).unwrap();
    daemon.restart().await.unwrap();
    UnixStream::connect(docker).unwrap();
}
