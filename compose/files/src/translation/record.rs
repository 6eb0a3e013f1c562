//! The mounts that the project's services had before this deployment, also if they were removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use skep_objects::{service::one_off, volumes::mounts};
use skep_proto::{
    local_data::is_local_data,
    skep::project_record,
    swarmkit::{Mount, mount::Type},
};

use super::{ComposeProject, Context, draft::Draft};

pub type EarlierMount = project_record::Mount;

/// The paths of the project, by their volumes and subpaths.
pub type PathsOfVolumes = BTreeMap<(String, String), String>;

pub struct Earlier {
    /// The mounts that each service had, by service name.
    mounts: BTreeMap<String, Vec<EarlierMount>>,
    /// The services of the file, and those of its other profiles.
    active: BTreeSet<String>,
    inactive: BTreeSet<String>,
}

impl Earlier {
    /// A running service has what its spec says, also after a rollback.
    pub fn new(project: &ComposeProject, drafts: &[Draft], context: &Context) -> Earlier {
        let recorded = &context.record.mounts;
        let place = |mount: &EarlierMount| (mount.source.clone(), mount.subpath.clone());
        let paths = recorded.iter().map(|mount| (place(mount), mount.path.clone())).collect();
        let mut all = BTreeMap::<String, Vec<EarlierMount>>::new();
        for mount in recorded {
            all.entry(mount.service.clone()).or_default().push(mount.clone());
        }
        for name in context.running.keys() {
            let Some(spec) = context.translated(name) else { continue };
            if one_off::of(spec.annotations.as_ref()).is_none() {
                let own = mounts(spec.task.as_deref()).iter();
                all.insert(name.clone(), own.map(|mount| entry(name, mount, &paths)).collect());
            }
        }
        let active = drafts.iter().map(|draft| draft.name().to_owned()).collect();
        Earlier { mounts: all, active, inactive: project.inactive_services() }
    }

    pub fn of(&self, service: &str) -> &[EarlierMount] {
        self.mounts.get(service).map_or(&[], Vec::as_slice)
    }

    pub fn at(&self, service: &str, target: &Path) -> Option<&EarlierMount> {
        self.of(service).iter().find(|mount| Path::new(&mount.target) == target)
    }

    /// Returns the mounts that services removed from the file had at this target. Returns nothing
    /// unless `service` is new.
    pub fn of_removed(&self, service: &str, target: &Path) -> Vec<&EarlierMount> {
        if self.mounts.contains_key(service) {
            return Vec::new();
        }
        let removed = self.mounts.keys().filter(|name| !self.is_in_file(name));
        removed.filter_map(|name| self.at(name, target)).collect()
    }

    /// Returns the earlier mounts of the services that are still in the file, including those of
    /// inactive profiles, ordered by service.
    pub fn of_listed(&self) -> impl Iterator<Item = &EarlierMount> {
        self.mounts.iter().filter(|(name, _)| self.is_in_file(name)).flat_map(|(_, mounts)| mounts)
    }

    /// Whether any service had this volume.
    pub fn has_source(&self, volume: &str) -> bool {
        self.mounts.values().flatten().any(|mount| mount.source == volume)
    }

    pub fn is_inactive(&self, service: &str) -> bool {
        self.inactive.contains(service)
    }

    fn is_in_file(&self, service: &str) -> bool {
        self.active.contains(service) || self.is_inactive(service)
    }

    /// Collects the mounts to store in the record of this deployment.
    pub fn next_mounts(&self, drafts: &[Draft], paths: &PathsOfVolumes) -> Vec<EarlierMount> {
        let mut all = Vec::from_iter(self.inactive.iter().flat_map(|name| self.of(name)).cloned());
        for draft in drafts {
            let own = draft.mounts.iter().map(|mounted| &mounted.mount);
            let with_data = own.filter(|mount| is_local_data(mount) && !mount.source.is_empty());
            all.extend(with_data.map(|mount| entry(draft.name(), mount, paths)));
        }
        all
    }
}

fn entry(service: &str, mount: &Mount, paths: &PathsOfVolumes) -> EarlierMount {
    let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
    EarlierMount {
        service: service.to_owned(),
        target: mount.target.clone(),
        source: mount.source.clone(),
        subpath: subpath.to_owned(),
        is_bind: mount.r#type() == Type::Bind,
        is_read_only: mount.readonly,
        path: paths.get(&(mount.source.clone(), subpath.to_owned())).cloned().unwrap_or_default(),
    }
}
