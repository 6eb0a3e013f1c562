//! The record of what was really done and observed. Only the messages in it come from Skep.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use serde_json::Value;

use crate::{plan::FaultKind, workload::Service};

/// Something that is wrong for a while. Machines are named by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    Fault(usize, FaultKind),
    /// The fault has ended, and the machine's engine or manager does not answer yet.
    Recovering(usize),
    Drained,
    /// Fewer containers run on machines in working order than the service should have, or the
    /// job has missed a run.
    Short(Service),
    /// A request through some proxy has failed.
    RequestsFail(Service),
    /// The last deployment had a bad revision, or has not succeeded.
    DeploymentFailed(Service),
    /// The blog may have its second name, whose port is wrong.
    WrongPort,
    /// The blog's tasks exit when they start.
    BlogIsBroken,
    Pruning,
    /// Docker's commands end the containers of tasks.
    DockerCommands,
    /// The last move, drain or backup has not succeeded.
    VolumeOperationFailed,
}

/// When each fact held.
#[derive(Default)]
pub struct Facts(BTreeMap<Fact, Vec<Span>>);

struct Span {
    from: SystemTime,
    until: Option<SystemTime>,
}

/// A JSON notification.
pub struct Message {
    pub received_at: SystemTime,
    pub body: Value,
}

/// A time in which a visitor got no good answer from a service.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    pub service: Service,
    pub began_at: SystemTime,
}

/// The numbers of the rounds that have made a revision and its secret.
#[derive(Clone, Copy, Debug, Default)]
pub struct Version {
    pub revision: u64,
    /// `None` for a service without a secret.
    pub secret: Option<u64>,
}

/// A version of a service at some time.
#[derive(Clone, Copy, Debug)]
pub struct Dated {
    pub service: Service,
    pub version: Version,
    pub at: SystemTime,
}

/// The observer's view of one machine.
#[derive(Clone, Default)]
pub struct View {
    /// The running containers by their host names; `None` if the engine cannot be asked.
    pub containers: Option<BTreeMap<String, Service>>,
    /// When each web container has last answered through this machine's proxy.
    pub answers: BTreeMap<String, SystemTime>,
    /// The services whose last request to this machine got a good answer.
    pub serving: BTreeSet<Service>,
    /// The last good answer for a visitor who tries this machine first.
    pub visited_at: BTreeMap<Service, SystemTime>,
}

#[derive(Default)]
pub struct Record {
    pub facts: Facts,
    pub views: Vec<View>,
    pub rows: BTreeSet<u64>,
    /// The time of the last acknowledged row, and the machine that took it.
    pub last_write: Option<(SystemTime, usize)>,
    pub job_ran_at: Option<SystemTime>,
    pub heartbeats: Vec<SystemTime>,
    pub messages: Vec<Message>,
    /// The versions that containers have reported at their start, and that are not checked yet.
    pub starts: Vec<Dated>,
    /// The oldest version that may start from each time on, in the order of time.
    pub oldest_allowed: Vec<Dated>,
    /// Outages of over two minutes that are not judged yet.
    pub outages: Vec<Outage>,
}

impl Facts {
    pub fn set(&mut self, fact: Fact, holds: bool, at: SystemTime) {
        let spans = self.0.entry(fact).or_default();
        match spans.last_mut().filter(|span| span.until.is_none()) {
            Some(open) if !holds => open.until = Some(at),
            None if holds => spans.push(Span { from: at, until: None }),
            _ => {}
        }
    }

    /// Whether a selected fact held at some time in the `window` before `at`.
    pub fn held(&self, at: SystemTime, window: Duration, select: impl Fn(Fact) -> bool) -> bool {
        let selected = self.0.iter().filter(|(fact, _)| select(**fact));
        let mut spans = selected.flat_map(|(_, spans)| spans);
        spans.any(|span| span.from <= at && span.until.is_none_or(|until| until + window > at))
    }

    pub fn holds(&self, select: impl Fn(Fact) -> bool) -> bool {
        self.held(SystemTime::now(), Duration::ZERO, select)
    }
}

impl View {
    pub fn running(&self, service: Service) -> impl Iterator<Item = &String> {
        let containers = self.containers.iter().flatten();
        containers.filter(move |(_, of)| **of == service).map(|(name, _)| name)
    }
}

impl Record {
    /// How many tasks of a service have answered since a time. A web task must have done so
    /// through each proxy, so that a broken overlay network counts as a loss.
    pub fn serving(&self, service: Service, since: SystemTime) -> usize {
        let proxies = || self.views.iter().filter(|view| view.running(Service::Proxy).count() > 0);
        let is_recent = |at: Option<&SystemTime>| at.is_some_and(|at| *at >= since);
        let count = match service {
            Service::Web | Service::Blog if proxies().count() == 0 => 0,
            Service::Web | Service::Blog => {
                let tasks = self.views.iter().flat_map(|view| view.running(service));
                tasks.filter(|task| proxies().all(|by| is_recent(by.answers.get(*task)))).count()
            }
            Service::Proxy => proxies().filter(|by| is_recent(by.answers.values().max())).count(),
            Service::Database => is_recent(self.last_write.map(|(at, _)| at).as_ref()).into(),
            Service::Job => is_recent(self.job_ran_at.as_ref()).into(),
        };
        // Old and new tasks overlap in an update.
        count.min(service.replicas(self.views.len()))
    }
}
