//! Published ports. An engine opens those of a task on all addresses, so the ports for a single
//! address go into a label, for the node's `skepd`.

use std::{
    collections::{BTreeSet, HashSet},
    net::IpAddr,
};

use skep_objects::{
    https::https_route,
    labels::{LOCAL_PORTS, STICKY},
    network::local_ports::{LocalPort, PORTS_MAX},
    service::is_ingress_port,
};
use skep_proto::swarmkit::{PortConfig, port_config::Protocol};

use super::{
    Context,
    draft::Draft,
    edit, fields,
    groups::{has_opted_out, is_spread},
    networks::{self, Reach, is_on_host},
    report::Report,
};
use crate::{
    Error,
    forms::{Entry, port},
    tree::Node,
};

/// Changes `node`, which is a copy of `service`.
pub fn rewrite(
    service: &Entry,
    reach: Reach,
    node: &mut Node,
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    let Some(ports) = service.get("ports") else { return Ok(()) };
    if is_on_host(service) {
        report.change(&ports, "has no effect on the host's network, as under Compose");
        edit::remove(node, &["ports"]);
        return Ok(());
    }
    if let Some(owner) = networks::owner(service, report)
        && ports.items()?.next().is_some()
    {
        report.refuse(&ports, format_args!("it uses the network of {owner}: move the ports there"));
    }
    let Reach::Address(default_address) = reach else {
        let what = "they are not published, because all networks of the service are internal";
        report.note(&ports, what, "");
        edit::remove(node, &["ports"]);
        return Ok(());
    };

    let (mut kept, mut seen, mut local) = (Vec::new(), HashSet::new(), BTreeSet::new());
    for entry in ports.items()? {
        let published = port::published(&entry)?;
        match address(&entry)?.or(default_address).filter(|address| !address.is_unspecified()) {
            // Files name `0.0.0.0` and `[::]` in two entries.
            None if seen.insert(published.clone()) => kept.push(entry.node.clone()),
            None => {}
            Some(address) => local.extend(on_address(&entry, address, &published, context, report)),
        }
    }
    edit::set(node, &["ports"], edit::list(&ports, kept));

    if local.len() > PORTS_MAX {
        return Err(ports.refuse(format_args!("more than {PORTS_MAX} ports on one address")));
    }
    if !local.is_empty() {
        let text = Vec::from_iter(local.iter().map(LocalPort::to_string)).join(",");
        fields::set_service_label(node, LOCAL_PORTS, edit::text(&ports, text))?;
    }
    Ok(())
}

/// Returns the ports of an entry for one address, or none if they cannot be opened.
fn on_address(
    entry: &Entry,
    address: IpAddr,
    published: &[PortConfig],
    context: &Context,
    report: &mut Report,
) -> Vec<LocalPort> {
    let Some(first) = published.first() else { return Vec::new() };
    let target = first.target_port;
    let (why, instead) = if report.ignores("host_ip") {
        report.lose(entry, "host_ip", "", "");
        return Vec::new();
    } else if context.has_stock_managers {
        ("a manager is stock or older", "upgrade all managers")
    } else if first.published_port == 0 {
        ("it has no number on the node", "write ADDRESS:PORT:TARGET")
    } else if first.protocol() == Protocol::Sctp {
        ("SCTP cannot be limited to one address", "remove the address to open it on all")
    } else {
        report.change(entry, format!("port {target} is open on {address} of the task's node"));
        let local = |port: &PortConfig| {
            Some(LocalPort {
                address: (address, port.published_port.try_into().ok()?).into(),
                target: port.target_port.try_into().ok()?,
                is_udp: port.protocol() == Protocol::Udp,
            })
        };
        return published.iter().filter_map(local).collect();
    };

    // The application still works without a port for its own machine.
    let what = format!("port {target} is not open on {address}, because {why}");
    if address.to_canonical().is_loopback() {
        report.note(entry, what, instead);
    } else {
        report.lose(entry, "host_ip", &what, instead);
    }
    Vec::new()
}

/// Keeps a service with a port on one address on its node, where the clients of that port are.
pub fn keep_in_place(draft: &mut Draft) {
    if draft.label(LOCAL_PORTS).is_some() && !is_spread(draft) && !has_opted_out(draft) {
        draft.labels().entry(STICKY.into()).or_insert_with(|| "true".into());
    }
}

/// Publishes no port that leads past the password or the allowed addresses of a site.
pub fn close_those_of_protected_sites(draft: &mut Draft, report: &mut Report) {
    for port in https_route::open_ports(&draft.spec) {
        let entry = draft.entry.get("ports").unwrap_or(draft.entry.clone());
        let what = format!("port {port} is not published, because only the proxy checks visitors");
        report.note(&entry, what, "");
    }
    https_route::close_ports(None, &mut draft.spec);
}

/// Returns the entries of a service that publish ports in ingress mode, each with its first target.
pub fn ingress_entries<'t>(service: &Entry<'t>) -> Result<Vec<(Entry<'t>, u32)>, Error> {
    let Some(ports) = service.get("ports").filter(|_| !is_on_host(service)) else {
        return Ok(Vec::new());
    };
    let (mut found, mut seen) = (Vec::new(), HashSet::new());
    for entry in ports.items()? {
        let published = port::published(&entry)?;
        let is_open = address(&entry)?.is_none_or(|address| address.is_unspecified());
        if let Some(first) = published.first().filter(|first| is_open && is_ingress_port(first))
            && seen.insert(published.clone())
        {
            found.push((entry, first.target_port));
        }
    }
    Ok(found)
}

fn address(entry: &Entry) -> Result<Option<IpAddr>, Error> {
    let address = match entry.node.as_map() {
        None => port::short(&entry.scalar()?).map(|published| published.address),
        Some(_) => {
            let text = entry.read("host_ip", Entry::text)?.filter(|text| !text.is_empty());
            text.map(port::parse_address).transpose()
        }
    };
    address.map_err(|cause| entry.refuse(cause))
}
