//! A host with a real engine, on which shell commands run.

use std::{path::Path, time::Instant};

use skep_testkit::{
    command::run,
    docker_hosts::{DockerHost, HostProcess},
    skepd_process::SETTLE_LIMIT,
    wait::until_blocking,
};

/// The busybox image of a machine. A pull fails at once, so engines use their local copy.
pub const IMAGE: &str = "127.0.0.1:1/busybox:latest";

/// The label of the containers of tasks.
pub const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

/// A host, and the folder of the programs.
#[derive(Clone, Copy)]
pub struct Machine<'m>(pub &'m DockerHost, pub &'m Path);

impl Machine<'_> {
    /// Starts `skepd` with the engine, and does not wait for it.
    pub fn start_skepd(&self, program: &Path) -> anyhow::Result<HostProcess> {
        let log = self.0.log_path().with_file_name("skepd.log");
        Ok(HostProcess::spawn(
            self.0.command(program).arg("--engine=unix:///var/run/docker.sock"),
            &log,
        )?)
    }

    /// Starts `skepd` here and on the other machines, which join with their roles.
    pub fn form_swarm(
        &self,
        skepd: &Path,
        others: &[(Self, &str)],
    ) -> anyhow::Result<Vec<HostProcess>> {
        let mut daemons = Vec::new();
        for machine in [self].into_iter().chain(others.iter().map(|(machine, _)| machine)) {
            daemons.push(machine.start_skepd(skepd)?);
            until_blocking("skepd to answer", SETTLE_LIMIT, || machine.sh("skep status"))?;
        }
        let addr = self.0.addr();
        self.sh(&format!("skep swarm init --advertise-addr {addr}"))?;
        for (machine, role) in others {
            let token = self.sh(&format!("skep swarm join-token -q {role}"))?;
            machine.sh(&format!("skep swarm join --token {token} {addr}"))?;
        }
        Ok(daemons)
    }

    /// Changes with an election, and when a node misses its heartbeats or gets a new session.
    pub fn swarm_state(&self) -> anyhow::Result<String> {
        self.sh("skep raft status --format '{{.Term}}'; skep node inspect --format '{{.Version.Index}}' $(skep node ls -q)")
    }

    /// Runs a shell command line on the machine and returns its output.
    pub fn sh(&self, line: &str) -> anyhow::Result<String> {
        let line = format!("PATH=\"${{0:+$0:}}$PATH\"; cd /var/lib; {line}");
        Ok(run(self.0.command("bash").args(["-o", "pipefail", "-c", &line]).arg(self.1))?
            .trim()
            .to_owned())
    }

    /// The seconds that a line takes, and what it prints.
    pub fn timed(&self, line: &str) -> anyhow::Result<(f64, String)> {
        let started = Instant::now();
        self.sh(line).map(|printed| (started.elapsed().as_secs_f64(), printed))
    }

    /// A line of the status of its skepd, such as `VmRSS`.
    pub fn memory(&self, field: &str) -> anyhow::Result<String> {
        self.sh(&format!(
            "awk '/{field}/ {{ printf \"%.1f MiB\", $2 / 1024 }}' /proc/$(pgrep -x skepd)/status"
        ))
    }
}

/// The folder of Skep's programs for a [`Machine`]. A peer's is empty, and leaves `PATH` alone.
pub fn programs_of(skepd: Option<&Path>) -> &Path {
    skepd.and_then(Path::parent).unwrap_or(Path::new(""))
}
