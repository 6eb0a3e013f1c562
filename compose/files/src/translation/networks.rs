//! The networks of a project: their drivers, `network_mode`, and that of the proxy.

use std::net::IpAddr;

use skep_objects::{
    https::{is_routed, proxy, sites},
    labels::HTTPS,
};
use skep_proto::{skep::ProjectNetwork, swarmkit::NetworkAttachmentConfig};

use super::{Context, draft::Draft, edit, report::Report};
use crate::{
    Error, Objects,
    forms::{Entry, port},
    names,
    tree::Node,
};

const HOST: &str = "host";
/// The options of the driver `bridge`, which an overlay does not have.
const BRIDGE_OPTIONS: &str = "com.docker.network.bridge.";
/// The option with the address of ports that name none.
const BINDING_OPTION: &str = "com.docker.network.bridge.host_binding_ipv4";

/// How far the published ports of a service reach under Compose, by its networks.
#[derive(Clone, Copy)]
pub enum Reach {
    /// All its networks are internal.
    Nowhere,
    /// A port without an address gets this one, if any.
    Address(Option<IpAddr>),
}

/// Reads what the networks of a service say about its ports.
pub fn reach(root: &Entry, service: &Entry, context: &Context) -> Result<Reach, Error> {
    if service.node.get("network_mode").and_then(Node::as_text) == Some("none") {
        return Ok(Reach::Nowhere);
    }
    let mut keys = match service.get("networks") {
        Some(all) if all.node.as_map().is_some() => {
            all.entries()?.map(|(key, _)| key.to_owned()).collect()
        }
        Some(all) => all.texts()?.into_iter().map(|key| key.to_string()).collect(),
        None => Vec::new(),
    };
    if keys.is_empty() {
        keys.push("default".to_owned());
    }

    let mut reach = Reach::Nowhere;
    for key in keys {
        let network = root.get("networks").and_then(|all| all.get(&key));
        let field = |name: &str| network.as_ref()?.get(name);
        let is_set = |name: &str| field(name).is_some_and(|flag| flag.boolean() == Ok(true));
        let old_name = field("external").and_then(|external| external.get("name"));
        let is_internal = if is_set("external") || old_name.is_some() {
            let name = old_name.or_else(|| field("name")).and_then(|name| name.node.as_text());
            context.internal_networks.contains(name.unwrap_or(&key))
        } else {
            is_set("internal")
        };
        if is_internal {
            continue;
        }

        // The engine binds by one of the networks. The narrowest one is safe.
        if let Some(option) = field("driver_opts").and_then(|all| all.get(BINDING_OPTION)) {
            let address = port::parse_address(option.text()?).map_err(|why| option.refuse(why))?;
            if !address.is_unspecified() {
                return Ok(Reach::Address(Some(address)));
            }
        }
        reach = Reach::Address(None);
    }
    Ok(reach)
}

/// Removes the options of a bridge, and refuses those that keep traffic out.
fn remove_bridge_options(
    network: &Entry,
    node: &mut Node,
    report: &mut Report,
) -> Result<(), Error> {
    let Some(options) = network.get("driver_opts") else { return Ok(()) };
    for (name, option) in options.entries()? {
        let instead = match (name.strip_prefix(BRIDGE_OPTIONS), option.boolean()) {
            (Some("enable_icc"), Ok(false)) => "give each service a network of its own",
            (Some("enable_ip_masquerade"), Ok(false)) | (Some("inhibit_ipv4"), Ok(true)) => {
                "write 'internal: true'"
            }
            (Some("gateway_mode_ipv4" | "gateway_mode_ipv6"), _)
                if option.node.as_text() == Some("routed") =>
            {
                "write 'internal: true'"
            }
            _ => continue,
        };
        report.lose(&option, "driver_opts", "an overlay network cannot follow it", instead);
    }
    if let Some(options) = edit::get_mut(node, &["driver_opts"]).and_then(Node::as_map_mut) {
        options.retain(|name, _| !name.starts_with(BRIDGE_OPTIONS));
    }
    Ok(())
}

/// Makes the declared networks span the nodes.
pub fn rewrite_declared(
    stack: &str,
    root: &Entry,
    tree: &mut Node,
    report: &mut Report,
) -> Result<(), Error> {
    let Some(networks) = root.get("networks") else { return Ok(()) };
    for (key, network) in networks.entries()? {
        let Some(node) = edit::get_mut(tree, &["networks", key]) else { continue };
        if network.get("external").is_some_and(|external| external.boolean() != Ok(false)) {
            continue;
        }

        if network.get("name").is_none() {
            edit::set(node, &["name"], edit::text(&network, names::dns_label(stack, key)));
        }
        remove_bridge_options(&network, node, report)?;

        // Remove the drivers that work only on one machine.
        let Some(driver) = network.get("driver") else { continue };
        match driver.text()? {
            "bridge" => {
                report.change(&driver, "becomes an overlay network, which reaches all nodes");
            }
            name @ ("macvlan" | "ipvlan" | "host") => {
                let why =
                    format!("a network of the driver {name} needs a configuration on each node");
                report.lose(&driver, "driver", &why, "create it there and declare it as external");
                edit::remove(node, &["driver_opts"]);
                edit::remove(node, &["ipam"]);
            }
            _ => continue,
        }
        edit::remove(node, &["driver"]);
    }
    Ok(())
}

