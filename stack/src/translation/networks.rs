//! The networks of a project: their drivers, `network_mode`, and that of the proxy.

use skep_objects::{https::is_routed, labels::HTTPS, proxy};
use skep_proto::swarmkit::NetworkAttachmentConfig;

use super::{Context, draft::Draft, edit, report::Report};
use crate::{Error, Objects, forms::Entry, names, tree::Node};

const HOST: &str = "host";
/// The options of the driver `bridge`, which an overlay does not have.
const BRIDGE_OPTIONS: &str = "com.docker.network.bridge.";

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
        let Some(driver) = network.get("driver") else { continue };
        match driver.text()? {
            "bridge" => {
                report.change(&driver, "becomes an overlay network, which reaches all nodes");
                let options = edit::get_mut(node, &["driver_opts"]).and_then(Node::as_map_mut);
                if let Some(options) = options {
                    options.retain(|name, _| !name.starts_with(BRIDGE_OPTIONS));
                }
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

/// Puts the services with `skep.https` on the network of the proxy. They get no alias there, since
/// the services of other stacks may have the same names.
pub fn join_proxy(
    drafts: &mut [Draft],
    objects: &mut Objects,
    context: &Context,
    report: &mut Report,
) {
    for draft in drafts.iter_mut().filter(|draft| is_routed(&draft.spec)) {
        let is_on = |name: &str| draft.task.networks.iter().any(|network| network.target == name);
        // Without Skep's proxy, an external network is that of the user's own.
        let has_own_proxy =
            !context.has_proxy && objects.external_networks.iter().any(|name| is_on(name));
        if is_on(proxy::STACK) || has_own_proxy && !is_on(HOST) {
            continue;
        }
        let labels = draft.entry.get("deploy").and_then(|deploy| deploy.get("labels"));
        let entry = labels.and_then(|labels| labels.get(HTTPS)).unwrap_or(draft.entry.clone());
        let target = proxy::STACK.to_owned();
        if is_on(HOST) {
            report
                .refuse(&entry, "the proxy cannot reach the host's network: remove 'network_mode'");
        } else if !context.has_proxy {
            let advice = "an administrator runs 'skep proxy enable', and for a deployer \
                          'skep stack allow STACK network=skep-proxy host=NAME'";
            report.refuse(&entry, format_args!("the network {target} is missing: {advice}"));
        } else {
            report.change(&entry, format!("the service joins the network {target}"));
            draft.task.networks.push(NetworkAttachmentConfig { target, ..Default::default() });
        }
    }
}
