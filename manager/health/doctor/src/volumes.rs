//! Volumes whose data is split, missing or not backed up, and operations on them.

use skep_cron::Policy;
use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Object, ObjectKind, Risk, finding::shortened, title,
};
use skep_docker_json::words::capitalized;
use skep_objects::{
    names,
    service::{autoscale::replicas, is_global, is_job},
    task::{
        containers::{is_running, service},
        is_of_job,
    },
    time::unix_seconds,
    volumes::mounts_any,
};
use skep_placement::{
    pinned_data::{self, Obstacle},
    pins,
};
use skep_proto::{
    local_data::needs_local_data,
    skep::{
        LocalVolume,
        local_volume::State,
        pinned_data::State as DataState,
        volume_operation::{Kind, Phase},
    },
    swarmkit::{Service, Task},
};
use skep_store::{By, Tables};
use skep_volumes::listing;

use super::{
    Facts, LISTED_MAX, actions,
    backups::{age, missing::without_backup, restores},
    objects, planned_stops,
};

/// A failed operation is reported for this long.
const FAILURE_SECONDS: i64 = 24 * 60 * 60;

pub fn volumes(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let now = unix_seconds(facts.now);
    let (mut found, listed) = (Vec::new(), listing::all(tables, samples));
    for copies in listed.chunk_by(|one, next| one.name == next.name) {
        let names = std::collections::BTreeSet::from_iter(
            copies.iter().flat_map(|copy| &copy.service_names),
        );
        let users: Vec<&Service> =
            names.into_iter().filter_map(|name| service(tables, name)).collect();
        let of_copies = copies.iter().flat_map(|copy| {
            [
                misplaced(tables, copy),
                lost_data(tables, copy, now),
                backup(tables, copy, now),
                operation(copy, now),
            ]
        });
        let of_volume = split(copies, &users).into_iter().chain(of_copies.flatten());
        found.extend(of_volume.map(|finding| {
            finding
                .objects([Object::named(ObjectKind::Volume, &copies[0].name)])
                .objects(users.iter().copied().map(objects::service))
        }));
    }

    found.sort_by_key(|finding| finding.severity);
    found.truncate(LISTED_MAX);
    found.extend(without_backup(tables, samples, &listed));
    found
}

/// A volume that a single task writes to, and that has data on several nodes.
fn split(copies: &[LocalVolume], users: &[&Service]) -> Option<Finding> {
    let has_several =
        |user: &&Service| is_global(user) || user.spec.as_ref().and_then(replicas) > Some(1);
    let keeps_data =
        |user: &&Service| user.spec.as_ref().and_then(replicas).is_some() && needs_local_data(user);
    let counts =
        |copy: &&LocalVolume| !copy.is_old && (copy.pin.is_some() || copy.size_bytes != Some(0));
    // A machine that has joined again has the data of its removed node, and no second copy.
    let in_swarm = copies.iter().filter(|copy| copy.state() != State::NodeRemoved);
    let with_data: Vec<&LocalVolume> = in_swarm.filter(counts).collect();
    // Several services may have a volume each under one name.
    let is_intended = |copy: &&LocalVolume| {
        let uses =
            |user: &&Service| copy.service_names.iter().any(|name| name == names::service(user));
        copy.pin.is_some() && users.iter().any(|user| !is_job(user) && uses(user))
    };
    if with_data.len() < 2
        || with_data.iter().all(is_intended)
        || users.iter().any(has_several)
        || !users.iter().any(keeps_data)
    {
        return None;
    }
    let (name, hosts) =
        (&copies.first()?.name, Vec::from_iter(with_data.iter().map(|copy| &copy.hostname)));
    let what = format!("volume {name} is on {}, so its data may be split", shortened(&hosts));
    let advice = "A task that changes its node starts with the volume there.";
    let last_resort = "Find out which one has the right data, pin that one with \
                       'skep volume pin', and remove the others with 'skep volume rm':";
    Some(
        Finding::warning(Id::VolumeSplit, title!("the data may be split across nodes"), what)
            .advice(Risk::None, advice)
            .advice(Risk::LosesData, last_resort)
            .actions([Action::skep(Risk::None, ActionKind::ListVolumes, ["volume", "ls", name])]),
    )
}

