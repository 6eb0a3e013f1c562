//! The backup policy in a service's labels, for its volumes and host paths.

pub mod backup_verdict;
pub mod data_names;
pub mod databases;
mod mounts;
mod unsaved;

use std::{path::Path, time::Duration};

use skep_input::InvalidValue;
use skep_proto::{
    local_data::is_disposable,
    skep::{DrillOptions, backup_run::Mode},
    swarmkit::{Annotations, Service, ServiceSpec, TaskSpec, service_spec},
};

pub use self::{
    mounts::{Obstacle, Storage, WrittenData, all_data, written_data},
    unsaved::{CANNOT_SAVE, Unsaved},
};
use crate::{
    backups::databases::Database,
    labels::{self, InvalidLabel},
    quote::shown,
    service::cron::has_cronjob_labels,
    settings::ServiceSettings,
    volumes::spec_name,
};

/// The labels whose values are commands, which may have passwords.
pub const COMMAND_LABELS: [&str; 3] = [
    labels::VOLUME_BACKUP_COMMAND,
    labels::VOLUME_BACKUP_DRILL_COMMAND,
    labels::VOLUME_BACKUP_DRILL_LOAD,
];
/// The default schedule of the mode `pause`, which costs no request and so runs more often.
pub const PAUSE_SCHEDULE: &str = "@hourly";
const PAUSE_KEPT_HOURS: u32 = 24;
/// The longest pause, unless a label says otherwise.
pub const PAUSE_LIMIT: Duration = Duration::from_secs(5);

/// Bounds the snapshots that a mistyped retention keeps.
const KEPT_MAX: u32 = 10_000;

/// How and when the volumes of a service are saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPolicy {
    /// How the data is read.
    pub mode: Mode,
    /// The shell command whose output is saved; empty in the other modes.
    pub command: String,
    /// A cron expression, which `skep-cron` parses.
    pub schedule: String,
    /// Which backups are kept.
    pub keep: Retention,
    /// The retention that applies if the data follows the hourly backups of its stack. `None` if a
    /// label sets the schedule, or if a backup stops tasks.
    pub keep_if_hourly: Option<Retention>,
    /// How long a run may take.
    pub timeout: Duration,
    /// How long tasks may be stopped or paused.
    pub max_downtime: Duration,
    /// A cron expression for drills; empty for none.
    pub drill_schedule: String,
    /// The options of the restore drill.
    pub drill: DrillOptions,
    /// Whether no label has asked for it.
    pub is_default: bool,
    /// The sources of the mounts that the labels do not leave out, with their templates.
    selected: Vec<String>,
    /// The selected volumes and host paths that the dump covers.
    dumped: Vec<String>,
    /// Whether the others are saved as files.
    saves_files: bool,
}

/// The data of one task, sorted by how a policy backs it up. The texts are
/// [data names](crate::backups::data_names).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The data that is backed up as files.
    pub files: Vec<String>,
    /// Covered by the dump.
    pub dumped: Vec<String>,
    /// The dump may or may not have these, because the labels do not say what it covers.
    pub uncertain: Vec<String>,
    /// Left out on purpose.
    pub declined: Vec<String>,
    /// The dumped and uncertain data that can be saved as files while no task can make a dump.
    pub dump_files: Vec<String>,
    dump_name: Option<String>,
}

impl Selection {
    /// Returns the name under which the dump is stored: that of its first volume, or else of its
    /// first host path. A volume counts even if it binds a host path.
    pub fn dump_name(&self) -> Option<&String> {
        self.dump_name.as_ref()
    }
}

impl BackupPolicy {
    /// Returns a service's backup policy. Returns `None` if the label is absent or `off`, or if any
    /// label is invalid.
    pub fn of(service: &Service) -> Option<BackupPolicy> {
        BackupPolicy::of_spec(service.spec.as_ref()?)
    }

    /// Returns the policy in a spec's labels. Returns `None` without the label, with `off`, or if a
    /// label is invalid.
    pub fn of_spec(spec: &ServiceSpec) -> Option<BackupPolicy> {
        ServiceSettings::of(spec).backup_policy().ok()?
    }

