//! A manager that can be restarted, simulated workers with volumes, and scripts that use them.

use std::{
    fs::Permissions,
    future::pending,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

use prost::Message as _;
use skep_agent::{
    fleet::{Fleet, FleetOptions, Worker},
    link::REPORT_INTERVAL,
};
use skep_client::containers::FrameSender;
use skep_proto::skep::{
    ContainerFailure, NodeCommand, NodeReport, VolumeFacts, container_frame::Kind,
    node_links_client::NodeLinksClient, volume_command::Action,
};
use skep_testkit::{
    command::NO_IMAGE_LOOKUPS,
    skepd_process::{Skepd, SkepdOptions},
    wait,
};
use tempfile::{NamedTempFile, TempDir};
use tokio::{net::UnixListener, sync::watch, task::JoinSet, time::timeout};
use tonic::transport::Channel;

use crate::daemon::skepd::programs;

/// The content that the workers send for any volume.
pub const ARCHIVE: &str = "archive";
/// Only detects a hang.
const HANG_TIMEOUT: Duration = Duration::from_secs(150);
const COMPOSE_FILE: &str = "
services:
  web:
    image: app:${V:-1}
    deploy:
      replicas: 2
      update_config: {monitor: 100ms}
      rollback_config: {monitor: 100ms}
";
/// Stands before the real restic on the manager's path. While the file `hold` is beside it, the
/// calls of a run hang. They then fail, because their daemon was killed.
const RESTIC: &str = r#"#!/bin/sh
PATH='REAL_PATH'
hold="$(dirname "$0")/hold"
case " $* " in *swarm.backup*|*" check "*|*" prune "*|*" forget "*)
    if [ -e "$hold" ]; then
        while [ -e "$hold" ]; do sleep 0.1; done
        exit 1
    fi
esac
exec restic "$@"
"#;

pub struct Swarm {
    /// The daemon that scripts talk to.
    pub daemon: Skepd,
    fleet: Fleet,
    folder: TempDir,
    _links: JoinSet<()>,
}

impl Swarm {
    /// One manager without tasks, and the workers `worker-1` and `worker-2`.
    pub async fn start() -> Swarm {
        let folder = tempfile::tempdir().unwrap();
        let mut options = daemon_options("manager-1");
        options.environment.push(("PATH".into(), path_with_restic(folder.path()).into()));
        let manager = Skepd::start(options).await.unwrap();
        let token = manager.init().await.unwrap().worker_join_token.parse().unwrap();
        let with_canary = format!("{COMPOSE_FILE}      labels: {{skep.canary: '1'}}\n");
        std::fs::write(folder.path().join("compose.yaml"), COMPOSE_FILE).unwrap();
        std::fs::write(folder.path().join("canary.yaml"), with_canary).unwrap();
        // Disconnected workers must not be marked down, however slow the test is.
        let prepare = "skep status --wait 2m
                       skep swarm update --dispatcher-heartbeat 10m
                       skep node update --availability drain self";
        Script::spawn(&manager, &folder, prepare).ended_with(0).await;

        let options = FleetOptions::new(vec![manager.addr().to_string()], token);
        let fleet = Fleet::join(options, 2).await.unwrap();
        fleet.wait_until_registered(HANG_TIMEOUT).await.unwrap();
        let links = fleet.workers().iter().map(serve_volumes).collect();
        Swarm { daemon: manager, fleet, folder, _links: links }
    }

    /// The workers stop reporting on tasks. They still answer commands for volumes.
    pub fn disconnect_workers(&self) {
        self.fleet.workers().iter().for_each(Worker::disconnect);
    }

    /// Backups, checks and cleanups stop making progress.
    pub fn hold_restic(&self) {
        std::fs::write(self.folder.path().join("hold"), "").unwrap();
    }

    pub fn release_restic(&self) {
        std::fs::remove_file(self.folder.path().join("hold")).unwrap();
    }

    pub async fn reconnect_workers(&self) {
        self.daemon.wait_until_active().await.unwrap();
        self.fleet.workers().iter().for_each(Worker::start);
    }

    /// Joins the daemon `second` as a worker, and lets scripts talk to it. Returns the manager.
    pub async fn switch_to_worker(&mut self) -> Skepd {
        let token = self.daemon.keys().await.unwrap().worker_join_token;
        let second = Skepd::start(daemon_options("second")).await.unwrap();
        second.join(&self.daemon, &token).await.unwrap();
        self.daemon.wait_until_ready(4, 1).await.unwrap();
        std::mem::replace(&mut self.daemon, second)
    }

    /// Returns the output of a script that must succeed.
    pub async fn run(&self, script: &str) -> String {
        self.spawn(script).ended_with(0).await
    }

