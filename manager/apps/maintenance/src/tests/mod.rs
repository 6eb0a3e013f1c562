//! Updates and reboots with the real store, orchestrator, scheduler, deployer and backups, in
//! virtual time.

mod images;
mod long_work;
mod machines;
mod new_digests;
mod requests;
mod year;

use std::{collections::BTreeMap, ops::Deref, sync::Arc};

use parking_lot::Mutex;
use rand::{SeedableRng as _, rngs::StdRng};
use skep_backups::Backups;
use skep_ca::Clock;
use skep_deployments::Deployer;
use skep_doctor::Facts;
use skep_proto::{skep::*, swarmkit::Service};
use skep_raft_group::testing::TestGroup;
use skep_registry::{ImageDetails, RegistryError};
use skep_volumes::{
    Volumes,
    testing::{self, Spec, pass},
};
use tonic::{Status, codegen::http::StatusCode};

use crate::{Maintenance, Manager, Query, Registries, RegistriesHandle};

/// The answers of the fake registry and of the rest of the manager, and the requests they got.
#[derive(Default)]
struct Outside {
    /// By the repository and the tag.
    digests: BTreeMap<String, String>,
    /// By the digest.
    details: BTreeMap<String, ImageDetails>,
    /// By the repository and the tag.
    mirrored_digests: BTreeMap<String, String>,
    is_registry_down: bool,
    refuses_logins: bool,
    refuses_anonymous: bool,
    /// Whether a request for a digest takes a second.
    is_registry_slow: bool,
    /// The image and the login of each request for a digest.
    queries: Vec<String>,
    problem: Option<String>,
    /// How often the health of all services was computed.
    health_checks: usize,
    /// The nodes that were told to restart.
    commands: Vec<(String, MachineCommand)>,
    audited: Vec<String>,
}

#[derive(Clone)]
struct Fake {
    outside: Arc<Mutex<Outside>>,
    volumes: Volumes,
    clock: Clock,
}

impl Fake {
    fn decide<T>(&self, rule: impl FnOnce(&Facts<'_>) -> T) -> T {
        let (view, samples) = (self.volumes.store.view(), self.volumes.reports.samples());
        rule(&Facts {
            now: self.clock.now(),
            managers: &[],
            tables: Some(&view),
            samples: Some(&samples),
        })
    }
}

#[async_trait::async_trait]
impl Registries for Fake {
    async fn digest(&self, query: &Query) -> Result<String, RegistryError> {
        if self.outside.lock().is_registry_slow {
            pass(1).await;
        }
        let mut outside = self.outside.lock();
        outside.queries.push(format!("{} {}", query.image, query.registry_auth).trim().to_owned());
        let is_refused = match query.registry_auth.as_str() {
            "" => outside.refuses_anonymous,
            _ => outside.refuses_logins,
        };
        if is_refused && !outside.is_registry_down {
            let (host, text) = ("registry".into(), "denied".into());
            return Err(RegistryError::Refused { host, status: StatusCode::FORBIDDEN, text });
        }
        let digest = outside.digests.get(&query.image).filter(|_| !outside.is_registry_down);
        digest
            .cloned()
            .ok_or(RegistryError::Unreachable { host: "registry".into(), why: "down".into() })
    }

    async fn database_version(&self, query: &Query) -> Result<Option<String>, RegistryError> {
        Ok(self.details(query).await?.database_version)
    }

    async fn mirrored_digest(&self, query: &Query) -> Option<String> {
        self.outside.lock().mirrored_digests.get(&query.image).cloned()
    }

    async fn details(&self, query: &Query) -> Result<ImageDetails, RegistryError> {
        let digest = query.image.split_once('@').unwrap().1;
        Ok(self.outside.lock().details.get(digest).cloned().unwrap_or_default())
    }
}

#[async_trait::async_trait]
impl Manager for Fake {
    async fn problem(&self) -> Result<Option<String>, Status> {
        Ok(self.outside.lock().problem.clone())
    }

    async fn service_health(&self) -> Result<Vec<ServiceHealth>, Status> {
        self.outside.lock().health_checks += 1;
        Ok(self.decide(skep_doctor::health_with_sites).unwrap())
    }

