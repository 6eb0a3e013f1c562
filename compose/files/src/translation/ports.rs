//! Published ports. A swarm opens them on all addresses, so one for a single address is left out.

use std::{collections::HashSet, net::IpAddr};

use skep_objects::{https_route, service::is_ingress_port};

use super::{
    draft::Draft,
    edit,
    networks::{Reach, is_on_host},
    report::Report,
};
use crate::{
    Error,
    forms::{Entry, port},
    tree::Node,
};

/// Changes `node`, which is a copy of the service with the given name in the swarm.
pub fn rewrite(
    name: &str,
    service: &Entry,
    reach: Reach,
    node: &mut Node,
    report: &mut Report,
) -> Result<(), Error> {
    let Some(ports) = service.get("ports") else { return Ok(()) };
    if is_on_host(service) {
        report.change(&ports, "has no effect on the host's network, as under Compose");
        edit::remove(node, &["ports"]);
        return Ok(());
    }
    let Reach::Address(default_address) = reach else {
        let what = "they are not published, because all networks of the service are internal";
        report.note(&ports, what, "");
        edit::remove(node, &["ports"]);
        return Ok(());
    };

    let (mut kept, mut seen) = (Vec::new(), HashSet::new());
    for entry in ports.items()? {
        let published = port::published(&entry)?;
        let Some(first) = published.first() else { continue };
        match address(&entry)?.or(default_address).filter(|address| !address.is_unspecified()) {
            // Files name `0.0.0.0` and `[::]` in two entries.
            None if seen.insert(published.clone()) => kept.push(entry.node.clone()),
            None => {}
            Some(address) if address.to_canonical().is_loopback() => {
                let target = first.target_port;
                let local = if first.published_port == 0 { target } else { first.published_port };
                let what = format!(
                    "port {target} is not published, because a swarm cannot limit it to {address}"
                );
                let instead = format!("reach it with 'skep port-forward {name} {local}:{target}'");
                report.note(&entry, what, instead);
            }
            Some(address) => {
                let why = format!("a swarm cannot limit port {} to {address}", first.target_port);
                report.lose(&entry, "host_ip", &why, "remove the address to open it on all");
            }
        }
    }
    edit::set(node, &["ports"], edit::list(&ports, kept));
    Ok(())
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
