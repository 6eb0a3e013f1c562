//! Checks everything that a plan creates or updates by the rules of the Control service, before
//! anything is written.

use std::collections::{HashMap, HashSet};

use skep_access::{name_conflicts, spec::Checker};
use skep_control::control::{errors::ControlError, network, service, validate};
use skep_deployer::{
    Plan, Refused, Write,
    payload::{Kind, Payload},
    references::{by_id, container, without_missing},
};
use skep_objects::{
    https::https_route::password_secret, labels::HTTPS_PASSWORD, network::local_ports,
    node::is_engine, volumes::spec_name,
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{ChangeAction, DeploymentPlan, SpecChange},
    swarmkit::{Node, Service, ServiceSpec, container_spec::PullOptions},
};
use skep_store::{By, Tables};

/// Returns the first thing that the managers would refuse.
pub(crate) fn plan(tables: &Tables, plan: &Plan) -> Result<(), Refused> {
    for write in &plan.writes {
        let checked = match write {
            Write::CreateNetwork(spec) => network::new(String::new(), &Some(spec.clone()))
                .and_then(|new| network::fits(tables, &new)),
            Write::CreatePayload(payload) => new_payload(payload),
            _ => Ok(()),
        };
        checked.map_err(|why| Refused(format!("cannot {}: {why}", write.describe())))?;
    }
    for spec in plan.replacing_networks() {
        network::new(String::new(), &Some(spec.clone()))
            .map_err(|why| Refused(format!("cannot replace a network: {why}")))?;
    }
    let kind = skep_deployer::spec_change(&plan.changes);
    for change in &plan.changes.services {
        let Some(spec) = &change.new else { continue };
        let whole = plan.with_ids(tables, spec)?;
        let mut existing = without_missing(spec, tables);
        // Fixed addresses say nothing about a network that is replaced.
        for config in existing.task.iter_mut().flat_map(|task| &mut task.networks) {
            let mut replaced = plan.replacing_networks().flat_map(|it| &it.annotations);
            if replaced.any(|network| network.name == config.target) {
                config.addresses.clear();
            }
        }
        let mut existing = by_id(&existing, tables)?;
        if password_secret(spec).is_some_and(|name| creates_secret(plan, name)) {
            existing.annotations.get_or_insert_default().labels.remove(HTTPS_PASSWORD);
        }
        let old = tables.find_one::<Service>(By::Name(change.name.clone()));
        let old = old.filter(|_| change.action() == ChangeAction::Update).map(|old| &**old);
        service_spec(tables, old, whole, &existing, kind)
            .map_err(|why| Refused(format!("service {}: {why}", change.name)))?;
    }
    local_ports_are_free(tables, &plan.changes)?;
    skep_deployer::check_data_groups(tables, &plan.changes)
}

/// Refuses a port on one address that a service outside the plan uses, if the swarm has only one
/// node for both.
fn local_ports_are_free(tables: &Tables, plan: &DeploymentPlan) -> Result<(), Refused> {
    let mut added = HashMap::new();
    for change in &plan.services {
        let old = HashSet::<_>::from_iter(
            change.old.iter().flat_map(local_ports::of).map(|it| it.socket()),
        );
        let new = change.new.iter().flat_map(local_ports::of).map(|port| port.socket());
        added.extend(
            new.filter(|socket| !old.contains(socket)).map(|socket| (socket, &change.name)),
        );
    }
    if added.is_empty() || tables.all::<Node>().filter(|node| is_engine(node)).nth(1).is_some() {
        return Ok(());
    }

    let changed = plan.services.iter().filter(|change| change.action() != ChangeAction::Keep);
    let changed = HashSet::<_>::from_iter(changed.map(|change| change.name.as_str()));
    for other in tables.all::<Service>() {
        let Some(spec) = other.spec.as_ref().filter(|it| !changed.contains(spec_name(it))) else {
            continue;
        };
        let taken =
            local_ports::of(spec).into_iter().find_map(|port| added.get_key_value(&port.socket()));
        if let Some(((address, _), name)) =
            taken.filter(|_| !local_ports::nodes_of(tables, other).is_empty())
        {
            let other = spec_name(spec);
            return Err(Refused(format!(
                "service {name}: {other} has the port {address}. Stop that service or choose another port; if you have renamed it, add --remove-orphans"
            )));
        }
    }
    Ok(())
}

/// Refuses a plan whose names conflict with others on the proxy's network, and returns a warning
/// for each conflict on another network.
pub(crate) fn names(tables: &Tables, plan: &Plan) -> Result<Vec<String>, Refused> {
    let specs = plan.changes.services.iter().flat_map(|change| &change.new);
    let specs: Vec<_> = specs.map(|spec| plan.with_ids(tables, spec)).collect::<Result<_, _>>()?;
    let specs = Vec::from_iter(&specs);
    name_conflicts::check_proxy_network(tables, &specs).map_err(|why| Refused(why.to_string()))?;
    Ok(name_conflicts::described(tables, &specs))
}

/// Checks the networks and services that a plan creates or changes by the policy of the stack. The
/// transactions that write the services do so again.
pub(crate) fn allowed(tables: &Tables, stack: &str, plan: &Plan) -> Result<(), ControlError> {
    let mut specs = Vec::new();
    let credentials: HashMap<u32, &String> = (plan.credentials.iter())
        .flat_map(|entry| entry.services.iter().map(|index| (*index, &entry.registry_auth)))
        .collect();
    for (index, change) in (0..).zip(&plan.changes.services) {
        let Some(spec) = &change.new else { continue };
        let mut spec =
            plan.with_ids(tables, spec).map_err(|Refused(why)| ControlError::argument(why))?;
        if let Some(auth) = credentials.get(&index)
            && let Some(container) = spec.task.as_deref_mut().and_then(container)
        {
            container.pull_options = Some(PullOptions { registry_auth: (*auth).clone() });
        }
        let old = tables.find_one::<Service>(By::Name(change.name.clone()));
        specs.push((old.and_then(|old| old.spec.as_ref()), spec));
    }
    let networks = plan.writes.iter().filter_map(|write| match write {
        Write::CreateNetwork(spec) => Some(spec),
        _ => None,
    });
    let networks = networks.chain(plan.replacing_networks());
    Ok(Checker::new(tables, stack)
        .with_names()
        .deployment(networks, specs.iter().map(|(old, spec)| (*old, spec)))?)
}

fn creates_secret(plan: &Plan, name: &str) -> bool {
    plan.writes.iter().any(|write| {
        matches!(write, Write::CreatePayload(new) if new.kind == Kind::Secret && new.name == name)
    })
}

fn new_payload(payload: &Payload) -> Result<(), ControlError> {
    match payload.kind {
        Kind::Secret => validate::secret_spec(&payload.secret_spec()).map(drop)?,
        Kind::Config => validate::config_spec(&payload.config_spec()).map(drop)?,
    }
    Ok(())
}

/// Validates a service spec of a plan. `existing` is the spec without its references to objects
/// that the plan creates. The plan has already checked the ports.
fn service_spec(
    tables: &Tables,
    old: Option<&Service>,
    whole: ServiceSpec,
    existing: &ServiceSpec,
    kind: SpecChange,
) -> Result<(), ControlError> {
    let whole = Some(whole);
    let now = Timestamp::default();
    let spec = validate::service_spec(&whole)?;
    if let Some(old) = old {
        service::next_service(tables, old, spec, kind, 0, now)?;
    } else {
        service::new_service(tables, String::new(), spec, now)?;
    }
    service::has_what_it_needs(tables, existing)
}
