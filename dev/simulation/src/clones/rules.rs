//! The invariants that must hold while two machines have the same identity.
//!
//! - `undisturbed`: a machine that has the identity and keeps answering loses neither a task, nor
//!   its session, nor its place in the raft group.
//! - `one_machine`: the other machine gets no task, and stops those that it has once the leader
//!   hears it.

use std::collections::BTreeSet;

use skep_node::daemon::State;
use skep_objects::node::{clones, is_down};
use skep_proto::{
    ids::TaskId,
    swarmkit::{Node, TaskState},
};

use crate::{
    Violation,
    world::{HostId, Machine, World, daemon::manager_addr, network::ip},
};

/// Two machines with one identity.
pub struct Pair {
    pub node_id: String,
    pub original: HostId,
    pub clone: HostId,
}

impl Pair {
    fn node<'a>(&self, world: &'a World) -> Result<&'a Node, Violation> {
        let node = world.committed().and_then(|view| view.get_text::<Node>(&self.node_id));
        Ok(node.ok_or_else(|| violation!("the node is gone"))?)
    }

    /// Returns the node's raft ID and address as the leader has them, if there is a leader.
    fn seat(&self, world: &World) -> Option<Option<(u64, String)>> {
        let managers = world.machines.iter().filter_map(Machine::manager);
        let statuses = managers.map(|manager| manager.raft().status());
        let leader = statuses.filter(|status| status.leads()).max_by_key(|status| status.term)?;
        Some(leader.members.by_node(&self.node_id).map(|it| (it.raft_id.0, it.addr.clone())))
    }

    /// Checks that the node is ready on this machine, which has its task or its seat.
    pub fn check_at(&self, world: &World, host: HostId) -> Result<(), Violation> {
        let (node, machine) = (self.node(world)?, &world.machines[host]);
        let name = &machine.host.name;
        if !node.is_ready() || clones::Machine::of(node).ip != ip(host).to_string() {
            return Err(violation!("the node is not ready on {name}"));
        }
        if !machine.is_daemon() && running_tasks(machine).is_empty() {
            return Err(violation!("{name} runs no task"));
        }

        let seat = self.seat(world).ok_or_else(|| violation!("there is no leader"))?;
        let has_seat = seat.is_some_and(|(_, addr)| addr == manager_addr(host));
        let follows = machine.manager().is_some_and(|manager| manager.has_leader());
        if node.role() == skep_proto::swarmkit::NodeRole::Manager && !(has_seat && follows) {
            return Err(violation!("{name} is no member of the raft group"));
        }
        Ok(())
    }

    /// Checks that the swarm lists this machine as a clone, and that its daemon says so too.
    pub fn check_named(&self, world: &World, host: HostId) -> Result<(), Violation> {
        let machine = &world.machines[host];
        let listed = clones::listed(self.node(world)?);
        if !listed.iter().map(|clone| &clone.ip).eq([&ip(host).to_string()]) {
            return Err(violation!("the clones are {listed:?}, and not {}", machine.host.name));
        }
        match machine.daemon().map(|process| process.daemon.state()) {
            None | Some(State::Clone { .. }) => Ok(()),
            Some(state) => Err(violation!("{} is {}", machine.host.name, state.name())),
        }
    }

    pub fn check_forgotten(&self, world: &World) -> Result<(), Violation> {
        match clones::listed(self.node(world)?).as_slice() {
            [] => Ok(()),
            listed => Err(violation!("the clones are still {listed:?}")),
        }
    }
}

/// The machine that has the identity, and what it had when the other one appeared.
pub struct Incumbent {
    host: HostId,
    tasks: BTreeSet<TaskId>,
    seat: Option<(u64, String)>,
    /// The tasks that the other machine ran at that time. It may stop them, but not start others.
    others_tasks: BTreeSet<TaskId>,
}

impl Incumbent {
    pub fn new(world: &World, pair: &Pair, host: HostId) -> Result<Incumbent, Violation> {
        pair.check_at(world, host).map_err(|what| violation!("undisturbed: {what}"))?;
        Ok(Incumbent {
            host,
            tasks: running_tasks(&world.machines[host]),
            seat: pair.seat(world).flatten(),
            others_tasks: running_tasks(other(world, pair, host)),
        })
    }

    pub fn check(&self, world: &World, pair: &Pair) -> Result<(), Violation> {
        let other = other(world, pair, self.host);
        if !running_tasks(other).is_subset(&self.others_tasks) {
            return Err(violation!("one_machine: {} has started a task", other.host.name));
        }
        self.check_undisturbed(world, pair).map_err(|what| violation!("undisturbed: {what}"))
    }

    fn check_undisturbed(&self, world: &World, pair: &Pair) -> Result<(), Violation> {
        let (machine, node) = (&world.machines[self.host], pair.node(world)?);
        let name = &machine.host.name;
        if !running_tasks(machine).is_superset(&self.tasks) {
            return Err(violation!("{name} has lost a task"));
        }
        if is_down(node) || clones::Machine::of(node).ip != ip(self.host).to_string() {
            return Err(violation!("{name} has lost its session"));
        }
        if pair.seat(world).is_some_and(|seat| seat != self.seat) {
            return Err(violation!("{name} has lost its seat"));
        }
        match machine.daemon().map(|process| process.daemon.state()) {
            None | Some(State::Active(_)) => Ok(()),
            Some(state) => Err(violation!("{name} is {}", state.name())),
        }
    }
}

pub fn check_no_tasks(machine: &Machine) -> Result<(), Violation> {
    if running_tasks(machine).is_empty() {
        return Ok(());
    }
    Err(violation!("one_machine: {} runs tasks", machine.host.name))
}

fn other<'a>(world: &'a World, pair: &Pair, host: HostId) -> &'a Machine {
    &world.machines[if host == pair.original { pair.clone } else { pair.original }]
}

fn running_tasks(machine: &Machine) -> BTreeSet<TaskId> {
    let tasks = machine.worker().into_iter().flat_map(|worker| worker.node().tasks());
    tasks.filter(|(_, state)| *state == TaskState::Running).map(|(task, _)| task.id).collect()
}
