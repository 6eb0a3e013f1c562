//! The data of a service that its backups lack, although no label has declined it.

use skep_proto::swarmkit::{ServiceSpec, service_spec::Mode};

use super::{BackupPolicy, Selection, Storage, WrittenData, all_data, is_declined};
use crate::{
    labels::{VOLUME_BACKUP, VOLUME_BACKUP_DUMP_OF, VOLUME_BACKUP_ONLY},
    quote::bare,
    service::cron::has_cronjob_labels,
    settings::ServiceSettings,
    volumes::{host_paths::is_compose, spec_name},
};

/// The beginning of the warning about mounts that cannot be saved.
pub const CANNOT_SAVE: &str = "the backups cannot save";

/// The mounts of a service that cannot be saved, and its host paths that lack a label. It assumes
/// that the swarm has a repository.
pub struct Unsaved<'s> {
    /// The data, in the order of the mounts.
    pub data: Vec<WrittenData<'s>>,
    spec: &'s ServiceSpec,
    selection: Selection,
}

impl<'s> Unsaved<'s> {
    /// Finds the unsaved data of a service. Jobs and global services have none, because the labels
    /// do not apply to them.
    pub fn of(spec: &'s ServiceSpec) -> Unsaved<'s> {
        let (task, service) = (spec.task.as_deref(), spec_name(spec));
        let policy = BackupPolicy::with_repository(spec);
        let selection = policy.map(|policy| policy.select(task, service, 1)).unwrap_or_default();
        let Selection { files, dumped, uncertain, declined, .. } = &selection;
        let applies = matches!(spec.mode, Some(Mode::Replicated(_)))
            && !has_cronjob_labels(spec)
            && !is_declined(spec);

        let mut data: Vec<WrittenData<'s>> = Vec::new();
        for one in all_data(task, service, 1).into_iter().filter(|_| applies) {
            let is_decided =
                [files, dumped, uncertain, declined].iter().any(|names| names.contains(&one.name));
            let is_known = data.iter().any(|known| known.name == one.name);
            if one.storage != Storage::Volume && !is_decided && !is_known {
                data.push(one);
            }
        }
        Unsaved { data, spec, selection }
    }

    /// Returns the warnings for a deployment. Outside a project, nobody expects backups without a
    /// label.
    pub fn warnings(&self) -> Vec<String> {
        if !is_compose(self.spec) && !self.has_label() {
            return Vec::new();
        }
        let paths = self.data.iter().filter(|data| data.obstacle().is_none());
        let paths = Vec::from_iter(paths.map(WrittenData::short_name));
        let without_label = (!paths.is_empty()).then(|| {
            format!(
                "the backups leave out {}; give the service the label {VOLUME_BACKUP}, with the \
                 value pause, files or off",
                paths.join(", ")
            )
        });
        let unsupported = self.obstacles().map(|what| format!("{what}; {}", self.advice()));
        without_label.into_iter().chain(unsupported).collect()
    }

    /// Returns a clause that names each mount that cannot be saved, with the reason.
    pub fn obstacles(&self) -> Option<String> {
        let explained =
            |data: &WrittenData<'_>| Some(format!("{} ({})", data.short_name(), data.obstacle()?));
        let all = Vec::from_iter(self.data.iter().filter_map(explained));
        (!all.is_empty()).then(|| format!("{CANNOT_SAVE} {}", all.join(", ")))
    }

    /// Returns the advice for the mounts that cannot be saved. Its labels decline them, and no
    /// other mount.
    pub fn advice(&self) -> String {
        let Selection { dumped, uncertain, declined, .. } = &self.selection;
        // Without this label, the label `only` would claim that the dump has all of its mounts.
        if !uncertain.is_empty() {
            return format!("first name the mounts that the dump has in {VOLUME_BACKUP_DUMP_OF}");
        }

        let mut kept = all_data(self.spec.task.as_deref(), spec_name(self.spec), 1);
        kept.retain(|data| {
            dumped.contains(&data.name)
                || data.obstacle().is_none() && !declined.contains(&data.name)
        });
        let targets = Vec::from_iter(kept.iter().map(|data| bare(data.target())));
        let only = format!("{VOLUME_BACKUP_ONLY}={}", targets.join(","));
        let labels = if targets.is_empty() {
            format!("label {VOLUME_BACKUP}=off")
        } else if self.has_label() {
            format!("label {only}")
        } else {
            format!("labels {VOLUME_BACKUP}=pause and {only}")
        };
        format!("save that data in another way, and then set the {labels}")
    }

    fn has_label(&self) -> bool {
        ServiceSettings::of(self.spec).backup_mode().is_some()
    }
}
