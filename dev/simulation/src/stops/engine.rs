//! The containers of a worker, and the daemon beside it that stops them. A real daemon withholds a
//! signal that the engine's events show. This one does not, so that the leader alone must get it
//! right.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::FutureExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use skep_agent::{link, simulated::SimulatedNode};
use skep_proto::{
    ids::TaskId,
    skep::{NodeCommand, NodeReport, RunningTasks, StoppedStray, container_frame::Kind},
    swarmkit::TaskState,
};
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use crate::{
    pairs, timeline,
    world::{HostId, World},
};

/// The time in which a daemon kills a stray. It is longer than the restart delay of the service.
const KILL_TIME: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct Engine {
    pub node: Arc<SimulatedNode>,
    pub daemon: HostId,
    worker: HostId,
    containers: Arc<Mutex<Containers>>,
    report: watch::Sender<NodeReport>,
    link: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Containers {
    /// The tasks that get a signal in the next step. Only the worker's runtime can send one.
    to_signal: Vec<TaskId>,
    /// The tasks whose container runs again as soon as they have ended.
    started_by_hand: BTreeSet<TaskId>,
}

impl Engine {
    pub fn new(node: Arc<SimulatedNode>, daemon: HostId, worker: HostId) -> Engine {
        let (containers, report) = Default::default();
        Engine { node, daemon, worker, containers, report, link: None }
    }

    /// Does what `docker restart` does to a running task, and `docker start` to an ended one.
    pub fn start_by_hand(&self, id: TaskId) {
        let mut containers = self.containers.lock();
        containers.to_signal.push(id);
        containers.started_by_hand.insert(id);
    }

    /// Returns the ended tasks whose containers run.
    pub fn strays(&self) -> Vec<TaskId> {
        let started = self.containers.lock().started_by_hand.clone();
        let has_ended = |id: &TaskId| state(&self.node, *id) > Some(TaskState::Running);
        started.into_iter().filter(has_ended).collect()
    }

    /// Sends the signals, and keeps the daemon linked and its report current.
    pub fn step(&mut self, world: &World) {
        for id in std::mem::take(&mut self.containers.lock().to_signal) {
            world.machines[self.worker].host.enter(|| self.node.signal(id));
        }

        let running =
            self.node.tasks().into_iter().filter(|(_, state)| *state == TaskState::Running);
        let ids = running.map(|(task, _)| task.id).chain(self.strays());
        let task_ids = ids.map(|id| id.to_string()).collect();
        let running = Some(RunningTasks { task_ids, ..Default::default() });
        self.report.send_if_modified(|report| {
            std::mem::replace(&mut report.running_tasks, running) != report.running_tasks
        });

        let machine = &world.machines[self.daemon];
        if machine.is_started && self.link.as_ref().is_none_or(JoinHandle::is_finished) {
            let seed = world.now().as_millis() as u64;
            self.link = pairs::link(machine, self.report.clone(), self.answer(), seed);
        }
    }

    fn answer(&self) -> link::Answer {
        let (node, containers) = (self.node.clone(), self.containers.clone());
        Arc::new(move |command: NodeCommand, _, channel| {
            let call = command.call.as_ref().filter(|_| command.stop_seconds.is_some());
            let Some(id) = call.and_then(|call| call.task_id.parse().ok()) else {
                return async {}.boxed();
            };
            let (node, containers) = (node.clone(), containers.clone());
            if command.is_stray {
                pairs::answer(&command, channel, kill_stray(containers, id))
            } else {
                pairs::answer(&command, channel, stop_directly(node, containers, id))
            }
        })
    }
}

fn state(node: &SimulatedNode, id: TaskId) -> Option<TaskState> {
    node.tasks().into_iter().find(|(task, _)| task.id == id).map(|(_, state)| state)
}

async fn stop_directly(
    node: Arc<SimulatedNode>,
    containers: Arc<Mutex<Containers>>,
    id: TaskId,
) -> Kind {
    timeline::record("machine", format_args!("task {id} is stopped directly"));
    containers.lock().to_signal.push(id);
    while state(&node, id) == Some(TaskState::Running) {
        sleep(POLL_INTERVAL).await;
    }
    Kind::End(true)
}

async fn kill_stray(containers: Arc<Mutex<Containers>>, id: TaskId) -> Kind {
    let was_running = containers.lock().started_by_hand.contains(&id);
    if was_running {
        sleep(KILL_TIME).await;
        timeline::record("machine", format_args!("the stray of task {id} is killed"));
        containers.lock().started_by_hand.remove(&id);
    }
    Kind::Data(StoppedStray { was_running, was_restarted: was_running }.encode_to_vec().into())
}
