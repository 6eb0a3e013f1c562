//! Warnings about local data that depend on nodes, pins and other services.

use std::collections::BTreeMap;

use skep_objects::{
    backups::{BackupPolicy, Unsaved},
    cluster,
    node::{constraint::Constraints, machines},
    settings::ServiceSettings,
    volumes::{
        Mounted, data_group::DataGroup, of_slot, other_data, slots, spec_name, sticky::is_sticky_in,
    },
};
use skep_proto::{
    local_data::spec_needs_local_data,
    skep::{BackupFailure, BackupStatus, VolumePin, backup_run::Kind},
    swarmkit::{Node, Service, ServiceSpec, Volume, service_spec::Mode},
};
use skep_records::{
    backups::{repository, status_key},
    get_readable,
};
use skep_store::{By, Tables};

use crate::{DataWait, pins};

/// The warning for a service that asks for backups in a swarm without a repository.
pub const NO_REPOSITORY: &str = "its volumes get no backups, because the swarm has no repository; \
    an administrator adds one with 'skep backup repository add --password-file FILE URL'";

/// Formats the warning for a local volume that has the name of a cluster volume.
pub fn not_the_cluster_volume(name: &str) -> String {
    format!("it mounts a local volume {name}, not the cluster volume; set type=cluster for that")
}

/// The services of a swarm, by the volumes of their first slots.
pub struct DataWarnings<'a> {
    tables: &'a Tables,
    users: BTreeMap<String, Vec<&'a ServiceSpec>>,
}

impl<'a> DataWarnings<'a> {
    /// Indexes the services by the volumes that they mount. The specs in `planned` replace the
    /// stored ones of the same names.
    pub fn new(tables: &'a Tables, planned: impl IntoIterator<Item = &'a ServiceSpec>) -> Self {
        let stored = tables.all::<Service>().filter_map(|service| service.spec.as_ref());
        let specs: BTreeMap<_, _> =
            stored.chain(planned).map(|spec| (spec_name(spec), spec)).collect();
        let mut users: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for spec in specs.into_values() {
            volumes(spec).for_each(|volume| users.entry(volume.name).or_default().push(spec));
        }
        DataWarnings { tables, users }
    }

    /// Whether a task may start on another node than its data, and no label allows that.
    pub fn may_lose_data(&self, spec: &ServiceSpec) -> bool {
        matches!(spec.mode, Some(Mode::Replicated(_)))
            && spec_needs_local_data(spec)
            && (volumes(spec).next().is_some() || other_data(spec.task.as_deref()).is_some())
            && !ServiceSettings::of(spec).sticky.is_set()
            && !self.is_sticky(spec)
            && DataGroup::of(spec).is_none()
            && !volumes(spec).any(|volume| self.gets_pin(&volume.name))
            && self.nodes(spec).nth(1).is_some()
    }

    /// Returns the warnings about the volumes of a spec.
    pub fn of_volumes(&self, spec: &ServiceSpec) -> Vec<String> {
        let warning = |Mounted { name, .. }| {
            if self.tables.find_one::<Volume>(By::Name(name.clone())).is_some() {
                Some(not_the_cluster_volume(&name))
            } else if self.gets_pin(&name) {
                self.of_pinned(spec, &name)
            } else {
                self.of_shared(spec, &name)
            }
        };
        let mut warnings: Vec<String> = volumes(spec).filter_map(warning).collect();
        if BackupPolicy::of_spec(spec).is_some() && matches!(repository(self.tables), Ok(None)) {
            warnings.push(NO_REPOSITORY.to_owned());
        }
        if matches!(repository(self.tables), Ok(Some(_))) {
            warnings.extend(Unsaved::of(spec).warnings());
            warnings.extend(self.left_out(spec));
        }
        warnings
    }

    /// Names the volumes that the last backup has left out. Only a node knows the options of an
    /// external volume, so nothing shows earlier that it cannot be saved.
    fn left_out(&self, spec: &ServiceSpec) -> Option<String> {
        let policy = BackupPolicy::with_repository(spec)?;
        let mut names = policy.select(spec.task.as_deref(), spec_name(spec), 1).files;
        names.retain(|name| {
            get_readable::<BackupStatus>(self.tables, &status_key(Kind::Volumes, name, 1))
                .is_some_and(|status| status.failure() == BackupFailure::LeftOut)
        });
        (!names.is_empty()).then(|| {
            format!("the last backup has left out {}; see 'skep backup status'", names.join(", "))
        })
    }

