//! The user's expectations of image updates and reboots. They are checked against what the machines
//! really do.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_agent::simulated::script::CRASHING_DIGEST;
use skep_proto::swarmkit::{Node, Service, TaskState, node_spec::Availability};
use skep_records::image_updates::image_of;

use super::{DATABASE, SERVICES, WEB, computers::Computer, tag};
use crate::{
    Violation,
    world::{HostId, World},
};

/// A manager that has stopped for this long is known to be gone when a command arrives.
const NOTICE_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Rules {
    /// Whether only Skep takes anything down.
    is_calm: bool,
    /// When the manager of each daemon last ran.
    managed_at: BTreeMap<HostId, Duration>,
    /// The image in each service's spec, and the bad ones that it has left.
    images: BTreeMap<&'static str, String>,
    abandoned: BTreeSet<String>,
    /// The last image that has run on the database's data, and where.
    database: Option<(String, HostId)>,
    may_go_back: bool,
}

/// The image and the machine of each task of a service that runs.
fn running<'w>(world: &'w World, name: &'w str) -> impl Iterator<Item = (String, HostId)> + 'w {
    world.workers().flat_map(move |(machine, worker)| {
        let tasks = worker.node().tasks().into_iter();
        let running = tasks
            .filter(move |(task, state)| task.service_name == name && *state == TaskState::Running);
        running.map(|(task, _)| (task.image.clone(), machine.host.id))
    })
}

fn image_in_spec(world: &World, name: &str) -> String {
    let mut services = world.committed().into_iter().flat_map(|tables| tables.all::<Service>());
    let service = services.find(|service| skep_objects::names::service(service) == name);
    image_of(service.and_then(|service| service.task_spec())).to_owned()
}

fn is_active(world: &World, computer: &Computer) -> bool {
    let node = world.committed().and_then(|tables| tables.get_text::<Node>(&computer.node_id));
    node.and_then(|node| node.spec.as_ref())
        .is_some_and(|spec| spec.availability() == Availability::Active)
}

impl Rules {
    pub fn new(is_calm: bool) -> Rules {
        Rules { is_calm, ..Rules::default() }
    }

    pub fn allow_old_database(&mut self) {
        self.may_go_back = true;
    }

    pub fn check(&mut self, world: &World, computers: &[Computer]) -> Result<(), Violation> {
        let managers =
            world.daemons().filter(|machine| machine.is_running() && machine.manager().is_some());
        self.managed_at.extend(managers.map(|machine| (machine.host.id, world.now())));
        let is_out =
            |computer: &&Computer| world.now() < computer.off_until || !is_active(world, computer);
        if let [first, second, ..] = Vec::from_iter(computers.iter().filter(is_out))[..] {
            return Err(violation!("one_machine: {} and {} are both out", first.name, second.name));
        }
        if self.is_calm && computers.len() > 1 && running(world, WEB).next().is_none() {
            return Err(violation!("serving: no task of {WEB} runs"));
        }
        self.check_images(world)?;
        self.check_database(world)
    }

    /// Checks the moment in which a computer obeys a command.
    pub fn check_reboot(
        &self,
        world: &World,
        computers: &[Computer],
        index: usize,
    ) -> Result<(), Violation> {
        let Computer { name, daemon, worker, reboots, .. } = &computers[index];
        let others = self.managed_at.iter().filter(|(host, _)| Some(**host) != *daemon);
        let left = others.filter(|(_, at)| world.now() - **at < NOTICE_TIME).count();
        if daemon.is_some() && self.managed_at.len() > 1 && 2 * left <= self.managed_at.len() {
            return Err(violation!("quorum: {name} reboots, and leaves {left} managers"));
        }
        let has_tasks = world.machines[*worker]
            .worker()
            .is_some_and(|worker| worker.node().count(TaskState::Running) > 0);
        if self.is_calm && has_tasks {
            return Err(violation!("orderly: {name} reboots while tasks run there"));
        }
        if *reboots > 0 {
            return Err(violation!("once: {name} reboots again"));
        }
        Ok(())
    }

    fn check_images(&mut self, world: &World) -> Result<(), Violation> {
        for name in SERVICES {
            let image = image_in_spec(world, name);
            if !image.starts_with(&format!("{}@", tag(name))) {
                return Err(violation!("same_tag: {name} has {image}"));
            }
            if self.abandoned.contains(&image) {
                return Err(violation!("no_retry: {name} has {image} again"));
            }
            let old = self.images.insert(name, image.clone());
            self.abandoned.extend(old.filter(|old| *old != image && old.contains(CRASHING_DIGEST)));
        }
        Ok(())
    }

    fn check_database(&mut self, world: &World) -> Result<(), Violation> {
        for (image, host) in running(world, DATABASE) {
            let Some((last, last_host)) = self.database.replace((image.clone(), host)) else {
                continue;
            };
            if self.is_calm && host != last_host {
                return Err(violation!("data_stays: the database has left its machine"));
            }
            let goes_back = last.contains(CRASHING_DIGEST) && image != last && host == last_host;
            if goes_back && !std::mem::take(&mut self.may_go_back) {
                return Err(violation!("no_downgrade: {image} runs on the data of {last}"));
            }
        }
        Ok(())
    }
}

/// All machines take tasks, and each service has the image of its tag, unless that is a bad one.
pub fn check_at_rest(world: &World, computers: &[Computer]) -> Result<(), Violation> {
    if let Some(computer) = computers.iter().find(|computer| !is_active(world, computer)) {
        return Err(violation!("{} is not active", computer.name));
    }
    let registry = world.registry.0.lock();
    for name in SERVICES {
        let image = image_in_spec(world, name);
        let wanted = registry.get(&tag(name)).filter(|digest| !digest.contains(CRASHING_DIGEST));
        if image.contains(CRASHING_DIGEST) || wanted.is_some_and(|digest| !image.ends_with(digest))
        {
            return Err(violation!("{name} has {image}"));
        }
    }
    Ok(())
}
