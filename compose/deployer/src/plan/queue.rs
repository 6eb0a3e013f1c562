//! Adds a planned deployment to the history of its stack.

use std::collections::{BTreeSet, HashMap};

use skep_proto::{
    prost_types::Timestamp,
    skep::{Deployment, DeploymentState, StackContent, StackService},
    swarmkit::Network,
};
use skep_store::Tables;

use crate::{
    Refused, Swarm, Write,
    compare::is_working,
    content::{indexes, name},
    history::{DEPLOYMENTS_MAX, History, IMAGE_ORIGIN, Record, configs},
    revision::{Revisions, is_same, shows_that_it_works, with_last_good},
    rollout::finished,
    swarm::{lasting_services, name_of, of_stack},
};

/// The origin of a record of what others have deployed.
pub const FOUND_ORIGIN: &str = "found";

/// How the new deployment relates to the stack.
pub struct Options {
    /// Whether it ends the users' deployments before it.
    pub cancels: bool,
    /// Whether it changes any service.
    pub changes_services: bool,
    /// Whether it has files for a volume whose data was replaced since they were last compared.
    pub has_replaced_volume: bool,
}

/// Makes `new` the first record of the history, and returns the writes that store the history so.
///
/// The same content as last time is not a new deployment: the last one continues, or runs again. So
/// a request can be repeated.
pub fn queue(
    swarm: Swarm<'_>,
    history: &mut History,
    mut new: Record,
    options: Options,
    now: Timestamp,
) -> Result<Vec<Write>, Refused> {
    let tables = swarm.tables;
    let stack = new.deployment.stack.clone();
    let mut changed: BTreeSet<u64> = BTreeSet::new();
    let mut marker = None;
    let is_idle = !history.records.iter().any(Record::is_active);
    if is_idle && options.changes_services {
        let is_detached_and_live = history.records.first().is_some_and(|last| {
            last.deployment.state() == DeploymentState::Detached
                && Revisions::new(tables, &stack, history).are_those_of(last)
        });
        if is_detached_and_live {
            let last = &mut history.records[0].deployment;
            set_outcome(swarm, last);
            changed.insert(last.number);
        }
        if let Some(found) = changed_by_others(swarm, &stack, history, now) {
            marker = configs::mark(tables, &found.deployment);
            history.records.insert(0, found);
        }
    }
    let digest = &new.deployment.content_digest;
    let same = history.records.first().filter(|last| last.deployment.content_digest == *digest);
    // An undo passes over updates of images, so a user's request neither joins nor replaces one.
    let is_update = |deployment: &Deployment| deployment.origin == IMAGE_ORIGIN;
    let same = same.filter(|last| is_update(&last.deployment) == is_update(&new.deployment));
    let may_join = |last: &Deployment| last.prune == new.deployment.prune;
    // A running deployment does not apply a service twice, so a corrected login needs a new one.
    let lacks_login = |last: &Deployment| {
        let has =
            |auth: &str| last.credentials.iter().any(|credential| credential.registry_auth == auth);
        last.state() == DeploymentState::Started
            && !new.deployment.credentials.iter().all(|credential| has(&credential.registry_auth))
    };
    // Nor does it compare the files of its volumes twice.
    let lacks_files = |last: &Deployment| {
        last.state() == DeploymentState::Started
            && last.file_changes.is_empty()
            && options.has_replaced_volume
    };
    match same.filter(|last| !lacks_login(&last.deployment) && !lacks_files(&last.deployment)) {
        Some(last) if last.is_active() && may_join(&last.deployment) => {
            let last = &mut history.records[0].deployment;
            if !new.deployment.credentials.is_empty()
                && last.credentials != new.deployment.credentials
            {
                last.credentials = new.deployment.credentials;
                changed.insert(last.number);
            }
        }
        Some(last) if !last.is_active() => {
            let Deployment { number, created_at, has_worked, has_copy, .. } = last.deployment;
            if !options.changes_services {
                new.deployment.author.clone_from(&last.deployment.author);
            }
            new.deployment.run_images.clone_from(&last.deployment.run_images);
            new.deployment.broken_sites.clone_from(&last.deployment.broken_sites);
            new.deployment =
                Deployment { number, created_at, has_worked, has_copy, ..new.deployment };
            history.records[0] = new;
        }
        _ => {
            new.deployment.number = next_number(history);
            history.records.insert(0, new);
        }
    }
    let number = history.records[0].deployment.number;
    let mut earlier: Vec<_> =
        history.records[1..].iter_mut().filter(|record| record.is_active()).collect();
    if options.cancels {
        // An update of images is not the user's, and may be migrating data.
        let is_running_update = |record: &Record| {
            record.deployment.origin == IMAGE_ORIGIN
                && record.deployment.state() == DeploymentState::Started
        };
        for record in earlier.iter_mut().filter(|record| !is_running_update(record)) {
            let error = format!("it was cancelled by a rollback (deployment {number})");
            finished(&mut record.deployment, DeploymentState::Cancelled, error, now);
            changed.insert(record.deployment.number);
        }
    } else if earlier.len() >= DEPLOYMENTS_MAX {
        return Err(Refused(format!(
            "{DEPLOYMENTS_MAX} deployments of stack {stack} are waiting already; try again later, or run 'skep stack cancel {stack}'"
        )));
    }
    let (mut writes, mut known) =
        (history.incomplete_removals().collect::<Vec<_>>(), BTreeSet::new());
    for record in history.records.iter().rev() {
        let is_new = record.deployment.number == number && !record.is_typed;
        if is_new || record.can_migrate() || changed.contains(&record.deployment.number) {
            writes.extend(record.writes(tables, &mut known)?);
        }
    }
    writes.extend(marker);
    Ok(writes)
}