    async fn command(&self, daemon_id: &str, command: MachineCommand) -> Result<(), Status> {
        let commands = &mut self.outside.lock().commands;
        if commands.last() != Some(&(daemon_id.to_owned(), command)) {
            commands.push((daemon_id.to_owned(), command));
        }
        Ok(())
    }

    fn audit(&self, action: &str, object: String, _: &str) {
        self.outside.lock().audited.push(format!("{action} {object}"));
    }
}

/// Three machines, whose leader also runs maintenance. The date is 08:00 UTC.
struct Swarm {
    base: testing::Swarm,
    maintenance: Maintenance,
    group: Arc<TestGroup>,
    fake: Fake,
}

impl Deref for Swarm {
    type Target = testing::Swarm;

    fn deref(&self) -> &testing::Swarm {
        &self.base
    }
}

impl Swarm {
    /// Starts a swarm with one service, which runs on node1. The first of `managers` is the leader.
    async fn with(first: Spec, managers: &[&str]) -> Swarm {
        let base = testing::Swarm::with(first).await;
        let (store, clock, volumes) =
            (base.store.clone(), base.clock.clone(), base.volumes.clone());
        let fake = Fake { outside: Arc::default(), volumes: volumes.clone(), clock: clock.clone() };
        let (registries, group) = (RegistriesHandle::default(), Arc::new(TestGroup::of(managers)));
        registries.set(fake.clone());

        let maintenance = Maintenance {
            group: group.clone(),
            reports: volumes.reports.clone(),
            deployer: Deployer::new(store.clone(), clock.clone(), StdRng::seed_from_u64(1)),
            backups: Backups {
                volumes,
                clock: clock.clone(),
                repositories: base.nodes.repository.clone(),
                state: base.nodes.repository.clone(),
                images: None,
            },
            store,
            clock,
            registries,
            manager: Arc::new(fake.clone()),
        };

        for node in ["node1", "node2", "node3"] {
            base.nodes.disk(node).machine =
                Some(MachineReport { has_systemd: true, ..Default::default() });
        }

        let mut swarm = Swarm { base, maintenance, group, fake };
        swarm.change_leader();
        pass(65).await;
        swarm
    }

    fn change_leader(&mut self) {
        self.base.change_leader();
        let (maintenance, rng) = (self.maintenance.clone(), StdRng::seed_from_u64(self.leaders));
        self.base.loops.spawn(maintenance.backups.clone().run(rng));
        self.base.loops.spawn(maintenance.deployer.clone().run());
        self.base.loops.spawn(maintenance.run());
    }

    fn outside(&self) -> parking_lot::MutexGuard<'_, Outside> {
        self.fake.outside.lock()
    }

    fn service(&self, name: &str) -> Arc<Service> {
        self.store.view().get_text::<Service>(&name.replace('_', "")).unwrap().clone()
    }

    /// The severity and the detail of each finding of this kind.
    fn findings(&self, id: &str) -> Vec<String> {
        let findings = self.fake.decide(skep_doctor::findings).into_iter();
        let found = findings.filter(|finding| finding.id.as_str() == id);
        found.map(|finding| format!("{:?}: {}", finding.severity, finding.detail)).collect()
    }

    /// The kinds of what receivers of notifications would hear of.
    fn news(&self) -> Vec<String> {
        let items = self.fake.decide(skep_doctor::for_notifications).unwrap().items;
        items.into_iter().map(|item| item.kind).collect()
    }

    /// Waits for at most an hour.
    async fn wait_for(&self, what: &str, condition: impl Fn(&Swarm) -> bool) {
        for _ in 0..3600 {
            if condition(self) {
                return;
            }
            pass(1).await;
        }
        let view = self.store.view();
        let updates = skep_records::image_updates::updates(&view);
        panic!("no {what}: {updates:?} {:?}", skep_records::reboots::round(&view));
    }
}

#[track_caller]
fn assert_one(texts: Vec<String>, parts: &[&str]) {
    assert!(texts.len() == 1 && parts.iter().all(|part| texts[0].contains(part)), "{texts:?}");
}
