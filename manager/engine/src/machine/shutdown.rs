//! The command that `skep-shutdown.service` runs before systemd stops Docker. It lets the daemon
//! drain the machine, and then stops the remaining tasks with their full stop time. The second step
//! needs neither a daemon nor a leader.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use futures::future::join_all;
use serde_json::Value;
use skep_docker_client::{ContainerSummary, Engine, Labels, TASK_LABEL};
use skep_host::errln;
use skep_objects::task::stop_time::{self, ENGINE_DEFAULT, StopTime};
use skep_proto::skep::{
    GetStatusRequest, PrepareShutdownRequest, PrepareShutdownResponse, daemon_client::DaemonClient,
};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use crate::{local_engine::unit, stops::Stops};

/// The first is the engine's if Skep has taken the second.
const SOCKETS: [&str; 2] = ["/run/docker-engine.sock", "/var/run/docker.sock"];
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The targets after which the machine starts again.
const REBOOT_TARGETS: [&str; 3] = ["reboot.target", "kexec.target", "soft-reboot.target"];

/// Does nothing unless Docker runs, and is about to be stopped. `control` is the daemon's socket.
pub async fn run(control: &Path) -> anyhow::Result<()> {
    let Some(request) = stop_of_running_engine().await? else { return Ok(()) };
    let daemon = timeout(STATUS_TIMEOUT, connect(control)).await.ok().flatten();
    let fallback = || SOCKETS.iter().map(PathBuf::from).find(|path| path.exists());
    let Some(socket) = daemon.as_ref().map(|(_, socket)| socket.clone()).or_else(fallback) else {
        return Ok(());
    };
    let engine = Engine::new(&socket);
    // An engine that is frozen stops nothing, so nobody waits for it.
    task_containers(&engine).await?;
    let mut prepared = PrepareShutdownResponse::default();
    if let Some((mut daemon, _)) = daemon {
        match daemon.prepare_shutdown(request).await {
            Ok(answer) => prepared = answer.into_inner(),
            Err(status) => errln!("skepd has not emptied the machine: {}", status.message()),
        }
    }
    stop_tasks(&engine, &prepared).await
}

/// Asks systemd why Docker is being stopped. Returns `None` if no stop is planned, or Docker has
/// already stopped.
async fn stop_of_running_engine() -> anyhow::Result<Option<PrepareShutdownRequest>> {
    let jobs =
        unit::systemctl(&["list-jobs", "--no-legend"]).await.context("cannot run systemctl")?;
    let Some(stop) = planned_stop(&String::from_utf8_lossy(&jobs.stdout)) else { return Ok(None) };
    if !unit::is_running().await {
        return Ok(None);
    }
    Ok(Some(stop))
}

/// Parses systemd's job list to find why Docker is being stopped. Returns `None` if no stop is
/// planned.
fn planned_stop(jobs: &str) -> Option<PrepareShutdownRequest> {
    let job = |unit: &str| {
        let mut words = jobs.split_whitespace().skip_while(|word| *word != unit);
        words.nth(1)
    };
    let docker =
        job("docker.service").filter(|kind| kind.ends_with("restart") || *kind == "stop")?;
    Some(PrepareShutdownRequest {
        is_machine: job("shutdown.target").is_some(),
        will_return: docker != "stop" || REBOOT_TARGETS.iter().any(|target| job(target).is_some()),
    })
}

/// Connects to the daemon, and returns the client and the path of the engine's socket. Returns
/// `None` if the daemon does not answer, or has no engine.
async fn connect(control: &Path) -> Option<(DaemonClient<Channel>, PathBuf)> {
    let endpoint = Endpoint::from_shared(format!("unix://{}", control.display())).ok()?;
    let mut daemon = DaemonClient::new(endpoint.connect().await.ok()?);
    let status = daemon.get_status(GetStatusRequest::default()).await.ok()?.into_inner();
    (!status.engine_socket.is_empty()).then(|| (daemon, status.engine_socket.into()))
}