    fn of_pinned(&self, spec: &ServiceSpec, name: &str) -> Option<String> {
        let pins = match pins::of_volume(self.tables, name) {
            Ok(pins) => pins,
            Err(error) => return Some(DataWait::from(error).to_string()),
        };
        let has_pin = |node: &&Node| pins.iter().any(|pin| pin.node_id == node.id);
        let allowed = self.nodes(spec).count();
        let with_data = self.nodes(spec).filter(has_pin).count();
        let exists = |pin: &&VolumePin| self.tables.get_text::<Node>(&pin.node_id).is_some();
        match (spec.mode?, pins.iter().find(exists)) {
            (Mode::Global(_) | Mode::GlobalJob(_), _) => (allowed > with_data.max(pins.is_empty().into())).then(|| format!(
                "it is global, so it also runs on nodes without the data of the pinned volume {name}; make it replicated"
            )),
            (_, Some(pin)) if with_data == 0 => Some(format!(
                "its constraints exclude {}, where volume {name} is pinned, so no new task can start; \
                 change them, or see 'skep volume move --help'", pin.hostname
            )),
            (Mode::ReplicatedJob(job), _) if job.total_completions < with_data as u64 => Some(format!(
                "volume {name} has different data on {with_data} nodes, and a run reaches only {}; \
                 give the job {with_data} replicas", job.total_completions
            )),
            _ => None,
        }
    }

    /// Returns the volumes that a service shares with another, although nothing keeps it on one
    /// node.
    pub fn split_volumes(&self, spec: &ServiceSpec) -> Vec<String> {
        if !self.may_lose_data(spec) {
            return Vec::new();
        }
        let is_other = |other: &&ServiceSpec| spec_name(other) != spec_name(spec);
        let is_shared = |name: &String| self.users.get(name).into_iter().flatten().any(is_other);
        volumes(spec).map(|volume| volume.name).filter(is_shared).collect()
    }

    /// Two services share a volume only while they are on the same node.
    fn of_shared(&self, spec: &ServiceSpec, name: &str) -> Option<String> {
        if is_global(spec) || !spec_needs_local_data(spec) || self.may_lose_data(spec) {
            return None;
        }
        let may_be_apart = |other: &&&ServiceSpec| {
            spec_name(other) != spec_name(spec)
                && DataGroup::of(spec).is_none_or(|group| DataGroup::of(other) != Some(group))
                && matches!(other.mode, Some(Mode::Replicated(_)))
                && self
                    .nodes(spec)
                    .take(2)
                    .any(|candidate| self.nodes(other).any(|node| node.id != candidate.id))
        };
        let other = spec_name(self.users.get(name)?.iter().find(may_be_apart)?);
        Some(format!(
            "it may run on another node than {other}, and then gets another volume {name}; give {other} the label skep.sticky=true"
        ))
    }

    fn gets_pin(&self, name: &str) -> bool {
        pins::is_pinned(self.tables, name)
            || self.users.get(name).into_iter().flatten().any(|spec| self.is_sticky(spec))
    }

    fn is_sticky(&self, spec: &ServiceSpec) -> bool {
        is_sticky_in(|| cluster::get(self.tables).map(|cluster| &**cluster), spec)
    }

    /// Returns the nodes that run tasks and match the spec's constraints.
    fn nodes(&self, spec: &ServiceSpec) -> impl Iterator<Item = &'a Node> {
        let constraints = spec.task.as_deref().map(Constraints::of).unwrap_or_default();
        let runs_tasks =
            |node: &Node| skep_objects::node::runs_tasks(node, node.description.as_ref());
        machines(self.tables).filter(move |node| runs_tasks(node) && constraints.matches(node))
    }
}

fn volumes(spec: &ServiceSpec) -> impl Iterator<Item = Mounted> {
    of_slot(spec, *slots(spec).start()).into_iter()
}

fn is_global(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Some(Mode::Global(_) | Mode::GlobalJob(_)))
}
