//! A proxy, and services whose host names change.

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use skep_objects::{https::PROXY_FOLDER, labels};
use skep_proto::{
    skep::{AcmeAccount, SiteCertificate},
    swarmkit::{
        GlobalService, Mount, Network, NetworkAttachmentConfig, Service, ServiceSpec, mount::Type,
        service_spec::Mode,
    },
};
use skep_store::{By, Tables};

use super::{
    calls::{Call, Request},
    specs,
};
use crate::{
    Simulation, Violation,
    plan::pick,
    world::{
        World,
        acme::{SimulatedCa, UNKNOWN_NAME},
    },
};

pub const PROXY: &str = "proxy";
/// The manual allows so many failed orders of a name in an hour.
pub const ATTEMPTS_MAX: usize = 4;
/// Each service with the names that it can have.
const SITES: [(&str, [&str; 3]); 2] = [
    ("site-a", ["a.example.org", "www.a.example.org", "old.a.example.org"]),
    ("site-b", ["b.example.org", "www.b.example.org", UNKNOWN_NAME]),
];

impl Simulation {
    /// Stores an account. Registering is not simulated.
    pub fn create_acme_account(&mut self) -> Result<(), Violation> {
        let leader = self.world.leader().and_then(|machine| machine.manager());
        let leader = leader.ok_or_else(|| violation!("there is no leader"))?;
        let store = leader.leader_services().https.store.clone();
        let stored = self.ask_leader(|_| async move {
            store.update(|tx| skep_records::save(tx, &AcmeAccount::default())).await.is_ok()
        })?;
        stored.then_some(()).ok_or_else(|| violation!("the account was not stored"))
    }
}

fn find<'t>(tables: &'t Tables, name: &str) -> Option<&'t Service> {
    tables.find_one::<Service>(By::Name(name.into())).map(|service| &**service)
}

pub fn random_call(world: &World, rng: &mut StdRng) -> Option<Call> {
    let (tables, ca) = (world.committed()?, world.ca.as_ref()?);
    if find(tables, PROXY).is_none() && rng.random() {
        return enable_proxy(tables, rng);
    }
    let (name, pool) = pick(rng, &SITES);
    let hosts = Vec::from_iter(pool.into_iter().filter(|_| rng.random_bool(0.6))).join(",");
    let set_names = |spec: &mut ServiceSpec| {
        if hosts.is_empty() {
            spec.annotations.get_or_insert_default().labels.remove(labels::HTTPS);
        } else {
            specs::set_label(spec, labels::HTTPS, &hosts);
        }
    };
    let Some(service) = find(tables, name) else {
        let mut spec = attached(name, specs::replicated(rng.random_range(1..=3)), tables, rng)?;
        specs::set_label(&mut spec, labels::DRAIN_DELAY, &format!("{:?}", specs::DRAIN_DELAY));
        set_names(&mut spec);
        let what = format!("create with [{hosts}]: {name}");
        return Some(Call::new(what, Request::CreateService(spec.into())));
    };
    if rng.random() {
        return Some(Call::update_service(&format!("set [{hosts}]"), service, set_names));
    }
    Some(renew(ca, &records(tables).choose(rng)?.name))
}

/// Returns a call that creates the proxy service. The proxy avoids one zone, so that some nodes
/// never get the keys.
fn enable_proxy(tables: &Tables, rng: &mut StdRng) -> Option<Call> {
    let mut spec = attached(PROXY, Mode::Global(GlobalService {}), tables, rng)?;
    specs::container_of(&mut spec).mounts.push(Mount {
        r#type: Type::Bind.into(),
        source: PROXY_FOLDER.into(),
        target: "/etc/traefik/skep".into(),
        readonly: true,
        ..Default::default()
    });
    let constraint = format!("node.labels.{}!={}", specs::ZONE_LABEL, specs::AVOIDED_ZONE);
    spec.task.as_mut()?.placement.get_or_insert_default().constraints.push(constraint);
    Some(Call::new("enable the proxy", Request::CreateService(spec.into())))
}

fn attached(name: &str, mode: Mode, tables: &Tables, rng: &mut StdRng) -> Option<ServiceSpec> {
    let mut spec = specs::service(name, mode, pick(rng, &specs::WORKING_SCRIPTS));
    let target = tables.find_one::<Network>(By::Name(specs::NETWORK.into()))?.id.clone();
    spec.task.as_mut()?.networks.push(NetworkAttachmentConfig { target, ..Default::default() });
    spec.update = Some(specs::random_update(rng));
    Some(spec)
}

fn records(tables: &Tables) -> impl Iterator<Item = SiteCertificate> {
    skep_records::list::<SiteCertificate>(tables, &[]).flatten()
}

fn renew(ca: &SimulatedCa, name: &str) -> Call {
    *ca.renewals.lock().entry(name.to_owned()).or_default() += 1;
    Call::new(format!("renew {name}"), Request::RenewCertificate(name.to_owned()))
}

/// Enables the proxy. After two failures, the next order would come later than a history lasts, so
/// the operator asks for it, as `skep doctor` advises.
pub fn repairs(world: &World, tables: &Tables, rng: &mut StdRng) -> Vec<Call> {
    let Some(ca) = &world.ca else { return Vec::new() };
    if find(tables, PROXY).is_none() {
        return Vec::from_iter(enable_proxy(tables, rng));
    }
    let has_proxy = ca.nodes.iter().any(|node| node.state().is_listening);
    let waits = |record: &SiteCertificate| {
        record.issued.is_none()
            && record.name != UNKNOWN_NAME
            && record.failures >= 2
            && record.retry_at > 0
            && record.attempts.len() < ATTEMPTS_MAX
    };
    let waiting = records(tables).filter(|record| has_proxy && waits(record));
    let call = |name: String| Call::new(format!("renew {name}"), Request::RenewCertificate(name));
    waiting.map(|record| call(record.name)).collect()
}
