//! Until its health check passes, a task has no name in the swarm's DNS, and the engine may kill
//! it. Compose does neither.
//!
//! A running service that lacks these defaults gets them when it restarts anyway.

use std::{collections::BTreeSet, time::Duration};

use skep_input::duration::duration_text;
use skep_objects::{labels::OWN_NAMES, service::is_job_spec, task::host_names::HostNames};
use skep_proto::swarmkit::{ContainerSpec, HealthConfig};

use super::{Context, draft::Draft, report::Report};
use crate::Objects;

/// Enough for most migrations. A revision that never gets healthy is given up after this time.
pub const START_PERIOD: Duration = Duration::from_secs(10 * 60);
/// The engine's default interval between health checks during the start period.
const START_INTERVAL: Duration = Duration::from_secs(5);
const HOST_NAME_BYTES_MAX: usize = 63;
/// Parts of the names of variables and options whose value is a host.
const HOST_WORDS: [&str; 5] = ["host", "addr", "bind", "listen", "advertise"];

pub fn prepare(
    draft: &mut Draft,
    objects: &Objects,
    host_names: Option<&HostNames>,
    context: &Context,
    report: &mut Report,
) {
    if is_job_spec(&draft.spec) {
        return;
    }

    let running = context.container(draft.name());
    let has_check = match &draft.container.healthcheck {
        Some(check) => check.test.first().is_none_or(|kind| kind != "NONE"),
        None => context.image_checks.get(draft.name()).copied().unwrap_or_else(|| {
            running.is_some_and(|running| has_start_period(running) && test(running).is_empty())
        }),
    };

    // Adding a default would restart a running service, so that is postponed until it restarts
    // anyway.
    let name = draft.name().to_owned();
    let may_add = |has_it: fn(&ContainerSpec) -> bool, report: &mut Report| {
        let may = running.is_none_or(has_it) || context.restarting.contains(&name);
        if !may {
            report.postponed.insert(name.clone());
        }
        may
    };

    let names = own_names(draft, objects, has_check);
    if !names.is_empty() && may_add(|running| running.labels.contains_key(OWN_NAMES), report) {
        resolve_locally(draft, &names, host_names, report);
    }
    if has_check && needs_start_period(draft) && may_add(has_start_period, report) {
        extend_start_period(draft, report);
    }
}

fn test(container: &ContainerSpec) -> &[String] {
    container.healthcheck.as_ref().map_or(&[], |check| &check.test)
}

fn duration(
    check: Option<&HealthConfig>,
    field: fn(&HealthConfig) -> Option<skep_proto::prost_types::Duration>,
) -> Duration {
    check.and_then(field).and_then(|time| time.try_into().ok()).unwrap_or_default()
}

fn has_start_period(container: &ContainerSpec) -> bool {
    duration(container.healthcheck.as_ref(), |check| check.start_period) >= START_PERIOD
}

/// A file with a failure action was written for a swarm, and relies on its own times.
fn needs_start_period(draft: &Draft) -> bool {
    let update = draft.entry.node.get("deploy").and_then(|deploy| deploy.get("update_config"));
    !has_start_period(&draft.container)
        && update.and_then(|all| all.get("failure_action")).is_none()
}

fn extend_start_period(draft: &mut Draft, report: &mut Report) {
    let check = draft.container.healthcheck.get_or_insert_default();
    check.start_period = START_PERIOD.try_into().ok();
    let interval = duration(Some(check), |check| check.interval);
    let has_start_interval = !duration(Some(check), |check| check.start_interval).is_zero();
    if !has_start_interval && !interval.is_zero() && interval < START_INTERVAL {
        check.start_interval = check.interval;
    }
    let what = format!(
        "a task has {} to get healthy, or a longer start_period; after that, an unhealthy one is \
         stopped and replaced",
        duration_text(START_PERIOD)
    );
    report.change(&draft.entry.get("healthcheck").unwrap_or(draft.entry.clone()), what);
}