fn next_number(history: &History) -> u64 {
    let last = history.records.first().map(|last| last.deployment.number);
    last.max(history.damaged.last().copied()).unwrap_or(0).saturating_add(1)
}

/// Records whether the stack works now, for a deployment that no controller has watched.
fn set_outcome(swarm: Swarm<'_>, deployment: &mut Deployment) {
    let services = lasting_services(swarm.tables, &deployment.stack);
    // A backup, a restore or a move stops running services on purpose.
    let operations = skep_records::volumes::operations(swarm.tables);
    let stopped: BTreeSet<&str> = operations
        .iter()
        .filter(|operation| !operation.has_ended())
        .flat_map(|operation| operation.service_names.iter().map(String::as_str))
        .collect();
    let failing = services
        .into_iter()
        .find(|service| !is_working(swarm, service) && !stopped.contains(name_of(&***service)));
    deployment.has_worked = failing.is_none();
    deployment.set_state(failing.map_or(DeploymentState::Complete, |_| DeploymentState::Failed));
    deployment.error = failing
        .map(|service| format!("service {} was not running", name_of(&**service)))
        .unwrap_or_default();
}

/// Builds a record of the stack's current state, if no deployment has produced that state. It is
/// stored before the state is replaced, so that a rollback can return to it.
fn changed_by_others(
    swarm: Swarm<'_>,
    stack: &str,
    history: &History,
    now: Timestamp,
) -> Option<Record> {
    let last = history.records.first();
    if last.is_some_and(|last| Revisions::new(swarm.tables, stack, history).are_those_of(last)) {
        return None;
    }

    let follows_failure = last.is_some_and(|last| !last.deployment.has_worked);
    let mut content = live_content(swarm.tables, stack, history, last);
    if follows_failure {
        content = with_fixes(swarm, history, content)?;
    }
    if content.services.is_empty() {
        return None;
    }

    let mut deployment = Deployment {
        stack: stack.to_owned(),
        number: next_number(history),
        origin: FOUND_ORIGIN.to_owned(),
        created_at: Some(now),
        finished_at: Some(now),
        has_copy: true,
        ..Deployment::default()
    };
    if follows_failure {
        deployment.has_worked = true;
        deployment.set_state(DeploymentState::Complete);
    } else {
        set_outcome(swarm, &mut deployment);
    }
    Some(Record::new(deployment, content))
}

/// Returns the content to roll back to if somebody has fixed a service after a failed deployment:
/// the `live` services that work, and the others as they last worked. Returns `None` without such a
/// fix, because the remains of a failed deployment are not worth returning to.
fn with_fixes(swarm: Swarm<'_>, history: &History, mut live: StackContent) -> Option<StackContent> {
    let tables = swarm.tables;

    // Collect the revisions of the failed deployments and of the last good one.
    let failed = history.records.iter().take_while(|record| !record.deployment.has_worked).count();
    let good = history.records.get(failed).and_then(|record| record.content(tables));
    let recent =
        history.records.iter().take(failed + 1).filter_map(|record| record.content(tables));
    let mut deployed: HashMap<&str, Vec<&StackService>> = HashMap::new();
    for revision in recent.flat_map(|content| &content.services).flat_map(with_last_good) {
        deployed.entry(name(revision.spec.as_ref())).or_default().push(revision);
    }

    // A working service that matches none of these revisions was fixed by hand.
    let earlier = good.map(|good| indexes(&good.services)).unwrap_or_default();
    let mut has_fix = false;
    live.services.retain_mut(|entry| {
        let Some(service) = swarm.service(name(entry.spec.as_ref())) else { return false };
        if shows_that_it_works(swarm, service) {
            let mut revisions = deployed.get(name_of(&**service)).into_iter().flatten();
            has_fix |= !revisions.any(|revision| is_same(revision, entry));
            return true;
        }
        let Some((good, index)) = good.zip(earlier.get(name_of(&**service))) else { return false };
        entry.clone_from(&good.services[*index]);
        true
    });

    // Services that go back need their earlier secrets and configs.
    if let Some(good) = good {
        for (names, more) in
            [(&mut live.secrets, &good.secrets), (&mut live.configs, &good.configs)]
        {
            names.extend(more.iter().cloned());
            names.sort_unstable();
            names.dedup();
        }
    }
    has_fix.then_some(live)
}

/// Builds the content of the stack as it runs now. The declared secrets and configs come from the
/// `last` deployment, because only its file lists them.
pub fn live_content(
    tables: &Tables,
    stack: &str,
    history: &History,
    last: Option<&Record>,
) -> StackContent {
    let nothing = StackContent::default();
    let known = last.and_then(|last| last.content(tables)).unwrap_or(&nothing);
    StackContent {
        networks: of_stack::<Network>(tables, stack)
            .into_iter()
            .filter_map(|n| n.spec.clone())
            .collect(),
        services: Revisions::new(tables, stack, history).current(),
        secrets: known.secrets.clone(),
        configs: known.configs.clone(),
    }
}
