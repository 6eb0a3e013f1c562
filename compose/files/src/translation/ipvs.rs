//! Deploys services without virtual IPs and ingress ports where nodes lack IPVS.
//!
//! Such a service works as under Compose: its name resolves to its containers, and its ports are
//! open on the machine that runs it. An adopted service has such ports on any kernel.
//! `compose/deployer/DECISIONS.md` has the reasons for the rules.

use std::collections::BTreeMap;

use skep_objects::{
    https::proxy,
    labels::{self, STICKY, WITHOUT_IPVS},
    node::ipvs::{has_virtual_ip, is_missing_everywhere, is_needed_by},
    service::{is_ingress_port, spec_needs_ingress},
};
use skep_proto::swarmkit::{
    ServiceSpec, endpoint_spec::ResolutionMode, port_config::PublishMode, service_spec::Mode,
    update_config::UpdateOrder,
};

use super::{
    Context, draft::Draft, groups::has_opted_out, networks::is_on_host, ports::ingress_entries,
    report::Report,
};
use crate::{Error, Objects, forms::Entry};

const NOTE: &str = "a node's kernel lacks IPVS, so services find each other by plain DNS, and \
    each port is open only on the node that runs its service; 'skep ps' shows that node";
const LOAD_MODULE: &str = "or load the module ip_vs and restart Docker";

/// Chooses the endpoint mode of each service and the mode of its ports, unless the file does.
pub fn adapt(
    drafts: &mut [Draft],
    objects: &Objects,
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    let mut members = BTreeMap::<String, usize>::new();
    for network in drafts.iter().flat_map(|draft| &draft.task.networks) {
        *members.entry(network.target.clone()).or_default() += 1;
    }
    let has_client = |network: &str| {
        let is_external = objects.external_networks.iter().any(|name| name == network);
        // The proxy connects to the addresses of tasks.
        !proxy::is_network(network) && (is_external || members.get(network) > Some(&1))
    };

    for draft in drafts.iter_mut().filter(|draft| !is_on_host(&draft.entry)) {
        let mut ports = ingress_entries(&draft.entry)?;
        let published = || draft.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        ports.retain(|(_, target)| published().any(|port| port.target_port == *target));
        let spec = ServiceSpec { networks: draft.task.networks.clone(), ..draft.spec.clone() };
        let is_needed = is_needed_by(&spec, has_client);

        if asks_for_ipvs(draft, &ports, context, report)
            || !must_avoid_ipvs(draft, is_needed, context, report)
        {
            if keeps_ports_of_compose(draft, &ports, context) {
                for (entry, target) in &ports {
                    report.change(
                        entry,
                        format!("port {target} stays a port of its node, as under Compose"),
                    );
                }
                if !use_host_ports(draft).is_empty() {
                    keep_ports_in_place(draft, context, report);
                }
                continue;
            }
            for (entry, target) in &ports {
                let what = "is open on all nodes over IPv4; for IPv6, give it 'mode: host'";
                report.change(entry, format!("port {target} {what}"));
            }
            continue;
        }

        if is_needed {
            report.note_of_project(NOTE.to_owned());
        }
        report.change(&draft.entry, "its name resolves to its tasks, because a node lacks IPVS");
        for (entry, target) in &ports {
            report.change(entry, format!("port {target} is open only on the node of its task"));
        }
        if use_dns_and_host_ports(draft) {
            keep_ports_in_place(draft, context, report);
        }
    }
    Ok(())
}

/// Whether a service has host ports, which keep IPv6 and the addresses of its clients. An adopted
/// one has, and so has one in a project with fixed addresses.
fn keeps_ports_of_compose(draft: &Draft, ports: &[(Entry, u32)], context: &Context) -> bool {
    let has_mode = ports.iter().any(|(entry, _)| entry.get("mode").is_some());
    let is_adopted = !context.adopted_containers(draft.name()).is_empty();
    (is_adopted || super::addresses::is_in_fixed_project(draft)) && draft.is_single() && !has_mode
}

