//! Lets the updates of a site start the new task first, so that no request fails.

use skep_objects::{https::is_routed, labels::DRAIN_DELAY, service::readiness, task::holder};
use skep_proto::swarmkit::{
    UpdateConfig, mount::Type, port_config::PublishMode, service_spec::Mode,
    update_config::UpdateOrder,
};

use super::{draft::Draft, groups::is_system, report::Report};

/// Traefik reads the tasks of its own routers only every few seconds.
const TRAEFIK_DRAIN_DELAY: &str = "8s";

/// Sets the order of updates and rollbacks of a service behind a proxy, unless the file does.
pub fn start_first(draft: &mut Draft, report: &mut Report) {
    let is_service = matches!(draft.spec.mode, Some(Mode::Replicated(_) | Mode::Global(_)));
    let deploy = draft.entry.node.get("deploy");
    let has_order = |config| deploy.and_then(|all| all.get(config)?.get("order")).is_some();
    if !is_service || readiness::ports(&draft.spec).is_empty() || has_order("update_config") {
        return;
    }
    if let Some(why) = obstacle(draft) {
        if draft.is_single() {
            let what = format!("its site is down for a moment during each update, because {why}");
            report.note(&draft.entry, what, "");
        }
        return;
    }
    let default = UpdateConfig { parallelism: 1, ..UpdateConfig::default() };
    draft.spec.update.get_or_insert(default).set_order(UpdateOrder::StartFirst);
    if !has_order("rollback_config") {
        draft.spec.rollback.get_or_insert(default).set_order(UpdateOrder::StartFirst);
    }
    if !is_routed(&draft.spec) {
        draft.labels().entry(DRAIN_DELAY.into()).or_insert_with(|| TRAEFIK_DRAIN_DELAY.into());
    }
    let what =
        "an update starts the new task first, and moves visitors when it accepts connections";
    report.change(&draft.entry, what);
}

/// Returns why the old and the new task cannot run at the same time, or `None` if they can.
fn obstacle(draft: &Draft) -> Option<String> {
    let mut mounts = draft.mounts.iter().map(|mounted| &mounted.mount);
    let written = mounts.find(|mount| {
        !mount.readonly
            && mount.r#type() != Type::Tmpfs
            && !mount.source.is_empty()
            && !is_system(mount)
    });
    let mut ports = draft.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let is_on_host = super::networks::is_on_host(&draft.entry)
        || ports.any(|port| port.publish_mode() == PublishMode::Host && port.published_port != 0);
    let reserved = draft.task.resources.as_ref().and_then(|all| all.reservations.as_ref());
    if let Some(mount) = written {
        Some(format!("two tasks must not write to {}; add :ro if it is only read", mount.target))
    } else if draft.container.labels.contains_key(holder::LABEL) {
        Some("two tasks must not share its devices or its guests".into())
    } else if draft.task.networks.iter().any(|network| !network.addresses.is_empty()) {
        Some("two tasks cannot have its fixed address".into())
    } else if is_on_host {
        Some("two tasks cannot have one port of a node".into())
    } else if draft.task.placement.as_ref().is_some_and(|placement| placement.max_replicas > 0) {
        Some("it has max_replicas_per_node".into())
    } else if reserved.is_some_and(|reserved| *reserved != Default::default()) {
        Some(
            "no node may have room for its reservations twice; or write 'order: start-first'"
                .into(),
        )
    } else {
        None
    }
}