/// Tasks that started before the volume was pinned on another node.
fn misplaced(tables: &Tables, volume: &LocalVolume) -> Option<Finding> {
    let LocalVolume { name, hostname, service_names, pin: None, .. } = volume else { return None };
    let user = service_names
        .iter()
        .find_map(|user| service(tables, user).filter(|user| !is_global(user)))?;

    pins::is_pinned(tables, name).then(|| {
        let what = format!(
            "{} uses volume {name} on {hostname}, which is pinned on another node",
            names::service(user)
        );
        Finding::warning(Id::VolumeSplit, title!("a task uses a copy that is not pinned"), what)
            .advice(
                Risk::LosesData,
                "Restart it to follow the pin, or pin this copy too to keep it with this data:",
            )
            .actions([
                actions::on_service(
                    Risk::StopsTasks,
                    ActionKind::RestartService,
                    &["update", "--force"],
                    user,
                ),
                Action::skep(
                    Risk::LosesData,
                    ActionKind::PinVolume,
                    ["volume", "pin", "--add", "--node", &volume.node_id, name],
                ),
            ])
    })
}

/// A pinned volume without its data. A restore that runs, or a backup, comes before other advice.
fn lost_data(tables: &Tables, volume: &LocalVolume, now: i64) -> Option<Finding> {
    let mut finding = wrong_data(tables, volume).or_else(|| missing(volume))?;
    if let Some(restore) = restores::in_progress(tables, &volume.name) {
        return Some(restore);
    }
    if volume.state() == State::NodeRemoved {
        return Some(restores::of_removed_node(tables, volume));
    }
    if let Some(hint) = volume.pin.as_ref().and_then(|pin| restores::hint(tables, pin, now)) {
        let other = std::mem::take(&mut finding.remedy);
        let text = format!("{}. {}", capitalized(&hint), other.text);
        finding = finding.advice(Risk::LosesData, text).actions(other.actions);
    }
    Some(finding)
}

/// A pinned volume on which no task may start. A move confirms its data within moments.
fn wrong_data(tables: &Tables, volume: &LocalVolume) -> Option<Finding> {
    let pin = volume.pin.as_ref().filter(|_| !volume.service_names.is_empty())?;
    let state = match pinned_data::state(pin)? {
        // The pin follows the node's report within seconds.
        DataState::Matching if volume.state() == State::Missing => DataState::Missing,
        state => state,
    };
    let Obstacle { cause, advice, accept } = pinned_data::obstacle_in(pin, state)?;
    let is_busy = volume.operation.as_ref().is_some_and(|operation| !operation.has_ended());
    let (id, title) = match state {
        DataState::Missing => (Id::VolumeMissing, title!("the data of a volume is gone")),
        DataState::Awaited => (Id::VolumeData, title!("a volume awaits its data")),
        DataState::Old => (Id::VolumeData, title!("a volume is an old copy")),
        DataState::Other => (Id::VolumeData, title!("a volume's data was replaced")),
        _ if is_busy => return None,
        _ => (Id::VolumeData, title!("the data of a volume is not confirmed")),
    };
    let mut what = format!("volume {} {cause}, so no task starts on it", volume.name);
    if let Some(task) = running_task(tables, volume).filter(|_| pinned_data::is_wrong(pin)) {
        let task = names::task(task);
        what += &format!("; {task} has started before this was known, and runs without that data");
    }
    let finding = Finding::problem(id, title, what)
        .advice(Risk::LosesData, format!("To start its tasks, {advice}:"));
    let args = accept.iter().map(String::as_str);
    Some(finding.actions([Action::skep(Risk::LosesData, ActionKind::Run, args)]))
}

fn running_task<'t>(tables: &'t Tables, volume: &LocalVolume) -> Option<&'t Task> {
    let tasks = tables.find::<Task>(By::Node(volume.node_id.parse().ok()?)).map(|task| &**task);
    let names = std::slice::from_ref(&volume.name);
    tasks.filter(|task| !is_of_job(task)).find(|task| is_running(task) && mounts_any(task, names))
}