/// Whether the file names the mode `vip` or `ingress`. Refuses it if no node has IPVS.
fn asks_for_ipvs(
    draft: &Draft,
    ports: &[(Entry, u32)],
    context: &Context,
    report: &mut Report,
) -> bool {
    let endpoint_mode = draft.entry.get("deploy").and_then(|deploy| deploy.get("endpoint_mode"));
    let vip = endpoint_mode.filter(|mode| mode.word(&["vip"]).is_ok()).map(|mode| (mode, "dnsrr"));
    let ingress = ports.iter().filter_map(|(entry, _)| Some((entry.get("mode")?, "host")));
    let requests = Vec::from_iter(vip.into_iter().chain(ingress));

    if is_missing_everywhere(context.ipvs) {
        for (entry, instead) in &requests {
            let remedy = format!("remove the field or write {instead}, {LOAD_MODULE}");
            report.refuse(entry, format_args!("it needs IPVS, which the kernel lacks: {remedy}"));
        }
    }
    !requests.is_empty()
}

/// Returns whether a service whose file sets no endpoint and port modes is deployed without IPVS. A
/// service that avoids IPVS keeps doing so, and a new one does if any node lacks IPVS. One that
/// runs with IPVS changes only if all nodes lack it, and the change is needed or the service
/// restarts anyway.
fn must_avoid_ipvs(draft: &Draft, is_needed: bool, context: &Context, report: &mut Report) -> bool {
    let uses_ipvs = |spec: &ServiceSpec| has_virtual_ip(spec) || spec_needs_ingress(spec);
    if !uses_ipvs(&draft.spec) {
        return false;
    }
    let running = context.running.get(draft.name());

    // A return to IPVS would restart the service, and open its ports on all nodes.
    if running.is_some_and(|spec| labels::text(spec, WITHOUT_IPVS).is_some()) {
        return true;
    }

    // A new service must work on whichever node it gets.
    if !running.is_some_and(uses_ipvs) {
        return context.ipvs.nodes_without > 0;
    }

    // One node without IPVS must not close the ports on all others.
    if !is_missing_everywhere(context.ipvs) {
        return false;
    }

    // A virtual IP that nobody uses is no reason for a restart.
    let may_restart = is_needed || context.restarting.contains(draft.name());
    if !may_restart {
        report.postponed.insert(draft.name().to_owned());
    }
    may_restart
}

/// Changes the modes of the endpoint. Returns whether a changed port has a fixed number.
fn use_dns_and_host_ports(draft: &mut Draft) -> bool {
    draft.spec.endpoint.get_or_insert_default().set_mode(ResolutionMode::Dnsrr);
    let numbers = use_host_ports(draft);
    draft.labels().insert(WITHOUT_IPVS.into(), numbers.join(","));
    !numbers.is_empty()
}

/// Changes the ingress ports to host ports. Returns those of their numbers that are fixed.
fn use_host_ports(draft: &mut Draft) -> Vec<String> {
    let ports = draft.spec.endpoint.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
    let mut numbers = Vec::new();
    for port in ports.filter(|port| is_ingress_port(port)) {
        port.set_publish_mode(PublishMode::Host);
        numbers.extend((port.published_port != 0).then(|| port.published_port.to_string()));
    }
    numbers
}

/// Keeps each task on its node, so that the address of its port does not change.
fn keep_ports_in_place(draft: &mut Draft, context: &Context, report: &mut Report) {
    // The old task has the port until it stops.
    for config in draft.spec.update.iter_mut().chain(&mut draft.spec.rollback) {
        if config.order() == UpdateOrder::StartFirst {
            config.set_order(UpdateOrder::StopFirst);
            let what = "an update stops the old task first, because two tasks cannot have one port \
                        of a node";
            report.note(&draft.entry, what, "");
        }
    }

    let Some(Mode::Replicated(mode)) = draft.spec.mode else { return };
    let nodes = u64::from(context.ipvs.nodes);
    if nodes > 0 && mode.replicas > nodes {
        let cause = format!(
            "without IPVS, each of the {} replicas needs a node of its own for its port, and the \
             swarm has {nodes}: run fewer replicas, use the label skep.https in place of the port, \
             {LOAD_MODULE}",
            mode.replicas
        );
        report.refuse(&draft.entry, cause);
    }
    if !has_opted_out(draft) {
        draft.labels().entry(STICKY.into()).or_insert_with(|| "true".into());
    }
}