/// Returns the names by which a service reaches itself. Those that it may listen on come first.
fn own_names(draft: &Draft, objects: &Objects, has_check: bool) -> Vec<String> {
    let container = &draft.container;
    if !has_check && !draft.is_single() {
        return Vec::new();
    }
    let aliases = draft.task.networks.iter().flat_map(|network| &network.aliases);
    let aliases = BTreeSet::from_iter(aliases.filter(|alias| **alias != container.hostname));
    let configs = objects.configs.iter().filter(|config| {
        let name = config.annotations.as_ref().map(|annotations| &annotations.name);
        has_check && container.configs.iter().any(|used| Some(&used.config_name) == name)
    });
    let configs = configs.filter_map(|config| str::from_utf8(&config.data).ok());
    let line = [&container.command[..], &container.args].concat().join(" ");
    let lines = container
        .env
        .iter()
        .map(String::as_str)
        .chain([line.as_str()])
        .chain(configs.flat_map(str::lines));
    let lines = Vec::from_iter(lines);
    let (listened, others): (Vec<&String>, Vec<&String>) =
        aliases.into_iter().partition(|name| lines.iter().any(|line| has_host(line, name)));
    let is_checked = |name: &&String| {
        test(container).iter().any(|word| occurrences(word, name).next().is_some())
    };
    listened.into_iter().chain(others.into_iter().filter(is_checked)).cloned().collect()
}

/// Whether a line has the name in the place of a host, and not as a user or a command.
fn has_host(line: &str, name: &str) -> bool {
    occurrences(line, name).any(|(before, after)| {
        let has_port =
            after.strip_prefix(':').is_some_and(|rest| rest.starts_with(char::is_numeric));
        let is_in_url = (before.ends_with("//") || before.ends_with('@')) && !after.contains('@');
        let key = before.trim_end_matches([' ', '=', ':', '"', '\'']).rsplit(' ').next();
        let key = key.unwrap_or_default().to_ascii_lowercase();
        has_port
            || is_in_url
            || !key.contains('=') && HOST_WORDS.iter().any(|word| key.contains(word))
    })
}

/// Whether a variable or the command says clearly that the server listens on this name.
fn listens_on(container: &ContainerSpec, name: &str) -> bool {
    let command = [&container.command[..], &container.args].concat().join(" ");
    container.env.iter().chain([&command]).any(|line| {
        let lower = line.to_ascii_lowercase();
        has_host(line, name) && (lower.contains("listen") || lower.contains("bind"))
    })
}

/// Returns the text before and after each occurrence of `name` as a whole word.
fn occurrences<'t>(text: &'t str, name: &'t str) -> impl Iterator<Item = (&'t str, &'t str)> {
    let is_in_name = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    let places = text.match_indices(name).map(|(at, _)| (&text[..at], &text[at + name.len()..]));
    places.filter(move |(before, after)| {
        !before.ends_with(is_in_name) && !after.starts_with(is_in_name)
    })
}

/// Makes `names` resolve inside the container without the swarm's DNS. The engine writes the host
/// name into `/etc/hosts` with the container's address. Further names can only resolve to the
/// loopback address.
fn resolve_locally(
    draft: &mut Draft,
    names: &[String],
    kept: Option<&HostNames>,
    report: &mut Report,
) {
    let container = &mut draft.container;
    let kept = Vec::from_iter(kept.into_iter().flat_map(|kept| kept.0.values()));
    for name in names {
        // Data may be filed under a name that a replica has had. But a server that listens on this
        // name would only get the loopback address.
        let may_rename = kept.iter().all(|kept| *kept == name) || listens_on(container, name);
        if container.hostname.is_empty() && name.len() <= HOST_NAME_BYTES_MAX && may_rename {
            container.hostname.clone_from(name);
        } else {
            container.hosts.push(format!("127.0.0.1 {name}"));
        }
    }
    container.labels.insert(OWN_NAMES.into(), names.join(","));
    let what =
        format!("each task reaches itself as {}, also before it is healthy", names.join(" and "));
    report.change(&draft.entry, what);
}