/// Lists the containers that tasks have started. A holder stops its real container in its turn.
async fn task_containers(engine: &Engine) -> anyhow::Result<Vec<ContainerSummary>> {
    let mut running = engine.running_containers(&Value::Null).await?;
    running.retain(|container| container.is_task() && !container.is_real());
    Ok(running)
}

/// Stops the containers of tasks at the same time.
pub async fn stop_tasks(engine: &Engine, prepared: &PrepareShutdownResponse) -> anyhow::Result<()> {
    let stops = Stops::new(engine.clone());
    let stop = async |container: &ContainerSummary| {
        let Some(time) = grace_period(&container.labels, prepared) else { return Ok(()) };
        let name = container.name();
        errln!("stopping {name}, which may take {time:?}");
        stops.stop(&container.id, time).await.with_context(|| format!("cannot stop {name}"))
    };
    join_all(task_containers(engine).await?.iter().map(stop)).await.into_iter().collect()
}

/// Returns the stop grace period for the container with these labels, or `None` if stopping it is
/// left to the engine.
fn grace_period(labels: &Labels, prepared: &PrepareShutdownResponse) -> Option<Duration> {
    let stored = || prepared.stop_labels.get(labels.get(TASK_LABEL)?);
    match labels.get(stop_time::LABEL).or_else(stored).and_then(|text| StopTime::parse(text)) {
        Some(time) if time.is_restarted || prepared.may_stop_all => Some(time.grace_period),
        _ => prepared.may_stop_all.then_some(ENGINE_DEFAULT),
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::local_engine::systemd::Systemd;

    #[test]
    fn the_jobs_of_systemd_say_why_docker_stops() {
        let stop = "7 docker.service stop waiting\n";
        let shutdown =
            |target| format!("{stop}8 shutdown.target start waiting\n9 {target} start waiting");
        for (jobs, expected) in [
            ("5 skep-shutdown.service stop running".to_owned(), None),
            ("7 docker.service start waiting".to_owned(), None),
            (stop.to_owned(), Some((false, false))),
            ("7 docker.service restart waiting".to_owned(), Some((false, true))),
            (shutdown("poweroff.target"), Some((true, false))),
            (shutdown("reboot.target"), Some((true, true))),
        ] {
            let found = planned_stop(&jobs).map(|stop| (stop.is_machine, stop.will_return));
            assert_eq!(found, expected, "{jobs}");
        }
    }

    #[test]
    fn a_task_that_would_not_be_restarted_is_stopped_only_with_permission() {
        let seconds = |label: Option<&str>, may_stop_all| {
            let stop_labels = [("old".to_owned(), "45".to_owned())].into();
            let task = if label == Some("stored") { "old" } else { "new" };
            let mut labels = Labels::from([(TASK_LABEL.into(), task.into())]);
            labels.extend(
                label.filter(|_| task == "new").map(|it| (stop_time::LABEL.into(), it.into())),
            );
            let prepared = PrepareShutdownResponse { may_stop_all, stop_labels };
            grace_period(&labels, &prepared).map(|time| time.as_secs())
        };
        assert_eq!([seconds(None, false), seconds(None, true)], [None, Some(10)]);
        assert_eq!(
            [seconds(Some("90"), false), seconds(Some("stored"), false)],
            [Some(90), Some(45)]
        );
        let once = Some("90,not-restarted");
        assert_eq!([seconds(once, false), seconds(once, true)], [None, Some(90)]);
    }

    #[tokio::test]
    async fn nothing_is_prepared_for_an_engine_that_has_stopped_already() {
        for is_engine_stopped in [false, true] {
            let jobs = "7 docker.service restart waiting";
            Systemd { jobs, is_engine_stopped, ..Default::default() }.install();
            assert_eq!(stop_of_running_engine().await.unwrap().is_none(), is_engine_stopped);
        }
    }
}
