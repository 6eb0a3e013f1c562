//! The machine of this daemon: whether it needs a reboot, and the reboot itself. `shutdown` is the
//! program that systemd runs before it stops Docker.

pub mod large_logs;
pub mod load;
mod packages;
pub mod shutdown;

use std::{fs, path::Path, process};

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;
use skep_host::spawn_blocking;
use skep_proto::skep::{MachineCommand, MachineReport};
use tokio::sync::OnceCell;
use tonic::Status;
use tracing::info;

use crate::{local_engine::unit, published_ports::Dockerd};

const DAEMON_UNIT: &str = "skepd.service";

/// One for each daemon.
pub struct Machine {
    boot_id: u64,
    run: Mutex<Run>,
    has_systemd: OnceCell<bool>,
}

struct Run {
    id: u64,
    /// The engine's process, after the announcement of its stop.
    stopping_engine: Option<Dockerd>,
}

impl Run {
    fn new() -> Run {
        Run { id: rand::random(), stopping_engine: None }
    }
}

impl Machine {
    pub fn new() -> Machine {
        let boot = digest(&SHA256, skep_host::current_boot().as_bytes());
        Machine {
            boot_id: boot.as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes),
            run: Mutex::new(Run::new()),
            has_systemd: OnceCell::new(),
        }
    }

    /// Notes that the engine is about to stop, and returns the run ID.
    pub async fn begin_stop(&self) -> u64 {
        let dockerd = spawn_blocking(Dockerd::find).await.ok().flatten();
        let mut run = self.run.lock();
        // The engine may stop again before a report has shown that it was back.
        if run.stopping_engine.is_some_and(|earlier| !earlier.is_here()) {
            *run = Run::new();
        }
        run.stopping_engine = dockerd;
        run.id
    }

    /// Runs a request to the engine. If a new process answers it after a stop, a new run begins.
    pub async fn observe_engine<T, E>(
        &self,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let ended = self.run.lock().stopping_engine.filter(|dockerd| !dockerd.is_here());
        let answer = request.await?;
        let mut run = self.run.lock();
        if ended.is_some() && run.stopping_engine == ended {
            *run = Run::new();
        }
        Ok(answer)
    }

    /// Builds the machine's report, without the logs and the load.
    pub async fn report(&self) -> MachineReport {
        let has_systemd = self.has_systemd().await;
        let needs_reboot = spawn_blocking(|| packages::needs_reboot(Path::new("/"))).await;
        let busy_program = busy_program().await.unwrap_or_default();
        MachineReport {
            boot_id: self.boot_id,
            run_id: self.run.lock().id,
            has_systemd,
            needs_reboot: needs_reboot.unwrap_or_default(),
            busy_program,
            is_daemon_outdated: is_program_replaced(),
            ..MachineReport::default()
        }
    }

    /// Asks systemd to reboot the machine or to restart this daemon.
    pub async fn restart(&self, command: MachineCommand) -> Result<(), Status> {
        if command.run_id != self.run.lock().id {
            return Err(Status::aborted("it has restarted already"));
        }
        if !self.has_systemd().await {
            return Err(Status::failed_precondition(format!(
                "skepd does not run as {DAEMON_UNIT}"
            )));
        }
        if unit::is_shutting_down().await {
            return Ok(());
        }
        // A program may have started since the last report. The next report makes the leader wait.
        if let Some(program) = busy_program().await {
            return Err(Status::unavailable(format!("{program} is running")));
        }
        let arguments: &[&str] =
            if command.daemon_only { &["--no-block", "restart", DAEMON_UNIT] } else { &["reboot"] };
        info!(?arguments, "running systemctl for the leader");
        let output = unit::systemctl(arguments).await;
        let output = output.map_err(|error| Status::unavailable(format!("systemctl: {error}")))?;
        // systemd kills the program when it stops this daemon.
        match output.status.code() {
            Some(1..) => {
                Err(Status::failed_precondition(String::from_utf8_lossy(&output.stderr).trim()))
            }
            _ => Ok(()),
        }
    }

    /// Whether this process is that of the unit. One in a test or a container must reboot nothing.
    async fn has_systemd(&self) -> bool {
        let ask = || async {
            if !unit::has_systemd() {
                return Ok(false);
            }
            let arguments = ["show", "--value", "--property=MainPID", DAEMON_UNIT];
            let output = unit::systemctl(&arguments).await.ok();
            let pid = output.filter(|output| output.status.success()).ok_or(())?.stdout;
            Ok::<_, ()>(pid.trim_ascii() == process::id().to_string().as_bytes())
        };
        self.has_systemd.get_or_try_init(ask).await == Ok(&true)
    }
}

async fn busy_program() -> Option<String> {
    spawn_blocking(|| packages::busy_program(Path::new("/"))).await.ok()?
}

/// Returns whether this process's executable was deleted and a new file now has its path, as after
/// an upgrade.
fn is_program_replaced() -> bool {
    let link = fs::read_link("/proc/self/exe").unwrap_or_default();
    let path = link.to_str().and_then(|path| path.strip_suffix(" (deleted)"));
    path.is_some_and(|path| Path::new(path).exists())
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::local_engine::systemd::{Systemd, count_calls};

    #[tokio::test]
    async fn only_the_daemon_of_the_unit_restarts_anything_and_only_once() {
        let machine = Machine::new();
        let report = machine.report().await;
        assert!(!report.has_systemd);
        let refusal = async |run_id| {
            machine.restart(MachineCommand { run_id, daemon_only: true }).await.unwrap_err().code()
        };
        assert_eq!(refusal(report.run_id).await, Code::FailedPrecondition);
        assert_eq!(refusal(!report.run_id).await, Code::Aborted);
    }

    #[tokio::test]
    async fn the_machine_is_rebooted_only_by_the_daemon_of_the_unit_and_not_during_a_shutdown() {
        let own = Systemd { daemon_pid: process::id(), ..Default::default() };
        for (systemd, expected) in [
            (Systemd { daemon_pid: 0, ..own.clone() }, Err(Code::FailedPrecondition)),
            (Systemd { is_shutting_down: true, ..own }, Ok(())),
        ] {
            systemd.install();
            let machine = Machine::new();
            let command = MachineCommand { run_id: machine.run.lock().id, daemon_only: false };
            assert_eq!(machine.restart(command).await.map_err(|status| status.code()), expected);
            assert_eq!(count_calls("reboot"), 0);
        }
    }

    #[tokio::test]
    async fn a_report_runs_no_systemctl_on_a_machine_without_systemd() {
        Machine::new().report().await;
        assert_eq!(count_calls(""), 0);
    }
}
