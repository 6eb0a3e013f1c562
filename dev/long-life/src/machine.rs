//! A machine with an engine, a `skepd` and two disks, and the faults that it can have.

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use skep_testkit::{
    command::{NO_IMAGE_LOOKUPS, run},
    docker_hosts::{Disk, DockerHost, HostProcess, Suspended},
};

use crate::{plan::FaultKind, setup::Files, workload::IMAGE};

/// Restarts `skepd` as its systemd unit does.
const SUPERVISOR: &str = r#"umask 077
    until "$0"; do code=$?; echo "skepd exited with $code"; [ $code = 2 ] && break; sleep 2; done"#;
/// `skep doctor` warns of less than 2 GiB.
const STATE_GIB: u64 = 4;
/// The disk space for volumes, in GiB. Each move leaves a copy of the database behind.
const VOLUMES_GIB: u64 = 16;
/// A container with this label keeps a prune from removing the image, which no registry has.
const KEEP_LABEL: &str = "keep";
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Ends a command that ignores its own timeout. It is longer than a long fault and a `--wait`.
const COMMAND_TIMEOUT: &str = "10m";

pub struct Machine<'a> {
    pub host: &'a DockerHost,
    files: &'a Files,
    timer_divisor: u32,
    state: Disk<'a>,
    volumes: Disk<'a>,
    // Dropped before `skepd`.
    suspended: Option<Suspended>,
    skepd: Option<HostProcess>,
}