    /// Returns the policy like [`of_spec`](Self::of_spec), for a swarm that has a repository.
    /// There, a service of a project needs no label: its volumes and the project's folders are
    /// backed up in pause mode by default.
    pub fn with_repository(spec: &ServiceSpec) -> Option<BackupPolicy> {
        let settings = ServiceSettings::of(spec);
        if settings.backup_mode().is_some() || settings.compose.get() != Some(true) {
            return BackupPolicy::of_spec(spec);
        }
        if is_declined(spec) || settings.sticky.get() == Some(false) {
            return None;
        }

        let mut policy = settings.policy_in(Some(Mode::Pause)).ok()??;
        // Another host path can be huge, and may have backups of its own.
        let folder = labels::text(spec, labels::PROJECT_FOLDER);
        let mut saved = all_data(spec.task.as_deref(), spec_name(spec), 1);
        saved.retain(|data| match data.storage {
            Storage::Volume => true,
            Storage::HostPath(path) => folder.is_some_and(|it| Path::new(path).starts_with(it)),
            Storage::Unsupported(_) => false,
        });
        policy.selected.retain(|source| saved.iter().any(|data| data.source() == source));
        policy.is_default = true;
        Some(policy).filter(|policy| !policy.selected.is_empty())
    }

    /// Returns the dump command in these annotations, whether or not the other labels are valid.
    pub fn command_in(annotations: Option<&Annotations>) -> Option<String> {
        let spec = ServiceSpec { annotations: annotations.cloned(), ..Default::default() };
        ServiceSettings::of(&spec).dump_command()
    }

    /// Decides how each piece of data of a task in this slot is backed up. An old task may mount
    /// data that the current spec lacks. That data is left out, because access was checked only for
    /// the current spec.
    pub fn select(&self, task: Option<&TaskSpec>, service: &str, slot: u64) -> Selection {
        let mut written = all_data(task, service, slot);
        written.sort_by_key(|data| self.selected.iter().position(|source| source == data.source()));
        written.dedup_by(|next, kept| next.name == kept.name);

        let mut selection = Selection::default();
        let (mut dumped, mut uncertain) = (Vec::new(), Vec::new());
        for data in &written {
            let is_among = |sources: &[String]| sources.iter().any(|one| one == data.source());
            if is_among(&self.dumped) {
                dumped.push(data);
            } else if !is_among(&self.selected) {
                selection.declined.extend((!self.is_default).then(|| data.name.clone()));
            } else if self.saves_files && data.obstacle().is_none() {
                selection.files.push(data.name.clone());
            } else if !self.saves_files && data.can_have_backup() {
                uncertain.push(data);
            }
        }

        let name = |data: &&WrittenData<'_>| data.name.clone();
        let covered = || dumped.iter().chain(&uncertain);
        let first_volume = covered().find_map(|data| data.volume.clone());
        selection.dump_name = first_volume.or_else(|| covered().next().map(name));
        selection.dump_files =
            covered().filter(|data| data.obstacle().is_none()).map(name).collect();
        selection.dumped = dumped.iter().map(name).collect();
        selection.uncertain = uncertain.iter().map(name).collect();
        selection
    }
}

