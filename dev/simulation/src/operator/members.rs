//! Operations on the members of the swarm: joins, role changes, reinstallation, backup and restore.
//!
//! The operator follows the manual: it wipes a manager only while the others are a quorum, and
//! changes no role until that manager is replaced.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use rand::{rngs::StdRng, seq::IteratorRandom as _};
use skep_node::{
    daemon::{InitOptions, JoinOptions, RestoreRequest, State},
    node::{NewClusterOptions, RestorePlan},
};
use skep_objects::{cluster, names::hostname, node::desired_role};
use skep_proto::{
    skep::BackupFacts,
    swarmkit::{Node, NodeRole},
};
use skep_store::Tables;
use tokio::task::JoinHandle;

use super::{
    calls::{CALL_TIMEOUT, Call, Request},
    ledger::Ledger,
};
use crate::{
    Plan, timeline,
    world::{Machine, Program, World, daemon::manager_addr},
};

#[derive(Clone)]
struct Backup {
    facts: BackupFacts,
    content: Bytes,
    /// The changes that had been acknowledged when the backup began.
    ledger: Ledger,
}

pub struct Members {
    managers: usize,
    snapshot_interval: u64,
    /// The last attempt of each machine to enter the swarm.
    entering: Vec<Option<JoinHandle<()>>>,
    /// The nodes that daemons have run.
    known_nodes: BTreeSet<String>,
    /// Nodes whose disk was wiped.
    wiped_nodes: BTreeSet<String>,
    /// Nodes that were away meanwhile may not know the first daemon as a manager.
    has_wiped_first: bool,
    /// Until then, a role change may still be on its way to the leader.
    role_change_ends: Duration,
    backup: Arc<Mutex<Option<Backup>>>,
}

impl Members {
    pub fn new(plan: &Plan) -> Members {
        Members {
            managers: plan.managers,
            snapshot_interval: plan.snapshot_interval,
            entering: (0..plan.managers + plan.spare_daemons + plan.workers)
                .map(|_| None)
                .collect(),
            known_nodes: BTreeSet::new(),
            wiped_nodes: BTreeSet::new(),
            has_wiped_first: false,
            role_change_ends: Duration::ZERO,
            backup: Arc::default(),
        }
    }

    /// Brings each machine that is in no swarm into this one.
    pub fn enter_swarm(&mut self, world: &World, rng: &mut StdRng) {
        self.known_nodes.extend(world.daemons().filter_map(Machine::node_id));
        for machine in
            world.machines.iter().filter(|machine| machine.is_running() && !machine.is_clone)
        {
            let host = machine.host.id;
            if self.entering[host].as_ref().is_none_or(JoinHandle::is_finished) {
                self.entering[host] = self.enter(machine, world, rng);
            }
        }
    }

    fn enter(&self, machine: &Machine, world: &World, rng: &mut StdRng) -> Option<JoinHandle<()>> {
        let tokens =
            world.committed().and_then(|view| cluster::get(view)?.root_ca.clone()?.join_tokens);
        let daemon = match &machine.program {
            Program::Worker(process) if process.get().is_none() => {
                let joining = process.join(&machine.host, tokens?.worker.parse().ok()?);
                return Some(run(machine, "join", joining));
            }
            Program::Worker(_) => return None,
            Program::Daemon(process) => process.as_ref()?.daemon.clone(),
        };
        if !matches!(daemon.state(), State::Inactive { .. }) {
            return None;
        }
        if let Some(tokens) = tokens {
            // After a restore, workers may know any daemon as their only manager.
            let is_manager = machine.host.id < self.managers || world.restores() > 0;
            let manager = world.daemons().filter(|other| other.manager().is_some()).choose(rng)?;
            let options = JoinOptions {
                remotes: vec![manager_addr(manager.host.id)],
                token: if is_manager { tokens.manager } else { tokens.worker },
                ..Default::default()
            };
            return Some(run(machine, "join", async move { daemon.join(options).await }));
        }
        if machine.host.id > 0 {
            return None;
        }
        Some(match self.backup.lock().clone() {
            Some(Backup { facts, content, .. }) => {
                let plan = RestorePlan { facts, content, force: false };
                let request = RestoreRequest { advertise: None, availability: None, plan };
                run(machine, "restore", async move { daemon.restore(request).await })
            }
            None => {
                let cluster = NewClusterOptions {
                    snapshot_interval: self.snapshot_interval,
                    ..Default::default()
                };
                let options = InitOptions { cluster, ..Default::default() };
                run(machine, "init", async move { daemon.init(options).await })
            }
        })
    }