    pub fn spawn(&self, script: &str) -> Script {
        Script::spawn(&self.daemon, &self.folder, script)
    }

    /// Takes the place of the killed daemon until the script has connected once.
    pub async fn spawn_until_it_dials(&self, script: &str) -> Script {
        std::fs::remove_file(self.daemon.control()).unwrap();
        let listener = UnixListener::bind(self.daemon.control()).unwrap();
        let script = self.spawn(script);
        timeout(HANG_TIMEOUT, listener.accept()).await.unwrap().unwrap();
        script
    }
}

fn daemon_options(hostname: &str) -> SkepdOptions {
    SkepdOptions::new(programs().join("skepd"), hostname)
}

/// Writes [`RESTIC`] into the folder, and returns a value for `PATH` that begins there.
fn path_with_restic(folder: &Path) -> String {
    let (script, path) = (folder.join("restic"), std::env::var("PATH").unwrap());
    std::fs::write(&script, RESTIC.replace("REAL_PATH", &path)).unwrap();
    std::fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    format!("{}:{path}", folder.display())
}

/// Makes a worker look like one with an engine, on which every command for a volume succeeds.
fn serve_volumes(worker: &Worker) -> impl Future<Output = ()> + use<> {
    let report = NodeReport { volumes: Some(Default::default()), ..NodeReport::default() };
    let (sender, reports) = watch::channel(report);
    let link =
        worker.link(reports, Arc::new(|call, _, channel| Box::pin(answer(call, channel))), 0);
    let reporting = async move {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            sender.send_modify(|_| {});
        }
    };
    async move {
        tokio::select! {
            () = link => {}
            () = reporting => {}
        }
    }
}

async fn answer(call: NodeCommand, channel: Channel) {
    let (output, frames) = FrameSender::new(Kind::AnswerTo(call.call_id));
    let _input = NodeLinksClient::new(channel).answer(frames).await;
    let data = match call.volume.map(|command| command.action()) {
        // These workers keep no marks and cannot attach to a task, like those of version 0.4.
        Some(Action::Identify) | None => {
            let code = tonic::Code::Unimplemented.into();
            output.send(Kind::Failure(ContainerFailure { code, message: String::new() })).await;
            return pending().await;
        }
        Some(Action::Inspect) => {
            let kept = vec![Default::default()];
            VolumeFacts { exists: true, keeps_data: true, kept, ..Default::default() }
                .encode_to_vec()
        }
        Some(Action::Pack) => ARCHIVE.into(),
        _ => Vec::new(),
    };
    output.send_data(data.into()).await;
    output.send(Kind::End(true)).await;
    // The manager ends the call when it has read the answer.
    pending().await
}

/// A running shell script with `skep` on its path.
pub struct Script {
    text: String,
    shell: Child,
    /// Both standard output and standard error.
    output: NamedTempFile,
}

impl Script {
    fn spawn(daemon: &Skepd, folder: &TempDir, text: &str) -> Script {
        let output = NamedTempFile::new().unwrap();
        let shell = Command::new("sh")
            .args(["-ec", text])
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", programs().display()))
            .env("SKEP_SOCKET", daemon.control())
            .env("HOME", folder.path())
            .envs(NO_IMAGE_LOOKUPS)
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(output.as_file().try_clone().unwrap())
            .stderr(output.as_file().try_clone().unwrap())
            .spawn()
            .unwrap();
        Script { text: text.to_owned(), shell, output }
    }

    /// Fails if the script ends first.
    pub async fn until_printed(&mut self, text: &str) {
        let what = format!("'{}' to print '{text}'", self.text);
        let probe = async || {
            let (exit, printed) = (self.shell.try_wait().unwrap(), self.printed());
            assert_eq!(exit, None, "$ {}\n{printed}", self.text);
            if printed.contains(text) { Ok(()) } else { Err(printed) }
        };
        wait::until(&what, HANG_TIMEOUT, probe).await.unwrap();
    }

    pub fn pid(&self) -> u32 {
        self.shell.id()
    }

    /// Waits for this exit code, and returns the output.
    pub async fn ended_with(mut self, code: i32) -> String {
        let what = format!("'{}' to end", self.text);
        let probe = async || self.shell.try_wait().unwrap().ok_or_else(|| self.printed());
        let exit = wait::until(&what, HANG_TIMEOUT, probe).await.unwrap();
        assert_eq!(exit.code(), Some(code), "$ {}\n{}", self.text, self.printed());
        self.printed()
    }

    fn printed(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.output.path()).unwrap()).into_owned()
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        // The shell has usually exited already.
        let _ = self.shell.kill();
        let _ = self.shell.wait();
    }
}