impl ServiceSettings<'_> {
    /// Returns the backup mode that the labels ask for, or `None` if they ask for no backups.
    pub(crate) fn backup_mode(&self) -> Option<Mode> {
        if self.volume_backup.is_set() {
            return self.volume_backup.get().flatten();
        }
        self.volume_backup_command.is_set().then_some(Mode::Command)
    }

    fn database(&self) -> Option<Database> {
        Database::parse(labels::text(self.spec, labels::VOLUME_BACKUP)?)
    }

    /// Returns the dump command: the user's, or else the default one for the database.
    fn dump_command(&self) -> Option<String> {
        self.volume_backup_command.get().or_else(|| Some(self.database()?.dump_command()))
    }

    /// Parses the backup policy, except for its schedule. Returns `None` if the labels ask for no
    /// backups, or only for files that cannot be saved.
    pub(crate) fn backup_policy(&self) -> Result<Option<BackupPolicy>, InvalidLabel> {
        self.policy_in(self.backup_mode())
    }

    fn policy_in(&self, mode: Option<Mode>) -> Result<Option<BackupPolicy>, InvalidLabel> {
        self.volume_backup.checked()?;
        self.volume_backup_command.checked()?;
        let command = self.dump_command().unwrap_or_default();
        let mut schedule = self.volume_backup_schedule.or_default()?;
        let mut keep = self.volume_backup_keep.or_default()?;
        let timeout = self.volume_backup_timeout.or_default()?;
        let mut max_downtime = self.volume_backup_max_downtime.or_default()?;
        let only = self.volume_backup_only.checked()?.unwrap_or_default();
        let dump_of = self.volume_backup_dump_of.checked()?.unwrap_or_default();
        let drill_schedule = self.volume_backup_drill.checked()?.unwrap_or_default();
        let drill_timeout = self.volume_backup_drill_timeout.or_default()?;
        let drill = DrillOptions {
            command: self.volume_backup_drill_command.checked()?.unwrap_or_default(),
            load: self.volume_backup_drill_load.checked()?.unwrap_or_default(),
            timeout_seconds: drill_timeout.as_secs().try_into().unwrap_or(i64::MAX),
        };
        let Some(mode) = mode else { return Ok(None) };

        let hourly = Retention { hourly: PAUSE_KEPT_HOURS, ..keep };
        let hourly = self.volume_backup_keep.get().unwrap_or(hourly);
        let may_be_hourly = mode != Mode::Stop && !self.volume_backup_schedule.is_set();
        if mode == Mode::Pause {
            schedule = self.volume_backup_schedule.get().unwrap_or(PAUSE_SCHEDULE.into());
            keep = hourly;
            max_downtime = self.volume_backup_max_downtime.get().unwrap_or(PAUSE_LIMIT);
        }
        self.check_backup_command(mode, &command)?;
        self.check_backup_service()?;
        self.check_dump_labels(mode, &drill_schedule)?;

        let all = all_data(self.spec.task.as_deref(), spec_name(self.spec), 1);
        let (written, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(WrittenData::can_have_backup);
        if written.is_empty() {
            return Err(self.volume_backup.invalid(
                "the service has no writable local volume with a fixed name, and no writable host \
                 path; mount one, or remove the label",
            ));
        }
        let mut selected = sources_at(&written, &only)
            .map_err(|why| self.volume_backup_only.invalid(why.to_string()))?;
        let mut dumped = sources_at(&written, &dump_of)
            .map_err(|why| self.volume_backup_dump_of.invalid(why.to_string()))?;
        if let Some(database) = self.database().filter(|_| dump_of.is_empty()) {
            let own =
                written.iter().filter(|it| Path::new(it.target()).starts_with(database.folder()));
            dumped.extend(own.map(|data| data.source().to_owned()));
        }
        if only.is_empty() {
            selected.extend(written.iter().map(|data| data.source().to_owned()));
        }
        let saves_files = mode != Mode::Command || !dumped.is_empty();
        let is_single = written.iter().all(|data| data.name == written[0].name);
        if !saves_files && (is_single || !only.is_empty()) {
            dumped.clone_from(&selected);
        }
        // Only the label `only` declines a mount that no backup can have.
        if only.is_empty() {
            selected.extend(others.iter().map(|data| data.source().to_owned()));
        }
        let has_files = written.iter().any(|data| {
            data.obstacle().is_none() && selected.iter().any(|source| source == data.source())
        });
        if mode != Mode::Command && !has_files {
            return Ok(None);
        }
        Ok(Some(BackupPolicy {
            mode,
            command,
            schedule,
            keep,
            keep_if_hourly: may_be_hourly.then_some(hourly),
            timeout,
            max_downtime,
            drill_schedule,
            drill,
            is_default: false,
            selected,
            dumped,
            saves_files,
        }))
    }

    fn check_dump_labels(&self, mode: Mode, drill_schedule: &str) -> Result<(), InvalidLabel> {
        const NO_DUMP: &str = "it has no effect without skep.volume-backup.command; remove it";
        let has_load = self.volume_backup_drill_load.is_set();
        match mode {
            Mode::Command
                if !has_load && self.database().is_none() && !drill_schedule.is_empty() =>
            {
                Err(self.volume_backup_drill_load.invalid(
                    "it is missing; write the command that loads the dump from its standard input, \
                     such as psql -U postgres",
                ))
            }
            Mode::Command => Ok(()),
            _ if has_load => Err(self.volume_backup_drill_load.invalid(NO_DUMP)),
            _ if self.volume_backup_dump_of.is_set() => {
                Err(self.volume_backup_dump_of.invalid(NO_DUMP))
            }
            _ => Ok(()),
        }
    }

    /// Refuses the further labels without the main one: their author expects backups.
    pub(crate) fn check_volume_backup(&self) -> Result<(), InvalidLabel> {
        if self.backup_policy()?.is_some() || self.volume_backup.is_set() {
            return Ok(());
        }
        Err(self.volume_backup.invalid(
            "it is missing, so the other skep.volume-backup labels have no effect; set it to \
             pause, to another way of saving, or to off",
        ))
    }

    fn check_backup_command(&self, mode: Mode, command: &str) -> Result<(), InvalidLabel> {
        let why = match (mode, command) {
            (Mode::Command, "") => "write the command whose output is saved, such as pg_dumpall",
            (Mode::Command, _) | (_, "") => return Ok(()),
            _ => {
                "it has no effect with files or stop; remove it, or set skep.volume-backup=command"
            }
        };
        Err(self.volume_backup_command.invalid(why))
    }

    fn check_backup_service(&self) -> Result<(), InvalidLabel> {
        let why = match self.spec.mode {
            Some(service_spec::Mode::Replicated(_)) if !has_cronjob_labels(self.spec) => {
                return Ok(());
            }
            Some(service_spec::Mode::Global(_)) => {
                "it does not apply to global services; make the service replicated, or save its \
                 volumes with a job that has skep.backup"
            }
            _ => "it does not apply to jobs; set it on the service that uses the volume",
        };
        Err(self.volume_backup.invalid(why))
    }
}

