//! Builds a deployment's progress reports, errors and warnings about its services.

use skep_proto::skep::{Deployment, ServiceProgress};

use super::item::{Item, State, shortened};
use crate::content::listed;

/// The most services whose progress is stored.
const REPORTED_MAX: usize = 20;

/// Writes the progress of the services into their deployment.
pub fn set_progress(deployment: &mut Deployment, items: &[Item]) {
    deployment.converged =
        items.iter().filter(|item| item.state == State::Converged).count() as u32;
    let mut shown: Vec<&Item> = items.iter().collect();
    if shown.len() > REPORTED_MAX {
        shown.retain(|item| item.state != State::Converged);
        shown.sort_by_key(|item| item.applied.is_none());
        shown.truncate(REPORTED_MAX);
    }
    deployment.progress = shown.into_iter().map(|item| report(item, items)).collect();
}

/// Records which sites this run has broken, and forgets those that answer again.
pub fn set_broken_sites(deployment: &mut Deployment, items: &[Item]) {
    for item in items.iter().filter(|item| item.site.must_answer && item.state != State::Pending) {
        deployment.broken_sites.retain(|name| name != item.name());
        if item.site.is_broken {
            deployment.broken_sites.push(item.name().to_owned());
        }
    }
}

fn report(item: &Item, items: &[Item]) -> ServiceProgress {
    match item.applied {
        Some(_) => item.report(),
        None => ServiceProgress { trouble: waiting_for(item, items), ..item.report() },
    }
}

fn waiting_for(item: &Item, items: &[Item]) -> String {
    if item.waits_for_earlier_run {
        return format!(
            "waits for its earlier run; 'skep service logs {}' shows its output",
            item.name()
        );
    }
    if let Some(volume) = &item.busy_volume {
        return format!("waits until the earlier writer of volume {} has stopped", volume.name);
    }
    let awaited = item.after.iter().filter(|after| !items[after.item].has_reached(after));
    let mut names: Vec<String> = awaited.map(|after| items[after.item].name().to_owned()).collect();
    names.extend(
        item.port_publishers.iter().map(|publisher| format!("a port of {}", publisher.name)),
    );
    if names.is_empty() && item.is_held {
        names.push("the pre_start steps of the stack".to_owned());
    }
    if names.is_empty() { String::new() } else { format!("waits for {}", listed(names, ", ")) }
}

/// Describes the failed services that `counts` accepts, each with its cause. Returns `None` if
/// there are none.
pub fn failures(items: &[Item], counts: impl Fn(&Item) -> bool) -> Option<String> {
    let failure = |item: &Item| match &item.state {
        State::Failed(why) if counts(item) => Some(described(item.name(), why)),
        _ => None,
    };
    let failures: Vec<String> = items.iter().filter_map(failure).collect();
    (!failures.is_empty()).then(|| listed(failures, "; ") + &not_applied(items))
}

/// Describes the services that have not converged yet.
pub fn unfinished(items: &[Item]) -> String {
    let underway = items.iter().filter(|item| {
        item.is_underway() || item.waits_for_earlier_run || item.busy_volume.is_some()
    });
    listed(underway.map(|item| describe(&report(item, items))).collect(), "; ")
        + &not_applied(items)
}

/// Formats a message suffix that lists the services whose removal is still pending.
pub fn not_removed(deployment: &Deployment) -> String {
    match &deployment.pending_removals[..] {
        [] => String::new(),
        names => {
            format!("; not removed, because a step has not ended: {}", listed(names.into(), ", "))
        }
    }
}

/// A service that has not converged: how far it is, and what is wrong.
pub fn describe(service: &ServiceProgress) -> String {
    let parts = [&service.summary, &service.trouble].map(String::as_str);
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    described(&service.name, &parts.join(": "))
}

/// Returns the warnings for a deployment that has succeeded.
pub fn warnings(items: &[Item]) -> Vec<String> {
    let warning = |item: &Item| match (&item.state, item.name()) {
        (State::Failed(why), name) => Some(format!(
            "optional {} ('skep service ps {name}' shows its tasks)",
            described(name, why)
        )),
        (_, name) if item.has_no_nodes() => Some(format!(
            "service {name} has no tasks, because no node is suitable; see 'skep service explain {name}'"
        )),
        _ => None,
    };
    items.iter().filter_map(warning).take(REPORTED_MAX).collect()
}

fn described(name: &str, why: &str) -> String {
    format!("service {name}: {}", shortened(why))
}

fn not_applied(items: &[Item]) -> String {
    let waiting = items.iter().filter(|item| item.applied.is_none());
    let names: Vec<String> = waiting.map(|item| item.name().to_owned()).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!("; not deployed, because they wait for others: {}", listed(names, ", "))
    }
}
