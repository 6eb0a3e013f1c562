//! What the labels of a service say about the backups of its volumes.

use std::time::Duration;

use skep_input::InvalidValue;
use skep_proto::{
    skep::backup_run::Mode,
    swarmkit::{Annotations, Service, ServiceSpec, Task, TaskSpec, service_spec},
};

use crate::{
    cron::has_cronjob_labels,
    labels::{self, InvalidLabel},
    quote::shown,
    settings::ServiceSettings,
    volumes::{self, mounts, service_name, spec_name},
};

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
    /// How long a run may take.
    pub timeout: Duration,
    /// How long the mode `stop` may stop tasks.
    pub max_downtime: Duration,
    /// The sources of the mounts that are saved, with their templates.
    sources: Vec<String>,
}

impl BackupPolicy {
    /// `None` without the label, with `off`, or if a label is invalid.
    pub fn of(service: &Service) -> Option<BackupPolicy> {
        BackupPolicy::of_spec(service.spec.as_ref()?)
    }

    /// The same for a spec.
    pub fn of_spec(spec: &ServiceSpec) -> Option<BackupPolicy> {
        ServiceSettings::of(spec).backup_policy().ok()?
    }

    /// The command of a dump in these annotations, whether or not the other labels are valid.
    pub fn command_in(annotations: Option<&Annotations>) -> Option<String> {
        let spec = ServiceSpec { annotations: annotations.cloned(), ..Default::default() };
        ServiceSettings::of(&spec).volume_backup_command.get()
    }

    /// The names of the task's volumes that get backups. A dump is filed under one volume.
    pub fn volumes(&self, task: &Task) -> Vec<String> {
        let mut names = self.selected(task.spec.as_deref(), service_name(task), task.slot);
        if self.mode == Mode::Command {
            names.truncate(1);
        }
        names
    }

    /// The names of the volumes of a slot whose data is saved. A dump stands for all of them.
    pub fn covered_volumes(&self, spec: &ServiceSpec, slot: u64) -> Vec<String> {
        self.selected(spec.task.as_deref(), spec_name(spec), slot)
    }

    /// An old task may mount volumes that the present spec lacks. They are left out, because access
    /// was checked only for that spec.
    fn selected(&self, task: Option<&TaskSpec>, service: &str, slot: u64) -> Vec<String> {
        let written = written_volumes(task, service, slot);
        let mut names = Vec::new();
        for source in &self.sources {
            if let Some(volume) = written.iter().find(|volume| volume.source == source.as_str())
                && !names.contains(&volume.name)
            {
                names.push(volume.name.clone());
            }
        }
        names
    }
}

/// A writable mount of a named local volume.
struct WrittenVolume<'s> {
    name: String,
    source: &'s str,
    target: &'s str,
}

fn written_volumes<'s>(
    task: Option<&'s TaskSpec>,
    service: &str,
    slot: u64,
) -> Vec<WrittenVolume<'s>> {
    let writable = mounts(task).iter().filter(|mount| !mount.readonly);
    writable
        .filter_map(|mount| {
            let name = volumes::name(mount, service, slot)?;
            let target = mount.target.trim_end_matches('/');
            Some(WrittenVolume { name, source: &mount.source, target })
        })
        .collect()
}

impl ServiceSettings<'_> {
    /// The mode that the labels ask for; `None` if they ask for no backups.
    pub(crate) fn backup_mode(&self) -> Option<Mode> {
        if self.volume_backup.is_set() {
            return self.volume_backup.get().flatten();
        }
        self.volume_backup_command.is_set().then_some(Mode::Command)
    }

    /// `None` if the labels ask for no backups. The schedule is not parsed here.
    pub(crate) fn backup_policy(&self) -> Result<Option<BackupPolicy>, InvalidLabel> {
        self.volume_backup.checked()?;
        let command = self.volume_backup_command.checked()?.unwrap_or_default();
        let schedule = self.volume_backup_schedule.or_default()?;
        let keep = self.volume_backup_keep.or_default()?;
        let timeout = self.volume_backup_timeout.or_default()?;
        let max_downtime = self.volume_backup_max_downtime.or_default()?;
        let only = self.volume_backup_only.checked()?.unwrap_or_default();
        let Some(mode) = self.backup_mode() else { return Ok(None) };
        self.check_backup_command(mode, &command)?;
        self.check_backup_service()?;
        let sources = self.backup_sources(&only)?;
        Ok(Some(BackupPolicy { mode, command, schedule, keep, timeout, max_downtime, sources }))
    }

    /// Refuses the further labels without the main one: their author expects backups.
    pub(crate) fn check_volume_backup(&self) -> Result<(), InvalidLabel> {
        if self.backup_policy()?.is_some() || self.volume_backup.is_set() {
            return Ok(());
        }
        Err(self.volume_backup.invalid(
            "it is missing, so the other skep.volume-backup labels have no effect; set it to \
             files, stop or off",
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

    /// The sources of the mounts at these targets, or else of all that can be saved.
    fn backup_sources(&self, only: &[String]) -> Result<Vec<String>, InvalidLabel> {
        let written = written_volumes(self.spec.task.as_deref(), spec_name(self.spec), 1);
        let Some(first) = written.first() else {
            return Err(self.volume_backup.invalid(
                "the service has no writable local volume with a fixed name; mount one, or remove \
                 the label",
            ));
        };
        if only.is_empty() {
            return Ok(written.iter().map(|volume| volume.source.to_owned()).collect());
        }
        let source = |target: &String| {
            let volume = written.iter().find(|volume| volume.target == target.as_str());
            volume.map(|volume| volume.source.to_owned()).ok_or_else(|| {
                self.volume_backup_only.invalid(format!(
                    "no writable local volume with a fixed name is mounted at {}; write a path \
                     such as {}",
                    shown(target),
                    shown(first.target)
                ))
            })
        };
        only.iter().map(source).collect()
    }
}

/// Whether the labels say that the volumes of the service need no backup.
pub fn is_turned_off(spec: &ServiceSpec) -> bool {
    ServiceSettings::of(spec).volume_backup.get() == Some(None)
}

/// Parses `skep.volume-backup`; `None` stands for `off`.
pub(crate) fn parse_mode(text: &str) -> Result<Option<Mode>, InvalidValue> {
    match text.to_lowercase().as_str() {
        "files" => Ok(Some(Mode::Files)),
        "stop" => Ok(Some(Mode::Stop)),
        "command" => Ok(Some(Mode::Command)),
        // Some YAML tools rewrite `off` as `false`.
        _ if labels::boolean(text) == Ok(false) => Ok(None),
        _ => Err(InvalidValue::new(
            "write files to save them while the tasks run, stop for a consistent copy, command \
             for a dump, or off",
        )),
    }
}

/// Parses `skep.volume-backup.only`.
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

/// How many backups are kept. Each count keeps its own, as with `restic forget`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The newest backups.
    pub last: u32,
    /// The last one of each of this many hours that have a backup.
    pub hourly: u32,
    /// The same for days.
    pub daily: u32,
    /// The same for weeks.
    pub weekly: u32,
    /// The same for months.
    pub monthly: u32,
    /// The same for years.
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
