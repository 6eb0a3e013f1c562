//! Fixed addresses: those that a service names for its one task, as with `ipv4_address`.
//!
//! They are stored in the spec's attachments to networks. Like a host port, such an address belongs
//! to all tasks of the slot, and only one of them runs at a time. So a new task can be prepared
//! while the old one runs, and does not wait for one on a lost node.

use std::net::IpAddr;

use ipnet::IpNet;
use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    IpamConfig, NetworkAttachmentConfig, ServiceSpec, Task, service_spec::Mode,
    update_config::UpdateOrder,
};

use crate::{
    labels::{self, AUTOSCALE_MAX, CANARY, RESERVED_ADDRESSES},
    network::dns_names::attachments,
    task::{is_of_job, is_wanted},
};

/// Parses an address with or without a prefix length.
pub fn parse(text: &str) -> Option<IpAddr> {
    text.parse::<IpNet>().map(|net| net.addr()).or_else(|_| text.parse()).ok()
}

/// Returns the fixed addresses of a spec, each with its network as the spec names it.
pub fn of(spec: &ServiceSpec) -> impl Iterator<Item = (&str, IpAddr)> {
    attachments(spec).flat_map(|config| {
        config.addresses.iter().filter_map(|text| Some((config.target.as_str(), parse(text)?)))
    })
}

/// Returns the addresses that the allocator must not choose on the networks of a spec: its own, and
/// those of the other services of its project, which may not exist yet.
pub fn reserved(spec: &ServiceSpec) -> impl Iterator<Item = (&str, IpAddr)> {
    let listed = labels::text(spec, RESERVED_ADDRESSES).into_iter().flat_map(|all| all.split(','));
    let on_each_network =
        |address| attachments(spec).map(move |config| (config.target.as_str(), address));
    of(spec).chain(listed.filter_map(parse).flat_map(on_each_network))
}

/// Whether two tasks may have the same fixed address, because one replaces the other.
pub fn may_share(one: &Task, other: &Task) -> bool {
    // The runs of a scheduled job may overlap.
    let is_same_run = one.job_iteration == other.job_iteration;
    !one.service_id.is_empty()
        && (&one.service_id, one.slot) == (&other.service_id, other.slot)
        && (one.slot > 0 || is_of_job(one))
        && (is_same_run || !is_wanted(one) || !is_wanted(other))
}

/// Gives `next` the fixed addresses of `current` on each network on which it names none. Docker's
/// API has no field for them, so each update through it lacks them.
pub fn keep(current: &ServiceSpec, next: &mut ServiceSpec) {
    let keep_on = |config: &mut NetworkAttachmentConfig| {
        let old = attachments(current).find(|old| old.target == config.target);
        if let Some(old) = old.filter(|_| config.addresses.is_empty()) {
            config.addresses.clone_from(&old.addresses);
        }
    };
    if of(current).next().is_some() {
        next.networks.iter_mut().for_each(keep_on);
        next.task.iter_mut().flat_map(|task| &mut task.networks).for_each(keep_on);
    }
}

/// Fails if a spec has a fixed address, and could run two tasks at once.
pub fn check_one_task(spec: &ServiceSpec) -> Result<(), InvalidValue> {
    let Some((_, address)) = of(spec).next() else { return Ok(()) };
    let is_single = match spec.mode {
        Some(Mode::Replicated(mode)) => mode.replicas <= 1,
        Some(Mode::ReplicatedJob(job)) => job.total_completions <= 1,
        _ => false,
    };
    let mut configs = spec.update.iter().chain(&spec.rollback);
    let label = [AUTOSCALE_MAX, CANARY].into_iter().find(|it| labels::text(spec, it).is_some());

    let remedy = if !is_single {
        "run one replica".to_owned()
    } else if let Some(label) = label {
        format!("remove the label {label}")
    } else if configs.any(|config| config.order() == UpdateOrder::StartFirst) {
        "use the order stop-first for updates and rollbacks".to_owned()
    } else {
        return Ok(());
    };
    Err(InvalidValue::new(format!(
        "only one task at a time can have the fixed address {address}; {remedy}, or remove the \
         address from the Compose file"
    )))
}

/// Fails unless a task can have the address in a network with these configured subnets.
pub fn check_in_subnet(
    address: IpAddr,
    network: &str,
    configs: &[IpamConfig],
) -> Result<(), InvalidValue> {
    let subnets = configs.iter().filter_map(|it| Some((it.subnet.parse::<IpNet>().ok()?, it)));
    // A subnet such as 0.0.0.0/26 gives only a size.
    let subnets = Vec::from_iter(subnets.filter(|(net, _)| !net.addr().is_unspecified()));
    let refuse = |why: String| Err(InvalidValue::new(format!("the fixed address {address} {why}")));
    if subnets.is_empty() {
        return refuse(format!(
            "needs a network with a subnet of your choice; give {network} one, as under \
             'ipam.config' in a Compose file"
        ));
    }
    let Some((net, config)) = subnets.iter().find(|(net, _)| net.contains(&address)) else {
        let all = Vec::from_iter(subnets.iter().map(|(net, _)| net.to_string())).join(", ");
        return refuse(format!("is outside network {network}; choose one in {all}"));
    };

    let pool = config.range.parse::<IpNet>().unwrap_or(*net);
    let is_for_hosts =
        |it: &IpAddr| *it != net.network() && (it.is_ipv6() || *it != net.broadcast());
    let is_reserved = |it: &IpAddr| config.reserved.values().any(|text| parse(text) == Some(*it));
    let mut free = [pool.network()].into_iter().chain(pool.hosts()).filter(is_for_hosts);
    let gateway = parse(&config.gateway).or_else(|| free.find(|it| !is_reserved(it)));

    if gateway == Some(address) {
        refuse(format!("is the gateway of network {network}; choose another"))
    } else if !is_for_hosts(&address) || is_reserved(&address) {
        refuse(format!("is reserved in network {network}; choose another"))
    } else if address.is_ipv6() && free.find(|it| Some(*it) != gateway) == Some(address) {
        refuse(format!(
            "is the one that each engine takes for itself in network {network}; choose another"
        ))
    } else {
        Ok(())
    }
}
