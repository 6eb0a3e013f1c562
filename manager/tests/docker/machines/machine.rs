//! A host with a Docker Engine and a `skepd`. Calls block, so tests need a multi-threaded runtime.

use std::{
    fmt::Display,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use skep_testkit::{
    command::{CommandError, run},
    docker_hosts::{DockerHost, HostProcess, skipped_before},
    log_tail::log_tail,
    released::Release,
    wait::until_blocking,
};
use tokio::task::block_in_place;

use crate::docker::{
    services::command::program,
    support::{ENGINE_LIMIT, Engines, engines, engines_with},
};

/// The engine's socket on a machine.
pub const ENGINE_SOCKET: &str = "/var/run/docker.sock";
/// Skep's socket for Docker's API on a machine.
pub const SKEP_SOCKET: &str = "/run/skep/docker.sock";
/// The busybox image of every machine. A pull fails at once, so engines use their local copy.
pub const IMAGE: &str = "127.0.0.1:1/busybox:latest";

/// Most polls start a process, which takes CPU time from the daemons.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct Machine {
    skepd: Mutex<Option<HostProcess>>,
    /// The `skep` of the release whose `skepd` was started last; `None` for this version.
    released_skep: Mutex<Option<PathBuf>>,
    number: usize,
    engines: Arc<Engines>,
}

impl Machine {
    /// Starts machines on one network, outside a swarm and without `skepd`. `None` if the test is
    /// skipped.
    pub async fn start(count: u8) -> Option<Vec<Machine>> {
        engines(count).await.map(Machine::on)
    }

    /// Like [`start`](Self::start), with further arguments for the engine of each machine.
    pub async fn start_with(arguments: &[&[&str]]) -> Option<Vec<Machine>> {
        engines_with(arguments).await.map(Machine::on)
    }

    /// Like [`start`](Self::start). The first engine has the containerd image store, the second
    /// the classic one, and so on.
    pub async fn start_with_both_stores(count: usize) -> Option<Vec<Machine>> {
        if skipped_before(28, 0) {
            return None;
        }
        let stores: [&[&str]; 2] = [
            &["--feature=containerd-snapshotter=true"],
            &["--feature=containerd-snapshotter=false"],
        ];
        let arguments = Vec::from_iter(stores.into_iter().cycle().take(count));
        let machines = Machine::on(engines_with(&arguments).await?);
        let driver =
            |at: usize| machines[at].engine_docker(&["info", "-f", "{{.Driver}}"]).unwrap();
        assert_ne!(driver(0), driver(1));
        Some(machines)
    }

    fn on(engines: Engines) -> Vec<Machine> {
        let engines = Arc::new(engines);
        let machines = engines.hosts().iter().enumerate().map(|(number, host)| {
            block_in_place(|| host.import_busybox(IMAGE)).unwrap();
            Machine {
                skepd: Mutex::default(),
                released_skep: Mutex::default(),
                number,
                engines: Arc::clone(&engines),
            }
        });
        machines.collect()
    }

    /// Like [`start`](Self::start), and all engines are managers of a stock swarm.
    pub async fn start_stock_swarm(count: u8) -> Option<Vec<Machine>> {
        let machines = Machine::start(count).await?;
        block_in_place(|| machines[0].engines.form_swarm()).unwrap();
        Some(machines)
    }

    /// The host: its name and address, its engine, and commands in its namespaces.
    pub fn host(&self) -> &DockerHost {
        &self.engines.hosts()[self.number]
    }

    /// Starts `skepd` with the engine and these arguments, and waits until it answers.
    pub fn start_skepd(&self, arguments: &[&str]) {
        *self.released_skep.lock() = None;
        self.start_skepd_from(Path::new(env!("CARGO_BIN_EXE_skepd")), arguments);
    }

    /// Starts the `skepd` of a release. Commands use its `skep` until the next start.
    pub fn start_release(&self, release: &Release) {
        *self.released_skep.lock() = Some(release.skep_program());
        self.start_skepd_from(&release.skepd(), &[]);
    }

    /// The `skep` that belongs to the machine's `skepd`.
    pub fn skep_program(&self) -> PathBuf {
        self.released_skep.lock().clone().unwrap_or_else(program)
    }

    /// Starts `skepd` with a `systemctl` that calls it the main process of its unit, and refuses
    /// all else. Returns the file in which that notes its calls.
    pub fn start_skepd_as_unit(&self) -> PathBuf {
        let folder = self.host().log_path().with_file_name("systemd");
        let (program, calls) = (folder.join("systemctl"), folder.join("calls"));
        fs::create_dir_all(&folder).unwrap();
        fs::create_dir_all(self.host().run_dir().join("systemd/system")).unwrap();
        let script = format!(
            "#!/bin/sh\necho \"$*\" >> {}\n[ \"$3 $4\" = '--property=MainPID skepd.service' ] && echo $PPID\n",
            calls.display()
        );
        fs::write(&program, script).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();

        let mut command = self.host().command("env");
        command.arg(format!("PATH={}:{}", folder.display(), std::env::var("PATH").unwrap()));
        command.arg(env!("CARGO_BIN_EXE_skepd"));
        self.spawn_skepd(command, &[]);
        calls
    }

