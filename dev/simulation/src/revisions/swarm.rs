//! A leader with the product's store and control loops, also those of deployments, volumes and
//! updates.

use std::sync::Arc;

use rand::{SeedableRng as _, rngs::StdRng};
use skep_backups::Backups;
use skep_ca::Clock;
use skep_deployments::Deployer;
use skep_doctor::Facts;
use skep_maintenance::{Maintenance, Manager, RegistriesHandle};
use skep_objects::task::containers::{is_running, service, tasks_of};
use skep_proto::{
    skep::{MachineCommand, ServiceHealth},
    swarmkit::Service,
};
use skep_raft_group::testing::TestGroup;
use skep_test_swarm::Leader;
use skep_volumes::Volumes;
use tonic::Status;

use super::{
    machine::{Engine, Machine, NODE, Start},
    project::{DATABASE_IMAGE, STACK},
};
use crate::{backups::storage::Storage, world::registry::Registry};

pub struct Swarm {
    pub volumes: Volumes,
    pub deployer: Deployer,
    pub machine: Arc<Machine>,
    /// The number of the newest image of the database.
    pub published: u32,
    registry: Registry,
    leader: Leader,
}

impl Swarm {
    pub async fn new(clock: Clock, rng: &mut StdRng) -> Swarm {
        let leader = Leader::new(clock.clone(), StdRng::from_rng(rng), None);
        leader.create_swarm(&[NODE], 5).await;
        let machine = Arc::new(Machine::default());
        let volumes = Volumes {
            store: leader.store.clone(),
            reports: Default::default(),
            nodes: machine.clone(),
        };
        let deployer = Deployer::new(leader.store.clone(), clock, StdRng::from_rng(rng));
        let mut swarm = Swarm {
            volumes,
            deployer,
            machine,
            published: 0,
            registry: Registry::default(),
            leader,
        };
        swarm.publish();
        swarm.change_leader(rng);
        swarm
    }

    /// Starts all loops anew, with nothing in their memory.
    pub fn change_leader(&mut self, rng: &mut StdRng) {
        let (volumes, clock) = (self.volumes.clone(), self.leader.clock.clone());
        let store = volumes.store.clone();
        self.deployer = Deployer::new(store.clone(), clock.clone(), StdRng::from_rng(rng))
            .with_volumes(volumes.clone());
        let engine = Engine { machine: self.machine.clone(), volumes: volumes.clone() };
        self.leader.begin_leadership(Box::new(engine), StdRng::from_rng(rng));
        let (registries, storage) = (RegistriesHandle::default(), Arc::new(Storage::default()));
        registries.set(self.registry.clone());
        let maintenance = Maintenance {
            group: Arc::new(TestGroup::of(&["manager1"])),
            reports: volumes.reports.clone(),
            deployer: self.deployer.clone(),
            backups: Backups {
                volumes: volumes.clone(),
                clock: clock.clone(),
                repositories: storage.clone(),
                state: storage,
                images: None,
            },
            manager: Arc::new(Diagnosis { volumes: volumes.clone(), clock: clock.clone() }),
            store,
            clock,
            registries,
        };
        self.leader.loops.spawn(volumes.run(StdRng::from_rng(rng)));
        self.leader.loops.spawn(self.deployer.clone().run());
        self.leader.loops.spawn(maintenance.run());
    }

    /// Moves the tag of the database to a new image.
    pub fn publish(&mut self) {
        self.published += 1;
        self.registry.0.lock().insert(DATABASE_IMAGE.to_owned(), self.digest());
    }

    /// Returns the digest of the newest image of the database.
    pub fn digest(&self) -> String {
        format!("sha256:{:064}", self.published)
    }

    pub fn service(&self, key: &str) -> Option<Service> {
        service(&self.volumes.store.view(), &format!("{STACK}_{key}")).cloned()
    }

    /// Returns the code and configuration that each running task of a service has started with.
    pub fn running(&self, key: &str) -> Vec<Start> {
        let (view, Some(service)) = (self.volumes.store.view(), self.service(key)) else {
            return Vec::new();
        };
        let running = tasks_of(&view, &service).filter(|task| is_running(task));
        running.filter_map(|task| self.machine.start_of(task)).collect()
    }
}

/// The rest of the manager, as updates need it.
struct Diagnosis {
    volumes: Volumes,
    clock: Clock,
}

#[async_trait::async_trait]
impl Manager for Diagnosis {
    async fn problem(&self) -> Result<Option<String>, Status> {
        Ok(None)
    }

    async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status> {
        let (view, samples) = (self.volumes.store.view(), self.volumes.reports.samples());
        let facts = Facts {
            now: self.clock.now(),
            managers: &[],
            tables: Some(&view),
            samples: Some(&samples),
        };
        Ok(skep_doctor::health_with_sites(&facts).unwrap_or_default())
    }

    async fn command(&self, _: &str, _: MachineCommand) -> Result<(), Status> {
        Ok(())
    }

    fn audit(&self, _: &str, _: String, _: &str) {}
}