impl<'a> Machine<'a> {
    /// Gives a host its image and its disks, and turns it off.
    pub fn create(
        host: &'a DockerHost,
        files: &'a Files,
        timer_divisor: u32,
    ) -> anyhow::Result<Machine<'a>> {
        host.import_busybox(IMAGE)?;
        host.docker(&["create", "--label", KEEP_LABEL, IMAGE, "true"])?;
        host.install_buildx()?;
        host.stop()?;
        host.kill()?;
        let state = Disk::create(host, "/var/lib/skep", STATE_GIB)?;
        let volumes = Disk::create(host, "/var/lib/docker/volumes", VOLUMES_GIB)?;
        let machine =
            Machine { host, files, timer_divisor, state, volumes, suspended: None, skepd: None };
        // The host's own folder is deleted at the end.
        fs::remove_file(host.log_path())?;
        symlink(machine.log_path("dockerd"), host.log_path())?;
        Ok(machine)
    }

    pub fn name(&self) -> &'a str {
        self.host.name()
    }

    /// Boots the machine, without waiting for its engine.
    pub fn power_on(&mut self) -> anyhow::Result<()> {
        self.host.boot()?;
        self.state.mount()?;
        self.volumes.mount()?;
        self.host.network().plug_in()?;
        let mut command = self.shell();
        command.args(["-c", SUPERVISOR]).arg(self.files.path("skepd"));
        command.env("SKEP_ENGINE", "unix:///var/run/docker.sock");
        command.env("SKEP_TEST_TIMER_DIVISOR", self.timer_divisor.to_string());
        command.env("SSL_CERT_FILE", self.files.path("ca.pem"));
        self.skepd = Some(HostProcess::spawn(&mut command, &self.log_path("skepd"))?);
        // Under systemd, this socket exists before the engine starts.
        let socket = self.host.run_dir().join("skep/docker.sock");
        self.host.wait_for("the socket of skepd", START_TIMEOUT, || socket.metadata())?;
        Ok(self.host.start()?)
    }

    pub fn begin(&mut self, fault: FaultKind) -> anyhow::Result<()> {
        match fault {
            FaultKind::PowerCut => {
                // Otherwise the kernel would close the connections of the killed processes.
                self.host.network().unplug()?;
                self.host.cut_power(&[&self.state, &self.volumes])?;
                self.skepd = None;
            }
            FaultKind::CutOff => self.host.network().unplug()?,
            FaultKind::Freeze => {
                self.host.network().unplug()?;
                self.suspended = Some(self.host.suspend());
            }
            FaultKind::FrozenEngine => self.host.freeze(),
            FaultKind::FullDisk => self.state.fill()?,
            FaultKind::EngineRestart => self.host.stop()?,
            FaultKind::ForwardingOff => self.set_forwarding(false)?,
        }
        Ok(())
    }

    /// Takes the space that was freed on a full disk, and makes the writes of some hours. The raft
    /// log has room in reserve, and would otherwise outlast a short fault.
    pub fn keep_disk_full(&self) -> anyhow::Result<()> {
        self.state.fill()?;
        // The manager may refuse both.
        let _ = self.skep("--timeout 5s config rm ballast");
        let _ = self.skep("--timeout 5s config create ballast ballast");
        Ok(())
    }

    pub fn end(&mut self, fault: FaultKind) -> anyhow::Result<()> {
        match fault {
            FaultKind::PowerCut => self.power_on()?,
            FaultKind::CutOff | FaultKind::Freeze => {
                self.host.network().plug_in()?;
                self.suspended = None;
            }
            FaultKind::FrozenEngine => self.host.thaw(),
            FaultKind::FullDisk => self.state.make_room()?,
            FaultKind::EngineRestart => self.host.start()?,
            FaultKind::ForwardingOff => self.set_forwarding(true)?,
        }
        Ok(())
    }

    /// The sysctl belongs to the machine's network namespace.
    fn set_forwarding(&self, is_on: bool) -> anyhow::Result<()> {
        let script = format!("echo {} > /proc/sys/net/ipv4/ip_forward", u8::from(is_on));
        Ok(run(self.shell().args(["-c", &script])).map(drop)?)
    }

    /// Starts to remove stopped containers, unused images and networks, and the build cache.
    pub fn spawn_prune(&self) -> anyhow::Result<Child> {
        let mut command = self.host.docker_command();
        command.args(["system", "prune", "--all", "--force", "--filter"]);
        command.arg(format!("label!={KEEP_LABEL}"));
        Ok(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    }

    /// Runs `skep` in the folder of [`Files`]. The arguments are split as by a shell.
    pub fn skep(&self, arguments: &str) -> anyhow::Result<String> {
        Ok(run(&mut self.command(arguments))?.trim().to_owned())
    }

    /// Like [`skep`](Self::skep), without waiting.
    pub fn spawn_skep(&self, arguments: &str) -> anyhow::Result<Child> {
        Ok(self.command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    }

    /// The proxy's routes, and the address, interfaces and neighbours of each container.
    pub fn describe_containers(&self) -> Vec<u8> {
        let script = r#"grep -o 'http://[0-9.:]*' /var/lib/skep/proxy/skep.yaml
            for id in $(docker ps --quiet); do
                docker inspect --format '{{.Name}} {{.State.StartedAt}}' $id
                docker exec $id sh -c 'ip -o addr; ip -o link; ip neigh'
                docker logs --tail 20 $id
            done 2>&1"#;
        let mut command = self.host.command("timeout");
        command.args(["60", "sh", "-c", script]).stdin(Stdio::null());
        command.output().map(|output| output.stdout).unwrap_or_default()
    }

    /// Returns whether the machine's manager works and has a leader, judging by whether `skep node
    /// ls` succeeds within 10 s.
    pub fn manager_answers(&self) -> bool {
        self.skep("--timeout 10s node ls --quiet").is_ok()
    }

    fn command(&self, arguments: &str) -> Command {
        let script = format!(r#"cd "$0" && exec timeout {COMMAND_TIMEOUT} ./skep {arguments}"#);
        let mut command = self.shell();
        command.args(["-c", &script]).arg(self.files.path(""));
        command.envs(NO_IMAGE_LOOKUPS).stdin(Stdio::null());
        command
    }

    /// The developer's variables could select another swarm, or an HTTP proxy.
    fn shell(&self) -> Command {
        let mut command = self.host.command("sh");
        command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default());
        command.env("HOME", "/var/lib").env("DOCKER_CONFIG", "/var/lib/docker-cli");
        command
    }

    fn log_path(&self, program: &str) -> PathBuf {
        self.files.logs.join(format!("{}-{program}.log", self.name()))
    }
}