pub fn is_on_host(service: &Entry) -> bool {
    service.node.get("network_mode").and_then(Node::as_text) == Some(HOST)
}

/// Returns the key of the service whose network this one joins, unless the user has dropped that.
pub fn owner<'t>(service: &Entry<'t>, report: &Report) -> Option<&'t str> {
    let mode = service.node.get("network_mode")?.as_text()?;
    mode.strip_prefix("service:").filter(|_| !report.ignores("network_mode"))
}

/// Replaces `network_mode` by a network.
pub fn rewrite_mode(
    stack: &str,
    key: &str,
    service: &Entry,
    tree: &mut Node,
    report: &mut Report,
) -> Result<(), Error> {
    let Some(mode) = service.get("network_mode") else { return Ok(()) };
    let (name, flag) = match mode.text()? {
        "" => return Ok(()),
        HOST => {
            report.change(&mode, "the tasks use the network of their node");
            (HOST.to_owned(), "external")
        }
        // A task without any network would be on the engine's bridge.
        "none" => {
            report.change(&mode, "becomes an internal network that no other service is on");
            (names::dns_label(stack, &format!("{key}-none")), "internal")
        }
        // Only its holder is on this network. If a leader gave it none, it would reach nothing.
        _ if owner(service, report).is_some() => {
            (names::dns_label(stack, &format!("{key}-none")), "internal")
        }
        "bridge" | "default" => {
            report.change(&mode, "becomes the default network of the project");
            return Ok(());
        }
        other => {
            let why = format!("'{other}' is not supported in swarm mode");
            report.lose(&mode, "network_mode", &why, "reach the other service by its name");
            return Ok(());
        }
    };
    if service.get("networks").is_some() {
        return Err(mode.refuse("the service also has 'networks': remove one of them"));
    }
    // No key of a valid file has a space.
    let network = format!("mode {name}");
    edit::set(tree, &["networks", &network, "name"], edit::text(&mode, name));
    edit::set(tree, &["networks", &network, flag], edit::text(&mode, "true"));
    let networks = edit::list(&mode, [edit::text(&mode, network)]);
    edit::set(tree, &["services", key, "networks"], networks);
    Ok(())
}

/// Puts the services with `skep.https` on a network of the proxy. They get no alias there, since
/// the proxy may look up the services of other stacks by the same names.
pub fn join_proxy(
    drafts: &mut [Draft],
    objects: &mut Objects,
    context: &Context,
    report: &mut Report,
) {
    for draft in drafts.iter_mut().filter(|draft| is_routed(&draft.spec)) {
        if draft.network_of().is_some() {
            let cause = format!(
                "it has no address of its own: move {HTTPS} to the service whose network it uses"
            );
            report.refuse(&draft.entry, cause);
            continue;
        }
        let is_on = |name: &str| draft.task.networks.iter().any(|network| network.target == name);
        // Without Skep's proxy, an external network is that of the user's own.
        let has_own_proxy =
            !context.has_proxy && objects.external_networks.iter().any(|name| is_on(name));
        if is_on(proxy::STACK) || has_own_proxy && !is_on(HOST) {
            continue;
        }
        let labels = draft.entry.get("deploy").and_then(|deploy| deploy.get("labels"));
        let entry = labels.and_then(|labels| labels.get(HTTPS)).unwrap_or(draft.entry.clone());
        if is_on(HOST) {
            report
                .refuse(&entry, "the proxy cannot reach the host's network: remove 'network_mode'");
        } else if let Some(target) = network_for_sites(draft.name(), &entry, context, report) {
            report.change(&entry, format!("the service joins the network {target}"));
            draft.task.networks.push(NetworkAttachmentConfig { target, ..Default::default() });
        }
    }
}

/// Returns the network that a service with a site joins, or refuses it.
fn network_for_sites(
    service: &str,
    entry: &Entry,
    context: &Context,
    report: &mut Report,
) -> Option<String> {
    let ProjectNetwork { name, count, has_proxy } = &context.project_network;
    if !context.has_proxy {
        let advice = "an administrator runs 'skep proxy enable', and for a deployer \
                      'skep stack allow STACK network=skep-proxy host=NAME'";
        report.refuse(entry, format_args!("the network {} is missing: {advice}", proxy::STACK));
        return None;
    }
    let had_site = context.running.get(service).is_some_and(|spec| !sites(spec).is_empty());
    if !name.is_empty() {
        return Some(name.clone());
    }
    // Another proxy has only the shared network.
    if !has_proxy {
        return Some(proxy::STACK.to_owned());
    }

    let advice = proxy::advice_for_network(*count);
    let what = "the proxy has no free network for this project";
    if had_site {
        report.warn(entry, format!("{what}, so other sites can still reach this one"), advice);
        return Some(proxy::STACK.to_owned());
    }
    report.refuse(entry, format_args!("{what}: {advice}"));
    None
}
