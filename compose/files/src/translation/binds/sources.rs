//! The paths of the project that services mount.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use skep_proto::{
    skep::project_record,
    swarmkit::{ContainerSpec, config_reference, mount::Type, secret_reference},
};

use super::{content::joined, decide::Decision, volumes::Place};
use crate::translation::{draft::Draft, groups::has_opted_out};
use crate::{ComposeProject, Context, cleaned, forms::Entry, relative};

/// By their absolute paths, so each folder comes before the paths below it.
pub type Sources<'t> = BTreeMap<PathBuf, Source<'t>>;

/// A path of the project, and its mounts.
#[derive(Default)]
pub struct Source<'t> {
    pub absolute: PathBuf,
    /// From the folder of the project, which makes it the same in each checkout.
    pub relative: PathBuf,
    /// The bind mounts of this path. There is at least one.
    pub binds: Vec<Bind<'t>>,
    /// Where the path is stored, if that is not the volume named after it.
    pub renamed: Option<project_record::Place>,
    pub decision: Decision,
    /// The volume and subpath that hold this path, if it is in a volume.
    pub place: Option<Place>,
}

/// One mount of a [`Source`].
pub struct Bind<'t> {
    /// The index of the service, and its name in the swarm.
    pub service: usize,
    pub service_name: String,
    pub target: PathBuf,
    pub is_read_only: bool,
    pub entry: Entry<'t>,
    /// Whether all tasks of the service can stay on one node.
    pub can_stay: bool,
    /// The paths below the source that other mounts of the service cover.
    covered: Vec<PathBuf>,
}

impl Source<'_> {
    /// Returns the path as a Compose file would have it.
    pub fn shown(&self) -> String {
        let start = if self.relative.starts_with("..") { "" } else { "." };
        joined(Path::new(start), &self.relative).display().to_string()
    }

    pub fn is_read_only(&self) -> bool {
        self.binds.iter().all(|bind| bind.is_read_only)
    }

    /// Returns the absolute paths below it that other mounts cover in all its services.
    pub fn hidden(&self) -> impl Iterator<Item = PathBuf> {
        let covered = self.binds.iter().flat_map(|bind| &bind.covered);
        let hidden = covered.filter(|path| self.binds.iter().all(|bind| !bind.shows(path)));
        hidden.map(|path| self.absolute.join(path))
    }
}

impl Bind<'_> {
    /// Returns whether the service sees this path below the source, which it does unless another
    /// mount covers the path.
    pub fn shows(&self, below: &Path) -> bool {
        !self.covered.iter().any(|covered| below.starts_with(covered))
    }
}

/// Removes the mounts of the project's paths from the services, unless they stay in place.
pub fn take<'t>(project: &ComposeProject, all: &mut [Draft<'t>], context: &Context) -> Sources<'t> {
    let mut sources = Sources::new();
    for (service, draft) in all.iter_mut().enumerate().filter(|_| context.in_place.is_none()) {
        let mounts = draft.mounts.iter().map(|it| cleaned(&Path::new("/").join(&it.mount.target)));
        let targets = Vec::from_iter(mounts.chain(payload_targets(&draft.container)));
        let can_stay = draft.is_single() && !has_opted_out(draft);

        for mounted in std::mem::take(&mut draft.mounts) {
            let absolute = cleaned(Path::new(&mounted.mount.source));
            if mounted.mount.r#type() != Type::Bind || !project.own_paths.contains(&absolute) {
                draft.mounts.push(mounted);
                continue;
            }
            let target = cleaned(&Path::new("/").join(&mounted.mount.target));
            let others = targets.iter().filter(|other| **other != target);
            let covered = others.flat_map(|it| it.strip_prefix(&target)).map(Into::into).collect();
            let (entry, is_read_only) = (mounted.entry, mounted.mount.readonly);
            let service_name = draft.name().to_owned();
            let bind =
                Bind { service, service_name, target, is_read_only, entry, can_stay, covered };

            let source = sources.entry(absolute.clone()).or_default();
            (source.relative, source.absolute) = (relative(&project.folder, &absolute), absolute);
            source.binds.push(bind);
        }
    }
    sources
}

/// Returns where a container has secrets and configs.
pub fn payload_targets(container: &ContainerSpec) -> impl Iterator<Item = PathBuf> {
    let secrets = container.secrets.iter().flat_map(|secret| &secret.target);
    let secrets = secrets.map(|secret_reference::Target::File(file)| ("/run/secrets", file));
    let configs = container.configs.iter().filter_map(|config| match &config.target {
        Some(config_reference::Target::File(file)) => Some(("/", file)),
        _ => None,
    });
    secrets.chain(configs).map(|(folder, file)| cleaned(&Path::new(folder).join(&file.name)))
}

/// Returns the sources at and below a folder, each with its path from there.
pub fn within<'s, 't>(all: &'s Sources<'t>, top: &Path) -> Vec<(&'s Path, &'s Source<'t>)> {
    let later = all.range(top.to_owned()..);
    later.map_while(|(path, source)| Some((path.strip_prefix(top).ok()?, source))).collect()
}
