//! The runs that the labels of services ask for. Pure.
//!
//! 1. Each task with a policy gives a source. The default policy leaves out what a label covers.
//! 2. In a stack with hourly backups, the quick sources without a schedule become hourly too.
//! 3. Sources with the same policy are merged if their tasks belong together.
//! 4. Files that several sources have stay in the one with the most consistent mode.
//! 5. A dump is filed under one of its volumes, unless another source uses that name.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{
    backups::{BackupPolicy, PAUSE_LIMIT, PAUSE_SCHEDULE, Retention, Selection, data_names},
    labels,
    service::autoscale::replicas,
    task::containers,
    volumes::data_group::DataGroup,
};
use skep_placement::pins;
use skep_proto::{
    skep::{
        BackupRun, BackupStatus, RunVolume,
        backup_run::{Kind, Mode},
    },
    swarmkit::Service,
};
use skep_records::{
    backups::{policy, slot_of, status_key},
    get_readable,
    volumes::hostname,
};
use skep_store::Tables;
use skep_volumes::users::{self, User};

/// A backup that has taken longer does not follow the hourly ones of its stack, because it would
/// keep its database or its disk busy.
const QUICK_SECONDS_MAX: i64 = 5 * 60;

/// The data that is saved together.
pub struct Source {
    /// The run that saves it.
    pub run: BackupRun,
    pub schedule: String,
    pub keep: Retention,
    /// The tasks whose data it is, of different services.
    pub users: Vec<User>,
}

impl Source {
    pub fn has(&self, name: &str, slot: u64) -> bool {
        self.run.volumes.iter().any(|volume| volume.name == name && volume.slot == slot)
    }

    /// Returns the volumes that are backed up as files, which excludes the dump.
    pub fn files(&self) -> &[RunVolume] {
        &self.run.volumes[usize::from(self.run.mode() == Mode::Command)..]
    }

    fn belongs_with(&self, other: &Source) -> bool {
        fn group(user: &User) -> Option<DataGroup<'_>> {
            DataGroup::of_service(&user.service)
        }
        let newcomer = &other.users[0];
        let is_in_group = group(newcomer).is_some() && group(newcomer) == group(&self.users[0]);
        let shares_data = || {
            let keys = Vec::from_iter(self.files().iter().map(|volume| key(&self.run, volume)));
            other.files().iter().any(|volume| keys.contains(&key(&other.run, volume)))
        };
        self.run.mode() != Mode::Command
            && (self.run.mode, &self.schedule, self.keep) == (other.run.mode, &other.schedule, other.keep)
            // Replicas must not stop at the same time.
            && self.users.iter().all(|user| user.name() != newcomer.name())
            && (is_in_group || shares_data())
    }

    fn absorb(&mut self, other: Source) {
        let run = &mut self.run;
        run.timeout_seconds = run.timeout_seconds.max(other.run.timeout_seconds);
        run.max_downtime_seconds = run.max_downtime_seconds.min(other.run.max_downtime_seconds);
        run.volumes.extend(other.run.volumes);
        self.users.extend(other.users);
    }
}

/// Returns the backup sources of all services.
pub fn all(tables: &Tables) -> Vec<Source> {
    let mut sources = Vec::new();
    for service in tables.all::<Service>() {
        let Some(policy) = policy(tables, service) else { continue };
        let users = users::of_service(tables, service);
        sources.extend(users.into_iter().filter_map(|user| of_user(tables, user, &policy)));
    }
    remove_labelled_from_defaults(&mut sources);
    follow_hourly_backups(tables, &mut sources);

    let order = [Mode::Stop, Mode::Pause, Mode::Files, Mode::Command];
    sources.sort_by_cached_key(|Source { run, users, .. }| {
        let rank = order.iter().position(|mode| *mode == run.mode());
        (rank, run.service_name.clone(), users[0].task.slot)
    });
    let mut sources = merged(sources);
    let mut taken = BTreeSet::new();
    for source in &mut sources {
        let mut files =
            source.run.volumes.split_off(source.run.volumes.len() - source.files().len());
        remove_nested_paths(&mut files);
        files.retain(|volume| taken.insert(key(&source.run, volume)));
        source.run.volumes.extend(files);
    }
    let mut dumps = BTreeSet::new();
    sources.retain_mut(|Source { run, users, .. }| {
        if run.mode() != Mode::Command {
            return !run.volumes.is_empty();
        }
        // Replicas on one volume need one dump.
        let filed = key(run, &run.volumes[0]);
        if !dumps.insert((run.service_name.clone(), filed.clone())) {
            return false;
        }
        if !taken.insert(filed) {
            let name = data_names::of_dump(&run.service_name);
            run.volumes[0] = RunVolume { name, slot: users[0].task.slot.max(1), backup: None };
        }
        true
    });
    sources
}