    /// Demotes and then removes the nodes of wiped machines and of failed joins, and those of lost
    /// workers if asked to.
    pub fn remove_stale_nodes(&self, world: &World, tables: &Tables, with_lost: bool) -> Vec<Call> {
        let all_have_joined = world.machines.iter().all(|machine| machine.node_id().is_some());
        let kept = world.machines.iter().filter(|machine| !(machine.is_lost && with_lost));
        let kept: BTreeSet<String> = kept.filter_map(Machine::node_id).collect();
        let is_stale =
            |id: &String| self.wiped_nodes.contains(id) || all_have_joined && !kept.contains(id);
        let remove = |node: &Arc<Node>| match desired_role(node) {
            NodeRole::Manager => Call::update_node("demote stale node", node, |spec| {
                spec.set_desired_role(NodeRole::Worker)
            }),
            NodeRole::Worker => Call::new(
                format!("remove stale node: {} {}", hostname(node), node.id),
                Request::RemoveNode(node.id.clone()),
            ),
        };
        tables.all::<Node>().filter(|node| is_stale(&node.id)).map(remove).collect()
    }

    /// Gives a random daemon this role. The first stays a manager, so that each node always knows
    /// one.
    pub fn set_role(&mut self, role: NodeRole, world: &World, rng: &mut StdRng) -> Option<Call> {
        let tables = world.committed().filter(|tables| !self.is_replacing(world, tables))?;
        let nodes = world
            .daemons()
            .skip(1)
            .filter_map(|machine| tables.get_text::<Node>(&machine.node_id()?));
        let node = nodes.filter(|node| desired_role(node) != role).choose(rng)?;
        if role == NodeRole::Worker && self.has_wiped_first && !is_first_known(world) {
            return None;
        }
        self.role_change_ends = world.now() + CALL_TIMEOUT;
        Some(Call::update_node(&format!("set role {role:?}"), node, |spec| {
            spec.set_desired_role(role)
        }))
    }

    /// Whether a wiped machine has not joined again, or its old node is still there.
    fn is_replacing(&self, world: &World, tables: &Tables) -> bool {
        let is_wiped = |node: &Arc<Node>| self.wiped_nodes.contains(&node.id);
        let is_entering = |task: &JoinHandle<()>| !task.is_finished();
        tables.all::<Node>().any(is_wiped)
            || self.entering.iter().flatten().any(is_entering)
            || world
                .daemons()
                .next()
                .is_some_and(|first| first.is_running() && first.node_id().is_none())
    }

    /// Wipes a random daemon, if the group has three voters and is not changing.
    pub fn reinstall(&mut self, world: &mut World, rng: &mut StdRng) -> Option<()> {
        let tables = world.committed().filter(|tables| !self.is_replacing(world, tables))?;
        let status = world.leader()?.manager()?.raft().status();
        let voters: BTreeSet<&str> =
            status.members.voters().map(|member| &*member.node_id).collect();
        let managers = tables.all::<Node>().filter(|node| desired_role(node) == NodeRole::Manager);
        let is_settled = managers.map(|node| &*node.id).eq(voters.iter().copied())
            && voters.iter().all(|id| self.known_nodes.contains(*id));
        if voters.len() < 3 || !is_settled || world.now() < self.role_change_ends {
            return None;
        }
        let machine = world.daemons().choose(rng)?;
        self.wiped_nodes.insert(machine.node_id()?);
        timeline::record("operator", format_args!("reinstall {}", machine.host.name));
        self.has_wiped_first |= machine.host.id == 0;
        world.reinstall(machine.host.id);
        Some(())
    }

    /// Takes a backup. With one, wipes all daemons, so that the first restores it. That happens
    /// once.
    pub fn back_up_or_restore(
        &mut self,
        world: &mut World,
        ledger: &Mutex<Ledger>,
        rng: &mut StdRng,
    ) -> Option<()> {
        if world.restores() > 0 {
            return None;
        }

        if let Some(backup) = &*self.backup.lock() {
            timeline::record("operator", "reinstall all daemons");
            self.wiped_nodes.extend(self.known_nodes.iter().cloned());
            world.reinstall_all();
            ledger.lock().restore(&backup.ledger);
            return Some(());
        }

        let (machine, manager) = world
            .daemons()
            .filter_map(|machine| Some((machine, machine.manager()?)))
            .choose(rng)?;
        let (backup, ledger) = (self.backup.clone(), ledger.lock().clone());
        run(machine, "back up", async move {
            let (facts, snapshot) = manager.backups().capture().await?.measure();
            let mut content = Vec::new();
            snapshot.write_to(&mut content)?;
            *backup.lock() = Some(Backup { facts, content: content.into(), ledger });
            anyhow::Ok(())
        });
        Some(())
    }
}

/// Whether all nodes know the first daemon as a manager. One that knows only former managers cannot
/// return by itself.
fn is_first_known(world: &World) -> bool {
    let mut others = world.machines.iter().skip(1).filter(|machine| !machine.is_lost);
    others.all(|machine| machine.known_managers().is_some_and(|all| all.contains(&manager_addr(0))))
}

/// Runs a command on a machine, and records its result.
fn run<T, E: std::fmt::Display>(
    machine: &Machine,
    what: &str,
    command: impl Future<Output = Result<T, E>> + Send + 'static,
) -> JoinHandle<()> {
    let what = format!("{what}: {}", machine.host.name);
    timeline::record("operator", &what);
    machine.host.spawn(async move {
        let result = command.await.map_or_else(|error| error.to_string(), |_| "done".to_owned());
        timeline::record("operator", format_args!("{what}: {result}"));
    })
}
