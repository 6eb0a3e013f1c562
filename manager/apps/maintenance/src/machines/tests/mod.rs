//! Each decision about a machine, as one step from a given state. No loop runs.
//!
//! A row of a table is `STATE | OUTCOME`. The module `state` defines the words of a state. An
//! outcome that ends with `…` is a prefix.

mod rounds;
mod starts;
mod state;
mod stops;

use std::sync::Arc;

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_backups::Backups;
use skep_deployments::Deployer;
use skep_proto::skep::{service_health::Level, *};
use skep_raft_group::testing::TestGroup;
use skep_records::reboots;
use skep_store::Store;
use skep_volumes::testing::Swarm;
use tonic::Status;

use self::state::State;
use crate::{Maintenance, Manager};

/// Three healthy machines at 08:00. All are managers, and node1 is the leader.
struct Case {
    state: State,
    maintenance: Maintenance,
    group: Arc<TestGroup>,
    manager: Arc<FakeManager>,
    _swarm: Swarm,
}

impl Case {
    async fn new(state: State) -> Case {
        let mut swarm = Swarm::new().await;
        swarm.loops.shutdown().await;
        let (store, clock) = (swarm.store.clone(), swarm.clock.clone());
        state.write_to(&store).await;
        let group = Arc::new(state.group());
        let manager =
            Arc::new(FakeManager { state, store: store.clone(), commands: Mutex::default() });
        let maintenance = Maintenance {
            group: group.clone(),
            reports: state.reports(),
            deployer: Deployer::new(store.clone(), clock.clone(), StdRng::seed_from_u64(1)),
            backups: Backups {
                volumes: swarm.volumes.clone(),
                clock: clock.clone(),
                repositories: swarm.nodes.repository.clone(),
                state: swarm.nodes.repository.clone(),
                images: None,
            },
            store,
            clock,
            registries: Default::default(),
            manager: manager.clone(),
        };
        Case { state, maintenance, group, manager, _swarm: swarm }
    }

    fn round(&self) -> RebootRound {
        reboots::round(&self.maintenance.store.view()).unwrap()
    }
}

async fn check(table: &'static str, step: impl AsyncFn(&Case) -> String) {
    let mut wrong = Vec::new();
    for row in table.trim().lines() {
        let (state, expected) = row.split_once("| ").unwrap();
        let found = step(&Case::new(State(state)).await).await;
        if !expected.strip_suffix('…').map_or(found == expected, |start| found.starts_with(start))
        {
            wrong.push(format!("{row}, but found: {found}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

struct FakeManager {
    state: State,
    store: Store,
    commands: Mutex<Vec<String>>,
}

#[async_trait::async_trait]
impl Manager for FakeManager {
    async fn problem(&self) -> Result<Option<String>, Status> {
        if let Some(change) = self.state.value("meanwhile") {
            State(change).write_to(&self.store).await;
        }
        Ok(self.state.has("problem").then(|| "a disk is full".into()))
    }

    async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status> {
        let mut health = ServiceHealth { service_id: "web".into(), ..Default::default() };
        health.set_level(if self.state.has("starting") { Level::Changing } else { Level::Running });
        Ok(vec![health])
    }

    async fn command(&self, daemon_id: &str, command: MachineCommand) -> Result<(), Status> {
        if self.state.has("refuses") {
            return Err(Status::failed_precondition("no"));
        }
        self.commands.lock().push(action(daemon_id, command.daemon_only));
        if self.state.has("disconnects") { Err(Status::unavailable("no link")) } else { Ok(()) }
    }

    fn audit(&self, _: &str, _: String, _: &str) {}
}

fn action(node: &str, daemon_only: bool) -> String {
    format!("{} {node}", if daemon_only { "restart" } else { "reboot" })
}
