//! A leader with the product's store and control loops, and two workers whose tasks write.

use std::{
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_backups::Backups;
use skep_ca::Clock;
use skep_objects::{
    task::{is_on_worker, state},
    volumes::{mounts, service_name},
};
use skep_proto::swarmkit::{Node, Task, TaskState};
use skep_store::{Store, Tx};
use skep_test_swarm::{Leader, Workers, create_node, image, next_state};
use skep_volumes::Volumes;

use super::{
    machines::Machines,
    storage::{Content, Line},
};
use crate::one_leader::TICK;

pub const NODES: [&str; 2] = ["node1", "node2"];

/// A task has begun or ended.
#[derive(Debug)]
pub enum Event {
    /// A task has started, and has found this data.
    Start {
        service: String,
        found: Vec<Content>,
    },
    Stop {
        service: String,
        at: i64,
    },
}

pub struct Swarm {
    pub backups: Backups,
    pub machines: Arc<Machines>,
    pub events: Arc<Mutex<Vec<Event>>>,
    line: Line,
    leader: Leader,
}

impl Swarm {
    pub async fn new(clock: Clock, machines: Machines, rng: &mut StdRng) -> Swarm {
        let leader = Leader::new(clock, StdRng::from_rng(rng), None);
        leader.create_swarm(&NODES, 1).await;
        Swarm::on(leader, machines, Line::Production, rng)
    }

    /// The swarm that starts from snapshots of all disks of this one.
    pub fn cloned(&self, rng: &mut StdRng) -> Swarm {
        let clock = self.backups.clock.clone();
        let leader = Leader::new(clock, StdRng::from_rng(rng), Some(self.store()));
        Swarm::on(leader, self.machines.cloned(), Line::Clone, rng)
    }

    fn on(leader: Leader, machines: Machines, line: Line, rng: &mut StdRng) -> Swarm {
        let (store, clock) = (leader.store.clone(), leader.clock.clone());
        let machines = Arc::new(machines);
        let storage = Arc::new(machines.storage.clone());
        let backups = Backups {
            volumes: Volumes { store, reports: Default::default(), nodes: machines.clone() },
            clock,
            repositories: storage.clone(),
            state: storage,
            images: None,
        };
        let mut swarm = Swarm { backups, machines, events: Arc::default(), line, leader };
        swarm.change_leader(rng);
        swarm
    }

    pub fn store(&self) -> &Store {
        &self.backups.volumes.store
    }

    /// Starts all loops anew.
    pub fn change_leader(&mut self, rng: &mut StdRng) {
        let writers = Writers {
            volumes: self.backups.volumes.clone(),
            machines: self.machines.clone(),
            events: self.events.clone(),
            line: self.line,
        };
        self.leader.begin_leadership(Box::new(writers), StdRng::from_rng(rng));
        self.leader.loops.spawn(self.backups.volumes.clone().run(StdRng::from_rng(rng)));
        self.leader.loops.spawn(self.backups.clone().run(StdRng::from_rng(rng)));
    }

    /// Replaces a machine with an empty one, which joins with a new ID.
    pub async fn replace_machine(&self, old: &str, new: &str) {
        self.machines.disk(old).is_away = true;
        let replace = |tx: &mut Tx| {
            tx.remove::<Node>(&old.parse().expect("it is an ID"))?;
            let lost = tx.all::<Task>().filter(|task| task.node_id == old && is_on_worker(task));
            for mut task in Vec::from_iter(lost.map(|task| Task::clone(task))) {
                task.status.get_or_insert_default().set_state(TaskState::Orphaned);
                tx.update(task)?;
            }
            create_node(tx, new)
        };
        self.store().update(replace).await.expect("the node exists");
    }
}

/// Workers whose running tasks write at each step.
struct Writers {
    volumes: Volumes,
    machines: Arc<Machines>,
    events: Arc<Mutex<Vec<Event>>>,
    line: Line,
}

impl Workers for Writers {
    fn step(&mut self, task: &Task, now: SystemTime) -> Option<(TaskState, String)> {
        let moment = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        let service = service_name(task).to_owned();
        let sources = || mounts(task.spec.as_deref()).iter().map(|mount| &mount.source);
        let was_running = state(task) == TaskState::Running as i32;
        let data = &mut self.machines.disk(&task.node_id).data;
        if task.desired_state() == TaskState::Running {
            if !was_running {
                let found = sources().map(|source| data.get(source).copied().unwrap_or_default());
                self.events.lock().push(Event::Start { service, found: found.collect() });
            }
            let content = Content { line: self.line, moment, is_broken: false };
            data.extend(sources().map(|source| (source.clone(), content)));
        } else if was_running {
            self.events.lock().push(Event::Stop { service, at: moment / 1000 });
        }
        Some((next_state(task, image(task))?, String::new()))
    }

    fn report(&self) {
        let Volumes { store, reports, .. } = &self.volumes;
        for node in store.view().all::<Node>() {
            reports.put(node.id.as_str().into(), self.machines.disk(&node.id).report());
        }
    }

    fn interval(&self) -> Duration {
        TICK
    }

    /// The history advances the clock, which a swarm shares with its clone.
    fn advance(&self, _: &Clock) {}
}
