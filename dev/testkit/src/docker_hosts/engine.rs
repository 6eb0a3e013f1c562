//! A Docker Engine with default paths, on a host with its own mounts, network, host name and
//! processes.

use std::{
    ffi::OsStr,
    fmt::Display,
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use rustix::process::Signal;

use super::{Container, HostProcess, HostsError, containers, image};
use crate::{command::run, log_tail::log_tail, network::NetworkHost, wait::until_blocking};

/// Timeout for the start of an engine, which takes about 5 s on an idle machine.
const UP_LIMIT: Duration = Duration::from_secs(60);
/// The variable with further options for every `dockerd`.
const ENGINE_OPTIONS: &str = "SKEP_TEST_ENGINE_OPTIONS";

/// The first process of a host. `/run` and `/var/lib` are the host's own, and mounts are shared as
/// under systemd. DNS lookups fail at once, so that nothing waits for a registry. The shell then
/// reaps orphans.
const INIT: &str = r#"
hostname "$1"
mount --bind "$2/resolv.conf" /etc/resolv.conf
mount --no-mtab --bind "$2/run" /run
test -e /etc/resolv.conf || install -D "$2/resolv.conf" "$(readlink -m /etc/resolv.conf)"
mount --bind "$2/lib" /var/lib
mount --make-rshared /
touch /run/booted
while :; do sleep 3600; done
"#;

/// A Docker Engine.
pub struct DockerHost {
    host: NetworkHost,
    name: String,
    dir: PathBuf,
    cgroup: String,
    /// Additional arguments for the engine.
    arguments: Vec<String>,
    /// Whether the engine has a debug log and a larger heap.
    is_tuned: bool,
    processes: Mutex<Processes>,
}

#[derive(Default)]
struct Processes {
    engine: Option<HostProcess>,
    /// Holds the namespaces. All other processes of the host end with it.
    init: Option<HostProcess>,
    frozen: bool,
}

impl DockerHost {
    /// Starts an engine on `host` with additional arguments. Its files go into a folder of `dir`.
    pub(super) fn create(
        host: NetworkHost,
        dir: &Path,
        cgroup: &str,
        arguments: &[&str],
        is_tuned: bool,
    ) -> Result<DockerHost, HostsError> {
        let name = host.namespace.clone();
        let dir = dir.join(&name);
        let prepare = || -> io::Result<()> {
            fs::create_dir_all(dir.join("lib"))?;
            fs::create_dir_all(dir.join("run"))?;
            fs::write(dir.join("resolv.conf"), "nameserver 127.0.0.1\n")
        };
        prepare().map_err(|source| HostsError::Prepare { path: dir.clone(), source })?;
        let cgroup = cgroup.to_owned();
        let arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let processes = Mutex::default();
        let created = DockerHost { host, name, dir, cgroup, arguments, is_tuned, processes };
        created.start()?;
        Ok(created)
    }

    /// The host name, as `docker node ls` shows it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The host's address.
    pub fn addr(&self) -> Ipv4Addr {
        self.host.addr
    }

    /// The network namespace, for running other programs on this host.
    pub fn network(&self) -> &NetworkHost {
        &self.host
    }

    /// SwarmKit's control socket, which works while the engine is a manager: gRPC over TLS.
    pub fn control_socket(&self) -> PathBuf {
        self.run_dir().join("docker/swarm/control.sock")
    }

    /// The folder with the engine's swarm state: certificates and addresses of managers.
    pub fn swarm_dir(&self) -> PathBuf {
        self.lib_dir().join("docker/swarm")
    }

    /// The process ID of the engine; `None` while it is stopped.
    pub fn pid(&self) -> Option<u32> {
        self.processes().engine.as_ref().map(HostProcess::pid)
    }

    /// Runs a `docker` command, and returns its output.
    pub fn docker(&self, arguments: &[&str]) -> Result<String, HostsError> {
        Ok(run(self.docker_command().args(arguments))?)
    }

    /// The socket of the engine's API, which `docker` uses.
    pub fn socket(&self) -> PathBuf {
        self.run_dir().join("docker.sock")
    }

    /// A `docker` command for this engine.
    pub fn docker_command(&self) -> Command {
        let mut command = Command::new("docker");
        command.arg("--host").arg(format!("unix://{}", self.socket().display()));
        command
    }

    /// The containers with a label, `KEY` or `KEY=VALUE`; `all` includes those that do not run.
    pub fn containers(&self, label: &str, all: bool) -> io::Result<Vec<Container>> {
        containers::list(&self.socket(), label, all)
    }

    /// Imports a busybox image with this name, and returns its ID. Use the ID in services: for a
    /// name, the engine would contact a registry.
    pub fn import_busybox(&self, name: &str) -> Result<String, HostsError> {
        image::import_busybox(self.docker_command(), &self.dir.join("image"), name)
    }

    /// Lets `docker` on this host find the plugin buildx that was unpacked beside it.
    pub fn install_buildx(&self) -> Result<(), HostsError> {
        let script = r#"mkdir -p "$DOCKER_CONFIG/cli-plugins"
            plugin=$(dirname "$(command -v docker)")/../libexec/docker/cli-plugins/docker-buildx
            [ ! -e "$plugin" ] || ln -sf "$plugin" "$DOCKER_CONFIG/cli-plugins/"
            docker buildx version"#;
        Ok(run(self.command("sh").args(["-ec", script])).map(drop)?)
    }

    /// Starts the host and the engine if they are not running, without waiting for the engine.
    pub fn start(&self) -> Result<(), HostsError> {
        self.boot()?;
        let mut command = self.command("dockerd");
        command.args(["--cgroup-parent", &format!("/{}", self.cgroup)]);
        command.args(std::env::var(ENGINE_OPTIONS).unwrap_or_default().split_whitespace());
        command.args(&self.arguments);
        if self.is_tuned {
            // Fewer garbage collections save CPU time in the engine's many short helper processes.
            command.arg("--debug").env("GOGC", "800");
        }
        let mut processes = self.processes();
        if processes.engine.is_none() {
            processes.engine = Some(HostProcess::spawn(&mut command, &self.log_path())?);
        }
        Ok(())
    }

    /// Starts the host with an empty `/run` if it is not running, but not the engine.
    pub fn boot(&self) -> Result<(), HostsError> {
        let mut processes = self.processes();
        if processes.init.is_some() {
            return Ok(());
        }
        let path = self.run_dir();
        let emptied = fs::remove_dir_all(&path).and_then(|()| fs::create_dir(&path));
        emptied.map_err(|source| HostsError::Prepare { path, source })?;
        let mut command = self.host.command("unshare");
        command.args(["--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        command.args(["sh", "-e", "-c", INIT, "init", &self.name]).arg(&self.dir);
        let init = HostProcess::spawn(&mut command, &self.log_path())?;
        self.wait_for("the host to boot", UP_LIMIT, || self.run_dir().join("booted").metadata())?;
        processes.init = Some(init);
        Ok(())
    }

    /// A command that runs `program` in all namespaces of the host. Panics if the host is not
    /// running.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.init_pid()));
        command.args(["--mount", "--uts", "--pid", "--net", "--"]).arg(program);
        // Contexts of the Docker CLI belong to the host too.
        command.env("DOCKER_CONFIG", "/var/lib/docker-cli").env_remove("DOCKER_HOST");
        command
    }

    /// Where this process finds the host's `/run`.
    pub fn run_dir(&self) -> PathBuf {
        self.dir.join("run")
    }

    /// Where this process finds the host's `/var/lib`.
    pub fn lib_dir(&self) -> PathBuf {
        self.dir.join("lib")
    }

    /// Waits until the engine answers.
    pub fn wait_until_up(&self) -> Result<(), HostsError> {
        self.wait_for("the engine to answer", UP_LIMIT, || self.containers("none", false).map(drop))
    }

    /// The network namespace from which the engine sends requests for published ports to
    /// containers. It exists while the engine runs and is part of a swarm.
    pub fn ingress_namespace(&self) -> Option<PathBuf> {
        Some(format!("/proc/{}/root/run/docker/netns/ingress_sbox", self.pid()?).into())
    }

    /// Stops the engine with SIGTERM, and waits until it has exited. Other processes of the host
    /// continue.
    pub fn stop(&self) -> Result<(), HostsError> {
        self.thaw();
        self.processes().engine.take().map_or(Ok(()), HostProcess::stop)
    }

    /// Kills all processes of the host, like a power failure.
    pub fn kill(&self) -> Result<(), HostsError> {
        *self.processes() = Processes::default();
        Ok(())
    }

    /// Freezes the engine with SIGSTOP while its containers keep running: to others it looks like a
    /// network failure.
    pub fn freeze(&self) {
        self.set_frozen(true);
    }

    /// Resumes a frozen engine.
    pub fn thaw(&self) {
        self.set_frozen(false);
    }

    /// Whether the engine is running and not frozen.
    pub fn answers(&self) -> bool {
        let processes = self.processes();
        processes.engine.is_some() && !processes.frozen
    }

    /// Repeats `probe` until it succeeds. Its error describes the current state.
    pub fn wait_for<T, E: Display>(
        &self,
        what: &str,
        limit: Duration,
        probe: impl FnMut() -> Result<T, E>,
    ) -> Result<T, HostsError> {
        until_blocking(what, limit, probe).map_err(|source| self.not_ready(source))
    }

    /// The end of the engine's log.
    pub fn log(&self) -> String {
        log_tail(&self.log_path())
    }

    /// The log file, at debug level; it is never truncated.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// The ID of the host's first process. Panics if the host is not running.
    pub(super) fn init_pid(&self) -> u32 {
        self.processes().init.as_ref().expect("the host is running").pid()
    }

    fn set_frozen(&self, frozen: bool) {
        let processes = &mut *self.processes();
        if let Some(engine) = &mut processes.engine {
            engine.signal(if frozen { Signal::STOP } else { Signal::CONT });
            processes.frozen = frozen;
        }
    }

    fn processes(&self) -> MutexGuard<'_, Processes> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn not_ready(&self, source: crate::wait::NotInTime) -> HostsError {
        HostsError::NotReady { host: self.name.clone(), source, log: self.log() }
    }
}

impl Drop for DockerHost {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- end of the log of {}\n{}", self.name, self.log());
        }
    }
}