    fn start_skepd_from(&self, program: &Path, arguments: &[&str]) {
        self.spawn_skepd(self.host().command(program), arguments);
    }

    fn spawn_skepd(&self, mut command: Command, arguments: &[&str]) {
        command.arg(format!("--engine=unix://{ENGINE_SOCKET}")).args(arguments);
        let process = HostProcess::spawn(&mut command, &self.skepd_log()).unwrap();
        *self.skepd.lock() = Some(process);
        eventually("skepd to answer", || self.skep(&["status"]));
    }

    /// Stops `skepd` with SIGTERM.
    pub fn stop_skepd(&self) {
        let process = self.skepd.lock().take().expect("skepd is running");
        block_in_place(|| process.stop()).unwrap();
    }

    /// Kills `skepd` with SIGKILL.
    pub fn kill_skepd(&self) {
        block_in_place(|| drop(self.skepd.lock().take().expect("skepd is running")));
    }

    /// Joins the engine alone as a worker.
    pub fn join_engine(&self, manager: &Machine, token: &str) {
        self.engine_docker(&[
            "swarm",
            "join",
            "--token",
            token,
            &manager.host().addr().to_string(),
        ])
        .unwrap();
    }

    /// Restarts the engine, and waits until it answers.
    pub fn restart_engine(&self) {
        block_in_place(|| {
            self.host().stop().unwrap();
            self.host().start().unwrap();
            self.host().wait_until_up().unwrap();
        });
    }

    /// Runs `docker` at Skep's socket.
    pub fn docker(&self, arguments: &[&str]) -> Result<String, CommandError> {
        output(self.host().command("docker").arg(format!("-Hunix://{SKEP_SOCKET}")).args(arguments))
    }

    /// Runs `docker` at the engine's socket.
    pub fn engine_docker(&self, arguments: &[&str]) -> Result<String, CommandError> {
        output(self.host().command("docker").args(arguments))
    }

    /// Runs `skep`.
    pub fn skep(&self, arguments: &[&str]) -> Result<String, CommandError> {
        output(self.host().command(self.skep_program()).args(arguments))
    }

    /// Initializes a swarm with `skepd`, and waits until the engine is in it.
    pub fn init(&self) {
        let addr = self.host().addr().to_string();
        self.docker(&["swarm", "init", "--advertise-addr", &addr]).unwrap();
        self.wait_until_engine_joined();
    }

    /// Joins `skepd` as a `manager` or `worker` to the one on `manager`, and waits until the engine
    /// is in the swarm.
    pub fn join(&self, manager: &Machine, role: &str) {
        let printed = manager.docker(&["swarm", "join-token", role]).unwrap();
        let command = printed.split_whitespace().skip_while(|word| *word != "docker").skip(1);
        self.docker(&command.collect::<Vec<_>>()).unwrap();
        self.wait_until_engine_joined();
    }

    pub fn wait_until_engine_joined(&self) {
        let state = ["info", "--format", "{{.Swarm.LocalNodeState}}"];
        wait_for_output("active", || self.engine_docker(&state));
    }

    pub fn skepd_log(&self) -> PathBuf {
        self.host().log_path().with_file_name("skepd.log")
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (name, log) = (self.host().name(), log_tail(&self.skepd_log()));
            eprintln!("--- end of the log of skepd on {name}\n{log}");
            if self.skepd.lock().is_some() && self.host().answers() {
                // `program` may panic, and a second panic would abort all tests.
                let skep = Path::new(env!("CARGO_BIN_EXE_skepd")).with_file_name("skep");
                let mut doctor = self.host().command(skep);
                let found = doctor.arg("doctor").output().map(|output| output.stdout);
                let found = String::from_utf8_lossy(found.as_deref().unwrap_or_default());
                eprintln!("--- skep doctor on {name}\n{found}");
            }
        }
    }
}

/// Repeats `probe` until it succeeds.
#[track_caller]
pub fn eventually<T, E: Display>(what: &str, mut probe: impl FnMut() -> Result<T, E>) -> T {
    let probe = || probe().inspect_err(|_| std::thread::sleep(POLL_INTERVAL));
    block_in_place(|| until_blocking(what, ENGINE_LIMIT, probe)).unwrap()
}

/// Repeats a command until it prints `expected`.
#[track_caller]
pub fn wait_for_output(expected: &str, command: impl Fn() -> Result<String, CommandError>) {
    eventually(&format!("the output {expected:?}"), || match command() {
        Ok(output) if output == expected => Ok(()),
        Ok(output) => Err(output),
        Err(error) => Err(error.to_string()),
    });
}

fn output(command: &mut Command) -> Result<String, CommandError> {
    block_in_place(|| run(command)).map(|output| output.trim().to_owned())
}
