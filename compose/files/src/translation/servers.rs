//! Preserves two things that a service with data can rely on under Compose: its host name stays the
//! same, and the idle connections of its clients stay open.

use skep_objects::{
    labels::HOST_NAMES, network::ports::KEEPALIVE_SYSCTL, task::host_names::HostNames,
    volumes::spec_name,
};
use skep_proto::{
    local_data::is_disposable,
    pairing::is_docker_socket_mount,
    swarmkit::{mount::Type, service_spec::Mode},
};

use super::{Context, draft::Draft, groups::writes_data, networks::is_on_host, report::Report};

/// A virtual IP forgets a connection after 900 s without a packet. The kernel's default is 7,200 s.
const KEEPALIVE_SECONDS: &str = "600";

/// Whether it has replicas that write data, each in a network namespace of its own.
fn is_server(draft: &Draft) -> bool {
    let mut mounts = draft.mounts.iter().map(|mounted| &mounted.mount);
    matches!(draft.spec.mode, Some(Mode::Replicated(_)))
        && !is_on_host(&draft.entry)
        && draft.network_of().is_none()
        && !is_disposable(draft.spec.annotations.as_ref())
        && mounts.any(|mount| {
            mount.r#type() != Type::Tmpfs && writes_data(mount) && !is_docker_socket_mount(mount)
        })
}

/// Returns the stable host names of a service's slots, or `None` if Skep assigns it none.
pub fn host_names(draft: &Draft, context: &Context) -> Option<HostNames> {
    if !is_server(draft) || !draft.container.hostname.is_empty() {
        return None;
    }
    // Such a program finds its own container by its host name, which must be the container's ID.
    if draft.mounts.iter().any(|mounted| is_docker_socket_mount(&mounted.mount)) {
        return None;
    }
    if let Some(current) = context.host_names.get(draft.name()) {
        return Some(current.clone());
    }
    let running = context.running.get(draft.name());
    let label = running.and_then(|spec| skep_objects::labels::text(spec, HOST_NAMES));
    let recorded = context.record.host_names.get(draft.name()).map(String::as_str);
    Some(label.or(recorded).map(HostNames::parse).unwrap_or_default())
}

/// Gives the service its `host_names`, and the setting that keeps idle connections open.
pub fn prepare(
    draft: &mut Draft,
    host_names: Option<HostNames>,
    context: &Context,
    report: &mut Report,
) {
    if let Some(names) = host_names {
        keep_host_names(draft, names, report);
    }
    let is_wanted = match context.running.get(draft.name()) {
        // Adding the setting would restart the service.
        Some(running) => running.container().is_some_and(|container| {
            container.sysctls.get(KEEPALIVE_SYSCTL).is_some_and(|time| time == KEEPALIVE_SECONDS)
        }),
        None => !context.has_stock_managers,
    };
    if is_wanted && is_server(draft) {
        let sysctls = &mut draft.container.sysctls;
        sysctls.entry(KEEPALIVE_SYSCTL.into()).or_insert_with(|| KEEPALIVE_SECONDS.into());
    }
}

fn keep_host_names(draft: &mut Draft, mut names: HostNames, report: &mut Report) {
    if draft.container.hostname.is_empty() {
        let first = names.of_slot(spec_name(&draft.spec), 1);
        report.change(&draft.entry, format!("each replica keeps its host name, such as {first}"));
        draft.labels().insert(HOST_NAMES.into(), names.to_string());
    } else {
        // `starts` has made one of the service's own names its host name.
        names = HostNames([(1, draft.container.hostname.clone())].into());
    }
    report.record.host_names.insert(draft.name().to_owned(), names.to_string());
}
