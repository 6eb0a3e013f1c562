//! Only the nodes of proxies get keys, and no name is ordered more often than the manual says. At
//! rest, each proxy has a certificate and exactly the running tasks for each name.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rcgen::{KeyPair, PublicKeyData as _};
use serde_json::Value;
use skep_https::simulated::Step;
use skep_objects::{labels, task::is_wanted};
use skep_proto::swarmkit::{Service, Task, TaskState};
use skep_store::Tables;
use x509_parser::{extensions::GeneralName, pem::parse_x509_pem};

use super::change::{Change, container, state};
use crate::{
    Violation,
    operator::https::ATTEMPTS_MAX,
    world::{
        World,
        acme::{SimulatedCa, UNKNOWN_NAME},
    },
};

/// The leader repeats its command more often than this.
const SILENCE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Https {
    /// The nodes to which a proxy was ever assigned.
    proxy_nodes: BTreeSet<String>,
}

/// Returns whether the task is a proxy's. In these histories, only the proxy has a mount.
fn is_proxy(task: &Task) -> bool {
    container(task.spec.as_deref()).is_some_and(|container| !container.mounts.is_empty())
}

fn runs(task: &Task) -> bool {
    state(task) == TaskState::Running && is_wanted(task)
}

impl Https {
    pub fn observe(&mut self, change: &Change) {
        let tasks = change.of::<Task>().filter_map(|(_, new)| new).filter(|task| is_proxy(task));
        self.proxy_nodes.extend(tasks.map(|task| task.node_id.clone()));
    }

    pub fn check(&self, world: &World) -> Result<(), Violation> {
        let Some(ca) = &world.ca else { return Ok(()) };
        for (machine, worker) in world.workers() {
            let has_keys = machine.proxy().is_some_and(|node| !node.state().file.is_empty());
            if has_keys && !self.proxy_nodes.contains(worker.id()) {
                return Err(violation!("{} has the keys, but no proxy", machine.host.name));
            }
        }
        check_orders(ca)
    }
}

/// Checks the orders that the CA has received. No history lasts an hour, and no certificate becomes
/// due for renewal in one.
fn check_orders(ca: &SimulatedCa) -> Result<(), Violation> {
    let (orders, renewals) = (ca.orders.lock(), ca.renewals.lock());
    let (mut failed, mut issued) = (BTreeMap::<&str, usize>::new(), BTreeMap::<&str, usize>::new());
    for order in orders.iter() {
        let name = order.name.as_str();
        let before = failed.entry(name).or_default();
        if *before >= ATTEMPTS_MAX {
            return Err(violation!("{name} is ordered after {before} orders without result"));
        }
        *before += 1;
        if matches!(order.step, Ok(Step::Issued(_))) {
            *before = 0;
            let count = issued.entry(name).or_default();
            *count += 1;
            if *count > 1 + renewals.get(name).unwrap_or(&0) {
                return Err(violation!("{name} has got {count} certificates without a request"));
            }
        }
    }
    Ok(())
}

pub fn check_at_rest(world: &World, tables: &Tables) -> Result<(), Violation> {
    let wanted = wanted_routes(tables);
    for (machine, worker) in world.workers() {
        let Some(node) = machine.proxy() else { continue };
        let (node, host) = (node.state(), &machine.host.name);
        let mut tasks = tables.all::<Task>().filter(|task| task.node_id == worker.id());
        if !tasks.any(|task| is_proxy(task) && runs(task)) {
            if node.last_command_at.is_some_and(|at| world.now() < at + SILENCE) {
                return Err(violation!("{host} has no proxy, and still gets its file"));
            }
            continue;
        }
        // The first line is a comment.
        let text = node.file.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        let file: Value =
            serde_json::from_slice(text).map_err(|_| violation!("{host} has no file"))?;
        let found = routes(&file["http"]);
        if found != wanted {
            return Err(violation!("{host} has the routes {found:?}, not {wanted:?}"));
        }
        let mut names = wanted.keys().filter(|name| can_be_ordered(tables, name));
        if let Some(name) = names.find(|name| !has_certificate(&file, name)) {
            return Err(violation!("{host} has no certificate for {name}"));
        }
    }
    Ok(())
}

/// The URLs of the running tasks, by host name.
type Routes = BTreeMap<String, BTreeSet<String>>;

fn wanted_routes(tables: &Tables) -> Routes {
    let mut wanted = Routes::new();
    for service in tables.all::<Service>() {
        let label = service.spec.as_ref().and_then(|spec| labels::text(spec, labels::HTTPS));
        let tasks = tables.all::<Task>().filter(|task| task.service_id == service.id && runs(task));
        let addresses = tasks.flat_map(|task| &task.networks).flat_map(|at| &at.addresses);
        let ips = addresses.filter_map(|address| address.split('/').next());
        let urls = BTreeSet::from_iter(ips.map(|ip| format!("http://{ip}:80")));
        let names = label.into_iter().flat_map(|text| text.split(','));
        wanted.extend(names.map(|name| (name.to_owned(), urls.clone())));
    }
    wanted
}

fn routes(http: &Value) -> Routes {
    let route = |router: &Value| {
        let name = router["rule"].as_str()?.strip_prefix("Host(`")?.strip_suffix("`)")?;
        let servers = &http["services"][router["service"].as_str()?]["loadBalancer"]["servers"];
        let urls = servers.as_array().into_iter().flatten().filter_map(|at| at["url"].as_str());
        Some((name.to_owned(), urls.map(str::to_owned).collect()))
    };
    http["routers"].as_object().into_iter().flat_map(|all| all.values()).filter_map(route).collect()
}

fn can_be_ordered(tables: &Tables, name: &str) -> bool {
    let record = skep_records::https::certificate(tables, name).ok().flatten();
    name != UNKNOWN_NAME
        && record
            .is_none_or(|record| record.issued.is_some() || record.attempts.len() < ATTEMPTS_MAX)
}

/// Whether the file has a certificate for the name, with its key.
fn has_certificate(file: &Value, name: &str) -> bool {
    let fits = |entry: &Value| {
        let (_, pem) = parse_x509_pem(entry["certFile"].as_str()?.as_bytes()).ok()?;
        let (leaf, key) = (pem.parse_x509().ok()?, KeyPair::from_pem(entry["keyFile"].as_str()?));
        let names = &leaf.subject_alternative_name().ok()??.value.general_names;
        let has_name = names.contains(&GeneralName::DNSName(name));
        Some(has_name && leaf.public_key().raw == key.ok()?.subject_public_key_info())
    };
    let mut entries = file["tls"]["certificates"].as_array().into_iter().flatten();
    entries.any(|entry| fits(entry) == Some(true))
}
