//! Makes the node's reports from what the engine says about the containers of tasks.

use std::{collections::HashMap, io::ErrorKind, pin::pin, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use http::StatusCode;
use serde_json::Value;
use skep_agent::link::REPORT_INTERVAL;
use skep_docker_client::{ContainerSummary, Engine, EngineError, Stats};
use skep_engine_volumes::anonymous;
use skep_proto::skep::{ContainerAccess, MachineReport, NodeReport, TaskUsage};
use skep_work::Pace;
use tokio::{
    net::UnixStream,
    sync::watch,
    time::{Instant, sleep_until, timeout},
};

use super::{
    broken::{self, BrokenContainers},
    exposed_ports,
    sample::Sample,
};
use crate::{
    disks::{Folders, space},
    local_engine::unit,
    machine::{Machine, large_logs, load::LoadMeter},
};

/// The problem of a node whose engine must not be called, because that would start it.
pub const ENGINE_STOPPED: &str = "its Docker Engine is stopped; start it";
/// The maximum number of concurrent requests for counters. Engines before version 25 answer all
/// waiting requests once a second.
const REQUESTS_MAX: usize = 64;
/// The interval between the reports of an idle node. Managers discard a report after 20 s.
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The machine counts CPU time in steps of 10 ms.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The interval between the samples of an idle node. The reports in between repeat them.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// Replaces the report at each interval, and keeps what other loops put into it. Never returns;
/// safe to drop.
pub async fn run(
    engine: Engine,
    machine: &Machine,
    report: watch::Sender<NodeReport>,
    pace: &Pace,
) {
    let access = report.borrow().access();
    let mut sampler = Sampler {
        engine,
        previous: HashMap::new(),
        folders: None,
        silent_since: None,
        broken: Default::default(),
    };
    let mut meter = LoadMeter::default();
    loop {
        let started = Instant::now();
        let problem = |problem: String| NodeReport { problem, ..Default::default() };
        let mut next = if access == ContainerAccess::None {
            // Without access, no request is sent to the engine, so an engine process that has ended
            // counts as restarted.
            machine
                .observe_engine(async { Ok(NodeReport::default()) })
                .await
                .unwrap_or_else(problem)
        } else if unit::is_stopped(sampler.engine.socket()).await {
            sampler.silent_since = None;
            problem(ENGINE_STOPPED.to_owned())
        } else {
            machine
                .observe_engine(sampler.report(&report))
                .await
                .unwrap_or_else(|error| problem(error.to_string()))
        };
        let large_logs = next.machine.unwrap_or_default().large_logs;
        let load = meter.read().filter(|_| access != ContainerAccess::None);
        next.machine = Some(MachineReport { large_logs, load, ..machine.report().await });
        if !next.problem.is_empty() {
            pace.activate();
        }
        let engine_silent_seconds = sampler.silent_since.map_or(0, |at| at.elapsed().as_secs());
        report.send_modify(|old| {
            *old = NodeReport {
                access: access.into(),
                volumes: old.volumes.take(),
                overlays: old.overlays.take(),
                engine_silent_seconds,
                site_failures: std::mem::take(&mut old.site_failures),
                answering_sites: old.answering_sites.take(),
                proxy_shared_address: old.proxy_shared_address.take(),
                encryption_problem: std::mem::take(&mut old.encryption_problem),
                port_obstacle: old.port_obstacle.take(),
                silent_proxy_address: std::mem::take(&mut old.silent_proxy_address),
                local_ports: old.local_ports.take(),
                reserved_subnets_digest: old.reserved_subnets_digest,
                running_tasks: old.running_tasks.take(),
                foreign_writers: std::mem::take(&mut old.foreign_writers),
                lost_address: old.lost_address.take(),
                serves_images: old.serves_images,
                samples_slowly: !pace.is_active(),
                ..next
            }
        });
        pace.wait(REPORT_INTERVAL.saturating_sub(started.elapsed()), IDLE_REPORT_INTERVAL).await;
        while !pace.is_active() && started.elapsed() < IDLE_SAMPLE_INTERVAL {
            sampler.repeat(&report).await;
            pace.wait(Duration::ZERO, IDLE_REPORT_INTERVAL).await;
        }
        sleep_until(started + SAMPLE_INTERVAL_MIN).await;
    }
}

struct Sampler {
    engine: Engine,
    /// The previous sample of each task, by task ID.
    previous: HashMap<String, Sample>,
    /// Forgotten when the engine is away, because it may return with others.
    folders: Option<Folders>,
    /// When the first request was sent that the engine has not answered.
    silent_since: Option<Instant>,
    broken: BrokenContainers,
}

impl Sampler {
    /// Sends the last samples again, without a request to the engine.
    async fn repeat(&self, report: &watch::Sender<NodeReport>) {
        let (disk, image_disk) = match &self.folders {
            Some(folders) => (space(&folders.data).await, space(&folders.images).await),
            None => (None, None),
        };
        report.send_modify(|report| {
            (report.disk, report.image_disk, report.samples_slowly) = (disk, image_disk, true);
        });
    }

    /// Lists the containers. While the engine is silent, the reports continue and say for how long:
    /// without them, the machine would look as if it were down.
    async fn list(
        &mut self,
        report: &watch::Sender<NodeReport>,
    ) -> Result<Vec<ContainerSummary>, EngineError> {
        let started = Instant::now();
        let since = self.silent_since.unwrap_or(started);
        let mut asked = pin!(self.engine.running_containers(&Value::Null));
        let answer = loop {
            if let Ok(answer) = timeout(REPORT_INTERVAL, asked.as_mut()).await {
                break answer;
            }
            report.send_modify(|report| report.engine_silent_seconds = since.elapsed().as_secs());
        };
        let is_silent = answer.is_err()
            && (started.elapsed() >= REPORT_INTERVAL || has_full_backlog(&self.engine).await);
        self.silent_since = is_silent.then_some(since);
        answer
    }

    async fn report(
        &mut self,
        report: &watch::Sender<NodeReport>,
    ) -> Result<NodeReport, EngineError> {
        let known = self.folders.take();
        let listed = self.list(report).await?;

        // Fetch the counters of all containers in which tasks work.
        let containers = listed.iter().filter(|one| !one.is_holder());
        let requests: Vec<_> = containers
            .filter_map(|one| {
                let (id, task_id) = (one.id.as_str(), one.task_id()?);
                Some(counters(&self.engine, id).map(move |stats| (id, task_id, stats)))
            })
            .collect();
        let answers: Vec<_> = stream::iter(requests).buffer_unordered(REQUESTS_MAX).collect().await;

        // Kill the containers that are confirmed to be broken, if that is allowed.
        if report.borrow().access() == ContainerAccess::All {
            let errors = answers
                .iter()
                .filter_map(|(id, _, stats)| Some((*id, stats.as_ref().err()?.to_string())));
            for id in self.broken.confirm(errors) {
                broken::kill(&self.engine, &id).await;
            }
        }

        // Usage is the difference from the previous sample.
        let samples = answers.into_iter();
        let samples =
            samples.filter_map(|(_, task_id, stats)| Some((task_id.to_owned(), stats.ok()??)));
        let previous = std::mem::replace(&mut self.previous, samples.collect());
        let usage = |(task_id, sample): (&String, &Sample)| {
            Some(TaskUsage {
                task_id: task_id.clone(),
                usage: Some(sample.usage_since(previous.get(task_id)?)?),
            })
        };
        let tasks = self.previous.iter().filter_map(usage).collect();

        let folders = match known {
            Some(folders) => folders,
            None => Folders::of(&self.engine).await?,
        };
        let (disk, image_disk) = (space(&folders.data).await, space(&folders.images).await);
        let anonymous_volumes = anonymous::with_files(&listed, &folders.data).await;
        let large_logs = large_logs::in_list(&listed, &folders.data).await;
        self.folders = Some(folders);

        Ok(NodeReport {
            tasks,
            disk,
            image_disk,
            anonymous_volumes,
            machine: Some(MachineReport { large_logs, ..Default::default() }),
            exposed_ports: exposed_ports::in_list(&listed).collect(),
            ..Default::default()
        })
    }
}

/// Returns whether the listen backlog of the engine's socket is full, as it is after the engine has
/// been frozen for some hours.
async fn has_full_backlog(engine: &Engine) -> bool {
    let connected = UnixStream::connect(engine.socket()).await;
    connected.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

async fn counters(engine: &Engine, container_id: &str) -> Result<Option<Sample>, EngineError> {
    let path = format!("/containers/{container_id}/stats?stream=false&one-shot=true");
    let stats: Stats = engine.get(&path).await?;
    match stats.message {
        Some(message) => Err(EngineError::Refused { status: StatusCode::OK, message }),
        None => Ok(Sample::of(&stats)),
    }
}