/// Returns the stack of the service that makes a backup. It is empty if the service has no stack or
/// no longer exists.
pub fn stack<'t>(tables: &'t Tables, service_name: &str) -> &'t str {
    containers::service(tables, service_name).and_then(labels::stack).unwrap_or_default()
}

/// Whether a status is of data that the dump of its service covers, or is that of the dump. The
/// data is saved under one name while the service runs, and under others while it is stopped.
pub fn is_of_dump(tables: &Tables, status: &BackupStatus) -> bool {
    let Some(service) = containers::service(tables, &status.service_name) else { return false };
    policy(tables, service).is_some_and(|policy| {
        let selection = policy.select(service.task_spec(), &status.service_name, status.slot);
        selection.dumped.iter().chain(selection.dump_name()).any(|name| *name == status.volume)
    })
}

/// Identifies the data, whichever service names it.
fn key(run: &BackupRun, volume: &RunVolume) -> (String, String) {
    match data_names::path(&volume.name) {
        Some(path) => (path.display().to_string(), run.node_id.clone()),
        None => (volume.name.clone(), volume.slot.to_string()),
    }
}

/// Removes the data that a backup label covers from the sources with the default policy. A label
/// decides how data is saved and how long it is kept, even if a service without one mounts the same
/// data.
fn remove_labelled_from_defaults(sources: &mut Vec<Source>) {
    let is_default =
        |source: &Source| source.users[0].policy.as_ref().is_some_and(|it| it.is_default);
    let mut labelled = BTreeSet::new();
    for source in sources.iter().filter(|source| !is_default(source)) {
        let Selection { files, dumped, .. } = source.users[0].selection().unwrap_or_default();
        labelled.extend(files.iter().chain(&dumped).map(|name| place(&source.run, name)));
    }
    sources.retain_mut(|source| {
        if is_default(source) {
            let mut volumes = std::mem::take(&mut source.run.volumes);
            volumes.retain(|volume| !labelled.contains(&place(&source.run, &volume.name)));
            source.run.volumes = volumes;
        }
        !source.run.volumes.is_empty()
    });
}

/// Gives all data of a stack the same schedule by default. After a restore, a database and its
/// uploads then fit each other.
fn follow_hourly_backups(tables: &Tables, sources: &mut [Source]) {
    let is_paused_hourly = |source: &&Source| {
        let policy = source.users[0].policy.as_deref();
        policy.is_some_and(|policy| policy.mode == Mode::Pause && policy.schedule == PAUSE_SCHEDULE)
    };
    let hourly = sources.iter().filter(is_paused_hourly);
    let mut stacks = BTreeSet::from_iter(hourly.map(|source| source.run.stack.clone()));
    stacks.remove("");

    let was_slow = |volume: &RunVolume| {
        let key = status_key(Kind::Volumes, &volume.name, volume.slot);
        get_readable::<BackupStatus>(tables, &key).is_some_and(|status| {
            status
                .last
                .is_some_and(|last| status.succeeded_at - last.created_at > QUICK_SECONDS_MAX)
        })
    };
    for source in sources.iter_mut().filter(|source| stacks.contains(&source.run.stack)) {
        let policy = source.users[0].policy.as_deref();
        let Some(keep) = policy.and_then(|policy| policy.keep_if_hourly) else { continue };
        source.keep = keep;
        if !source.run.volumes.iter().any(was_slow) {
            PAUSE_SCHEDULE.clone_into(&mut source.schedule);
        }
    }
}