/// Returns the sources of the mounts at these target paths.
fn sources_at(
    written: &[WrittenData<'_>],
    targets: &[String],
) -> Result<Vec<String>, InvalidValue> {
    let source = |target: &String| {
        let data = written.iter().find(|data| data.target() == target);
        data.map(|data| data.source().to_owned()).ok_or_else(|| {
            InvalidValue::new(format!(
                "no writable host path, and no writable local volume with a fixed name, is mounted \
                 at {}; write a path such as {}",
                shown(target),
                shown(written[0].target())
            ))
        })
    };
    targets.iter().map(source).collect()
}

/// Whether the labels say that the data of the service needs no backup. A job with `skep.backup`
/// writes only to its cache, or to its own copies.
pub fn is_declined(spec: &ServiceSpec) -> bool {
    let settings = ServiceSettings::of(spec);
    settings.volume_backup.get() == Some(None)
        || settings.backup.get() == Some(true)
        || is_disposable(spec.annotations.as_ref())
}

/// Parses `skep.volume-backup`; `None` stands for `off`.
pub(crate) fn parse_mode(text: &str) -> Result<Option<Mode>, InvalidValue> {
    match text.to_lowercase().as_str() {
        "files" => Ok(Some(Mode::Files)),
        "stop" => Ok(Some(Mode::Stop)),
        "pause" => Ok(Some(Mode::Pause)),
        "command" => Ok(Some(Mode::Command)),
        _ if Database::parse(text).is_some() => Ok(Some(Mode::Command)),
        // Some YAML tools rewrite `off` as `false`.
        _ if labels::boolean(text) == Ok(false) => Ok(None),
        _ => Err(InvalidValue::new(
            "write files to save them while the tasks run, pause or stop for a consistent \
             copy, postgres, mysql, mariadb or command for a dump, or off",
        )),
    }
}

/// Parses `skep.volume-backup.only` and `.dump-of`.
pub(crate) fn parse_targets(text: &str) -> Result<Vec<String>, InvalidValue> {
    let target = |path: &str| {
        let path = path.trim();
        path.starts_with('/').then(|| path.trim_end_matches('/').to_owned())
    };
    let targets: Option<Vec<String>> = text.split(',').map(target).collect();
    targets.ok_or_else(|| {
        InvalidValue::new(
            "write the paths at which the volumes are mounted, such as /data,/uploads",
        )
    })
}

/// How many backups are kept. Each count applies independently, as with `restic forget`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Keeps this many of the newest backups.
    pub last: u32,
    /// The last one of each of this many hours that have a backup.
    pub hourly: u32,
    /// Keeps the last backup of each of this many days that have one.
    pub daily: u32,
    /// Keeps the last backup of each of this many weeks that have one.
    pub weekly: u32,
    /// Keeps the last backup of each of this many months that have one.
    pub monthly: u32,
    /// Keeps the last backup of each of this many years that have one.
    pub yearly: u32,
}

impl Retention {
    /// Parses a list such as `last=3,daily=7`. A count that it leaves out is 0.
    pub fn parse(text: &str) -> Result<Retention, InvalidValue> {
        let form = || {
            InvalidValue::new(
                "write counts for last, hourly, daily, weekly, monthly or yearly, such as \
                 last=3,daily=7",
            )
        };

        let mut retention = Retention::default();
        let mut named = Vec::new();
        for part in text.split(',') {
            let (name, count) = part.split_once('=').ok_or_else(form)?;
            let name = name.trim().to_lowercase();
            let field = match name.as_str() {
                "last" => &mut retention.last,
                "hourly" => &mut retention.hourly,
                "daily" => &mut retention.daily,
                "weekly" => &mut retention.weekly,
                "monthly" => &mut retention.monthly,
                "yearly" => &mut retention.yearly,
                _ => return Err(form()),
            };

            let count = count.trim().parse().ok().filter(|count: &u32| *count <= KEPT_MAX);
            *field = count.ok_or_else(|| {
                InvalidValue::new(format!("write a count from 0 to {KEPT_MAX} for {name}"))
            })?;
            if named.contains(&name) {
                return Err(InvalidValue::new(format!("write {name} only once")));
            }
            named.push(name);
        }

        if retention == Retention::default() {
            return Err(InvalidValue::new("keep at least one backup, such as with last=1"));
        }
        Ok(retention)
    }
}

#[cfg(test)]
mod tests;
