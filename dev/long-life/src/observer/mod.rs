//! Watches the swarm from outside: as a visitor, as a client of the database, as the receiver of
//! notifications, and through the engines' own lists of containers.

pub mod database;
mod receiver;
mod visitor;

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use skep_testkit::docker_hosts::DockerHost;
use tokio::runtime::Runtime;

use crate::{
    journal::{Journal, clock},
    plan::FaultKind,
    record::{Fact, Outage, Record, View},
    rules::OUTAGE_MAX,
    setup::Files,
    workload::{JOB_INTERVAL, Service},
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

#[derive(Clone)]
pub struct Observer {
    /// The URL at which the machines reach the observer.
    pub url: String,
    pub record: Arc<Mutex<Record>>,
    pub journal: Arc<Journal>,
}

/// Ends the threads, also in a panic.
struct Stop<'a>(&'a AtomicBool);

impl Observer {
    /// Starts the receiver and the visitors.
    pub fn start(
        runtime: &Runtime,
        addr: Ipv4Addr,
        hosts: &[DockerHost],
        files: &Files,
        journal: &Arc<Journal>,
    ) -> anyhow::Result<Observer> {
        let listener = runtime.block_on(tokio::net::TcpListener::bind((addr, 0)))?;
        let record = Record { views: vec![View::default(); hosts.len()], ..Record::default() };
        let observer = Observer {
            url: format!("http://{}", listener.local_addr()?),
            record: Arc::new(Mutex::new(record)),
            journal: Arc::clone(journal),
        };
        runtime.spawn(receiver::serve(listener, observer.clone(), &files.logs)?);
        let ca = std::fs::read(files.path("ca.pem"))?;
        for (machine, host) in hosts.iter().enumerate() {
            for service in Service::ALL {
                let Some(site) = service.site() else { continue };
                let client = visitor::client(site, host.addr(), &ca)?;
                runtime.spawn(visitor::visit(client, service, site, machine, observer.clone()));
            }
        }
        Ok(observer)
    }

    /// Writes rows, lists containers and detects outages while `work` runs.
    pub fn while_watching<T>(&self, hosts: &[DockerHost], work: impl FnOnce() -> T) -> T {
        let is_done = &AtomicBool::new(false);
        let repeat = |interval, step: &mut dyn FnMut()| {
            while !is_done.load(Ordering::Relaxed) {
                step();
                thread::sleep(interval);
            }
        };
        thread::scope(|scope| {
            let _stop = Stop(is_done);
            for (machine, host) in hosts.iter().enumerate() {
                scope.spawn(move || repeat(SAMPLE_INTERVAL, &mut || self.list(machine, host)));
            }
            let mut writer = database::Writer::new(hosts.iter().map(DockerHost::addr).collect());
            scope.spawn(move || repeat(database::WRITE_INTERVAL, &mut || writer.write(self)));
            let mut outages = BTreeMap::new();
            scope.spawn(move || repeat(SAMPLE_INTERVAL, &mut || self.sample(&mut outages)));
            work()
        })
    }

    pub fn set(&self, fact: Fact, holds: bool) {
        self.record.lock().facts.set(fact, holds, SystemTime::now());
    }

    /// Nobody outside can tell what runs on a machine that is cut off, or whose engine is frozen.
    /// So its containers do not count.
    fn list(&self, machine: usize, host: &DockerHost) {
        let hides_containers = |fact| match fact {
            Fact::Fault(at, kind) => {
                at == machine && !matches!(kind, FaultKind::FullDisk | FaultKind::ForwardingOff)
            }
            _ => false,
        };
        let is_hidden = self.record.lock().facts.holds(hides_containers);
        let listed = if is_hidden { None } else { host.containers(SERVICE_LABEL, false).ok() };
        let containers = listed.map(|listed| {
            BTreeMap::from_iter(listed.iter().filter_map(|container| {
                let service = Service::named(container.label(SERVICE_LABEL))?;
                Some((container.id().get(..12)?.to_owned(), service))
            }))
        });
        self.record.lock().views[machine].containers = containers;
    }

    /// `outages` has the beginning of each long outage that has not ended.
    fn sample(&self, outages: &mut BTreeMap<Service, SystemTime>) {
        let (now, record) = (SystemTime::now(), &mut *self.record.lock());
        for service in [Service::Web, Service::Blog, Service::Database, Service::Proxy] {
            let running = record.views.iter().flat_map(|view| view.running(service)).count();
            let is_short = running < service.replicas(record.views.len());
            record.facts.set(Fact::Short(service), is_short, now);
        }
        let is_late = record.job_ran_at.is_some_and(|at| at + JOB_INTERVAL * 3 / 2 < now);
        record.facts.set(Fact::Short(Service::Job), is_late, now);

        let visited_at = |service| {
            record.views.iter().filter_map(|view| view.visited_at.get(&service)).min().copied()
        };
        let last_answers = [
            (Service::Web, visited_at(Service::Web)),
            (Service::Blog, visited_at(Service::Blog)),
            (Service::Database, record.last_write.map(|(at, _)| at)),
        ];

        for (service, at) in last_answers {
            let name = service.name();
            let Some(began_at) = at.filter(|at| *at + OUTAGE_MAX < now) else {
                if outages.remove(&service).is_some() {
                    self.journal.note(format!("the outage of {name} has ended"));
                }
                continue;
            };
            if outages.insert(service, began_at).is_none() {
                self.journal.note(format!("outage of {name} since {}", clock(began_at)));
                self.journal.count("outages over two minutes");
                record.outages.push(Outage { service, began_at });
            }
        }
    }
}

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
