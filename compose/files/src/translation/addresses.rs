//! The addresses of a project: the subnets of its former bridges, and fixed addresses.
//!
//! A project with a fixed address has no virtual IPs. Its names must resolve to these addresses,
//! and a connection through a virtual IP would come from the node's address instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use skep_objects::{
    labels::RESERVED_ADDRESSES,
    network::fixed_addresses::{self, check_in_subnet, check_one_task},
    service::spec_needs_ingress,
};
use skep_proto::swarmkit::{IpamConfig, NetworkSpec, ServiceSpec, endpoint_spec::ResolutionMode};

use super::{ComposeProject, Context, draft::Draft, report::Report};
use crate::{
    Error, Objects,
    forms::Entry,
    objects::{Stack, network_name},
    tree::Node,
};

const FIELDS: [&str; 2] = ["ipv4_address", "ipv6_address"];

/// Gives each network the subnets that its bridge had, unless the file has one of that family.
pub fn keep_subnets(networks: &mut [NetworkSpec], context: &Context) {
    let is_ipv6 = |subnet: &str| subnet.contains(':');
    for kept in context.record.adoption.iter().flat_map(|adoption| &adoption.subnets) {
        let Some(spec) = networks.iter_mut().find(|spec| name(spec) == kept.network) else {
            continue;
        };
        let has_family =
            configs(spec).iter().any(|it| is_ipv6(&it.subnet) == is_ipv6(&kept.subnet));
        if !has_family && (spec.ipv6_enabled || !is_ipv6(&kept.subnet)) {
            spec.ipam.get_or_insert_default().configs.push(IpamConfig {
                subnet: kept.subnet.clone(),
                gateway: kept.gateway.clone(),
                range: kept.range.clone(),
                ..Default::default()
            });
        }
    }
}

/// Gives the services their fixed addresses. Each service also reserves those of the whole project,
/// because it may be created before the one that needs an address.
pub fn fix(
    project: &ComposeProject,
    stack: &Stack,
    drafts: &mut [Draft],
    objects: &Objects,
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    let mut owners = BTreeMap::new();
    for draft in drafts.iter_mut() {
        for (network, address, entry) in written(stack, &draft.entry, context, report)? {
            // The leader checks an external network.
            let own = objects.networks.iter().find(|spec| name(spec) == network);
            if let Some(Err(why)) =
                own.map(|spec| check_in_subnet(address, &network, configs(spec)))
            {
                report.refuse(&entry, why);
            } else if let Some(other) = owners.insert(address, draft.key) {
                report.refuse(&entry, format_args!("{other} has {address} too; choose another"));
            }

            let attachments = draft.task.networks.iter_mut().filter(|it| it.target == network);
            attachments.for_each(|attachment| attachment.addresses.push(address.to_string()));
            let spec = ServiceSpec { networks: draft.task.networks.clone(), ..draft.spec.clone() };
            if let Err(why) = check_one_task(&spec) {
                report.refuse(&entry, why);
            }
            report
                .change(&entry, "its one task has this address; an update stops the old one first");
        }
    }

    let mut all = of_left_out(project, context, report);
    all.extend(owners.into_keys());
    if !all.is_empty() {
        let listed = Vec::from_iter(all.iter().map(IpAddr::to_string)).join(",");
        for draft in drafts {
            draft.labels().insert(RESERVED_ADDRESSES.into(), listed.clone());
        }
    }
    Ok(())
}

/// Whether the service is in a project with a fixed address.
pub fn is_in_fixed_project(draft: &Draft) -> bool {
    draft.label(RESERVED_ADDRESSES).is_some()
}

/// Lets the name of a service in such a project resolve to its tasks, unless it needs a virtual IP.
pub fn resolve_to_tasks(draft: &mut Draft) {
    let mode = draft.entry.get("deploy").and_then(|deploy| deploy.get("endpoint_mode"));
    if is_in_fixed_project(draft) && mode.is_none() && !spec_needs_ingress(&draft.spec) {
        draft.spec.endpoint.get_or_insert_default().set_mode(ResolutionMode::Dnsrr);
    }
}

/// Reads the fixed addresses of a service, each with the name of its network.
fn written<'t>(
    stack: &Stack,
    service: &Entry<'t>,
    context: &Context,
    report: &mut Report,
) -> Result<Vec<(String, IpAddr, Entry<'t>)>, Error> {
    let mut found = Vec::new();
    let networks = service.get("networks").and_then(|all| all.entries().ok());
    for (key, network) in networks.into_iter().flatten() {
        for field in FIELDS {
            let Some(entry) = network.get(field) else { continue };
            let text = entry.text()?;
            if text.is_empty() {
                continue;
            }
            if report.ignores(field) || context.has_stock_managers {
                let why = "a manager is stock, and would drop it in an update";
                report.lose(&entry, field, why, "finish the takeover");
                continue;
            }
            match text.parse::<IpAddr>() {
                Ok(address) if address.is_ipv4() == (field == FIELDS[0]) => {
                    found.push((network_name(stack, key, &network)?, address, entry));
                }
                _ => report.refuse(&entry, format_args!("'{text}' is no address of this family")),
            }
        }
    }
    Ok(found)
}

/// Returns the fixed addresses of the services that this deployment leaves out.
fn of_left_out(project: &ComposeProject, context: &Context, report: &Report) -> BTreeSet<IpAddr> {
    let inactive = project.inactive_services();
    let running = inactive.iter().filter_map(|name| context.running.get(name));
    let running = running.flat_map(fixed_addresses::of).map(|(_, address)| address);

    let services = project.project.unselected_services.values();
    let networks = services.filter_map(|service| service.get("networks")?.as_map());
    let fields = Vec::from_iter(FIELDS.into_iter().filter(|field| !report.ignores(field)));
    let nodes = networks.flat_map(|all| all.values());
    let nodes = nodes.flat_map(|network| fields.iter().filter_map(|field| network.get(field)));
    let written = nodes.filter_map(Node::as_text).filter_map(|text| text.parse().ok());
    running.chain(written).collect()
}

fn name(spec: &NetworkSpec) -> &str {
    spec.annotations.as_ref().map_or("", |annotations| &annotations.name)
}

fn configs(spec: &NetworkSpec) -> &[IpamConfig] {
    spec.ipam.as_ref().map_or(&[], |ipam| &ipam.configs)
}