/// Identifies the data by its node, and by its volume or path.
fn place(run: &BackupRun, name: &str) -> (String, String) {
    let path = data_names::path(name).map(|path| path.display().to_string());
    (run.node_id.clone(), path.unwrap_or_else(|| name.to_owned()))
}

fn merged(sources: Vec<Source>) -> Vec<Source> {
    let mut merged: Vec<Source> = Vec::new();
    let mut neighbours: BTreeMap<(String, String), Vec<usize>> = BTreeMap::new();
    for source in sources {
        let place = (source.run.stack.clone(), source.run.node_id.clone());
        let indexes = neighbours.entry(place).or_default();
        match indexes.iter().find(|index| merged[**index].belongs_with(&source)) {
            Some(index) => merged[*index].absorb(source),
            None => {
                indexes.push(merged.len());
                merged.push(source);
            }
        }
    }
    merged
}

fn remove_nested_paths(files: &mut Vec<RunVolume>) {
    let names = Vec::from_iter(files.iter().map(|volume| volume.name.clone()));
    files.retain(|volume| {
        let parent = data_names::path(&volume.name).and_then(|path| path.parent());
        parent.is_none_or(|parent| !names.iter().any(|name| data_names::contains(name, parent)))
    });
}

/// Returns the backup source of a task, or `None` if the task has never had a node. A task with an
/// unreadable pin still gets a source, so that its run fails with that error.
fn of_user(tables: &Tables, user: User, policy: &BackupPolicy) -> Option<Source> {
    let selection = user.selection()?;
    let is_stopped = user.service.spec.as_ref().and_then(replicas) == Some(0);
    let (mode, mut names) = match policy.mode {
        // No task can make a dump, but the files have the writes since the last one. The pause
        // only matters if the service starts meanwhile.
        Mode::Command if is_stopped => (Mode::Pause, Vec::from_iter(&selection.dump_files)),
        Mode::Command => (Mode::Command, vec![selection.dump_name()?]),
        mode => (mode, Vec::new()),
    };
    names.extend(&selection.files);
    let max_downtime = if mode == policy.mode { policy.max_downtime } else { PAUSE_LIMIT };

    let node_id = match user.node {
        Some(node) => Some(node.to_string()),
        None => match pins::of_volume(tables, names.first()?) {
            Ok(pins) => Some(pins.into_iter().next()?.node_id),
            Err(_) => None,
        },
    };
    let volumes = names.into_iter().map(|name| {
        let slot = match node_id.as_ref().map(|node_id| pins::get(tables, name, node_id)) {
            Some(Ok(pin)) if data_names::is_volume(name) => pin.as_ref().map_or(1, slot_of),
            // With slot 1, it would take the place of the first replica.
            _ => user.task.slot.max(1),
        };
        RunVolume { name: name.clone(), slot, backup: None }
    });
    let seconds = |time: std::time::Duration| time.as_secs().try_into().unwrap_or(i64::MAX);
    let run = BackupRun {
        kind: Kind::Volumes.into(),
        mode: mode.into(),
        volumes: volumes.collect(),
        hostname: node_id.as_ref().map_or("", |node_id| hostname(tables, node_id)).to_owned(),
        node_id: node_id.unwrap_or_default(),
        service_name: user.name().to_owned(),
        stack: stack(tables, user.name()).to_owned(),
        command: if mode == Mode::Command { policy.command.clone() } else { String::new() },
        timeout_seconds: seconds(policy.timeout),
        max_downtime_seconds: seconds(max_downtime),
        ..Default::default()
    };
    Some(Source { run, schedule: policy.schedule.clone(), keep: policy.keep, users: vec![user] })
}