fn missing(volume: &LocalVolume) -> Option<Finding> {
    let LocalVolume { name, hostname, .. } = volume;
    (volume.state() == State::Missing && !volume.service_names.is_empty()).then(|| {
        let what = format!("volume {name} is pinned on {hostname}, but does not exist there");
        Finding::warning(Id::VolumeMissing, title!("the pinned volume does not exist"), what)
            .advice(Risk::None, "The next task gets an empty volume.")
            .advice(Risk::LosesData, "If it had data, restore that first.")
    })
}

/// Checks the backup that a job makes of a volume. It is overdue when two due times have passed
/// since the last good run.
fn backup(tables: &Tables, volume: &LocalVolume, now: i64) -> Option<Finding> {
    let LocalVolume { name, hostname, last_backup_at, .. } = volume;
    let services = volume.backup_names.iter().filter_map(|name| service(tables, name));
    let jobs =
        Vec::from_iter(services.filter(|job| skep_records::backups::policy(tables, job).is_none()));
    let first_job = names::service(jobs.first()?);
    let second_due_time = |job: &Service| {
        let (schedule, since) =
            (Policy::of(job)?.schedule, last_backup_at.or(job.meta?.created_at)?);
        schedule.next(schedule.next(since.seconds)?)
    };
    let what = match last_backup_at {
        Some(at) => {
            format!(
                "the last backup of volume {name} on {hostname} is {} old",
                age(now, at.seconds)
            )
        }
        None => format!("volume {name} on {hostname} has no backup yet"),
    };
    if jobs.iter().copied().filter_map(second_due_time).min().is_some_and(|due| due >= now) {
        return Some(Finding::fine(Id::VolumeBackup, what));
    }
    let finding = Finding::problem(Id::VolumeBackup, title!("the backup is overdue"), what)
        .advice(Risk::None, "Its job fails, waits or is suspended:");
    let runs = Action::skep(Risk::None, ActionKind::ShowService, ["service", "runs", first_job]);
    Some(finding.actions([runs.on(Object::named(ObjectKind::Service, first_job))]))
}

fn operation(volume: &LocalVolume, now: i64) -> Option<Finding> {
    let (operation, name) = (volume.operation.as_ref()?, &volume.name);
    let finding = |title, what: String, advice: String| {
        Finding::warning(Id::VolumeOperation, title, what).quote(&advice)
    };
    if let Some(lock) = &volume.pin.as_ref()?.lock {
        let what = format!("the tasks of volume {name} are stopped for {}", lock.purpose);
        if planned_stops::is_on_time(operation, now) {
            return Some(Finding::fine(Id::VolumeOperation, format!("{what}, as planned")));
        }
        return Some(
            finding(
                title!("tasks are stopped for an operation"),
                what,
                "They start again by themselves. To start them now:".into(),
            )
            .actions([Action::skep(
                Risk::None,
                ActionKind::CancelVolumeOperation,
                ["volume", "cancel", name],
            )]),
        );
    }
    // The status of the backup has this failure, until the next success.
    if operation.is_for_backup && operation.kind() == Kind::Snapshot {
        return None;
    }
    let is_recent = now.saturating_sub(operation.created_at?.seconds) < FAILURE_SECONDS;
    let is_first = operation.volumes.first() == Some(name);
    (operation.phase() == Phase::Failed && is_recent && is_first).then(|| {
        finding(
            title!("an operation has failed"),
            format!("volume {}: {} has failed", operation.volumes.join(", "), operation.purpose()),
            format!("The cause: {}.", operation.message),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample_swarm;

    #[test]
    fn the_pin_of_a_removed_node_is_no_second_copy() {
        let database = sample_swarm::service("db", 1);
        let is_split = |state: State| {
            let pinned = LocalVolume {
                state: state.into(),
                pin: Some(Default::default()),
                ..Default::default()
            };
            split(&[pinned, LocalVolume::default()], &[&database]).is_some()
        };

        assert!(is_split(State::Present) && is_split(State::NotReporting));
        assert!(!is_split(State::NodeRemoved));
    }
}
