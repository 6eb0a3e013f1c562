//! Gives paths of the project their volumes. A path below another is a subpath of its volume.

use std::{collections::BTreeMap, path::PathBuf};

use skep_proto::swarmkit::{Mount, mount::Type, mount::VolumeOptions};

use super::sources::{Source, within};
use super::{Binds, content::joined, decide::Decision};
use crate::translation::draft::{Draft, Mounted};
use crate::{Seed, names, translation::report::Report};

/// Where a path is on the cluster.
#[derive(Clone)]
pub struct Place {
    pub volume: String,
    /// The path within the volume. Empty for the whole volume.
    pub subpath: PathBuf,
    pub start: Start,
    /// Whether any service may write to the volume.
    pub is_written: bool,
}

/// The first content of a volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Existing,
    Empty,
    /// A copy that the user has asked for, as with `--seed`.
    Seed,
    /// A copy of what looks like the first state of something that the application writes.
    Written,
    /// A copy of code or configuration that is mounted without `:ro`, or is too large for configs.
    Code,
}

impl<'t> Binds<'_, 't> {
    /// Gives each path that is in a volume its place, and records that.
    pub fn place_all(&mut self, report: &mut Report) {
        for path in Vec::from_iter(self.sources.keys().cloned()) {
            let Some(place) = self.place(&self.sources[&path]) else { continue };
            let source = self.sources.entry(path).or_default();
            let subpath = place.subpath.display().to_string();
            report.paths_of_volumes.insert((place.volume.clone(), subpath), source.shown());

            let own_volume = names::folder_volume(self.stack.name, &source.relative);
            let renamed = source.renamed.clone().filter(|renamed| renamed.volume == place.volume);
            report.record.renamed.extend(renamed.map(|renamed| (own_volume, renamed)));
            source.place = Some(place);
        }
        self.keep_unmounted_renames(report);
    }

    /// Returns the place of a path. The folders above it must have theirs.
    fn place(&self, source: &Source) -> Option<Place> {
        let within = within(&self.sources, &source.absolute);
        let has_content = |it: &Decision| match it {
            Decision::Volume(start, _) => *start != Start::Existing,
            other => matches!(other, Decision::Files(_)),
        };
        let has_content = within.iter().any(|(_, it)| has_content(&it.decision));
        let (start, is_file) = match (&source.decision, self.place_in_outer(source)) {
            // A path keeps its own volume, also if a folder above it has one.
            (Decision::Volume(Start::Existing, is_file), _) => (Start::Existing, *is_file),
            (_, Some(place)) => return Some(place),
            (Decision::Volume(start, is_file), _) => (*start, *is_file),
            (Decision::Files(_) | Decision::Refused(_), _) => return None,
            _ => (if has_content { Start::Written } else { Start::Empty }, false),
        };

        // A single file is in its volume under its name.
        let name = source.absolute.file_name().unwrap_or_default();
        let (volume, subpath) = match source.renamed.clone() {
            Some(place) => (place.volume, place.subpath.into()),
            None if is_file => (names::file_volume(self.stack.name, &source.relative), name.into()),
            None => (names::folder_volume(self.stack.name, &source.relative), PathBuf::new()),
        };
        let is_written = within.iter().any(|(_, it)| !it.is_read_only());
        Some(Place { volume, subpath, start, is_written })
    }

    /// Returns the place of a path in the volume of a folder above it. That may be a folder which
    /// the project no longer mounts.
    fn place_in_outer(&self, source: &Source) -> Option<Place> {
        let mounted = source.absolute.ancestors().skip(1).find_map(|above| {
            let outer = self.sources.get(above)?.place.clone()?;
            let subpath = outer.subpath.join(source.absolute.strip_prefix(above).ok()?);
            Some(Place { subpath, ..outer })
        });
        let unmounted = source.relative.ancestors().skip(1).find_map(|above| {
            let volume = names::folder_volume(self.stack.name, above);
            let subpath = source.relative.strip_prefix(above).ok()?.to_owned();
            let exists = self.context.volumes.contains(&volume) && !subpath.starts_with("..");
            exists.then_some(Place { volume, subpath, start: Start::Existing, is_written: true })
        });
        let is_sent = matches!(source.decision, Decision::Files(_));
        mounted.or(unmounted.filter(|place| !is_sent && !self.is_taken(&place.volume)))
    }

    /// Whether services run with the volume, but none with this subpath, which no engine creates.
    pub fn is_new_part(&self, place: &Place) -> bool {
        let containers = self.context.running.values().filter_map(|spec| spec.container());
        let all = containers.flat_map(|it| &it.mounts).filter(|it| it.source == place.volume);
        let subpath = |mount: &Mount| mount.volume_options.clone().unwrap_or_default().subpath;
        let mut subpaths = all.map(subpath).map(PathBuf::from).peekable();
        subpaths.peek().is_some() && !subpaths.any(|it| it.starts_with(&place.subpath))
    }

    /// Mounts the place of a path in its services, and the other volumes below it.
    pub fn mount_volumes(&self, source: &Source<'t>, drafts: &mut [Draft<'t>]) {
        let own = source.place.as_ref().map(|place| &place.volume);
        for (rest, inner) in within(&self.sources, &source.absolute) {
            let is_mounted =
                |it: &&Place| inner.absolute == source.absolute || own != Some(&it.volume);
            let Some(place) = inner.place.as_ref().filter(is_mounted) else { continue };
            let labels = self.stack.labels(BTreeMap::new());
            let subpath = place.subpath.display().to_string();
            // A bind mount hides what the image has there.
            let options = VolumeOptions { nocopy: true, labels, subpath, driver_config: None };

            for bind in source.binds.iter().filter(|bind| bind.shows(rest)) {
                let mount = Mount {
                    r#type: Type::Volume.into(),
                    source: place.volume.clone(),
                    target: joined(&bind.target, rest).display().to_string(),
                    readonly: bind.is_read_only,
                    volume_options: Some(options.clone()),
                    ..Mount::default()
                };
                drafts[bind.service].mounts.push(Mounted { mount, entry: bind.entry.clone() });
            }
        }
    }

    /// Returns what the new volumes need before a task can mount them.
    pub fn seeds(&self, report: &mut Report) -> Vec<Seed> {
        let mut seeds: BTreeMap<&str, Seed> = BTreeMap::new();
        for Source { absolute, decision, place, .. } in self.sources.values() {
            let is_new = |place: &&Place| !self.context.volumes.contains(&place.volume);
            let Some(Place { volume, subpath, start, .. }) = place.as_ref().filter(is_new) else {
                continue;
            };
            // The first path of a volume has the others in it. An application that is not root
            // relies on the owner and mode of its folder, also if that is empty.
            let is_open = matches!(decision, Decision::Empty(content) if content.is_open);
            let source = (*start != Start::Empty || is_open).then(|| absolute.clone());
            let first = Seed { volume: volume.clone(), source, ..Seed::default() };
            let folders = &mut seeds.entry(volume).or_insert(first).folders;

            let is_empty = matches!(decision, Decision::Missing | Decision::Empty(_));
            folders.extend((is_empty && subpath.file_name().is_some()).then(|| subpath.clone()));
            if let Decision::Empty(content) = decision {
                folders.extend(content.empty_folders.iter().map(|it| joined(subpath, it)));
            }
        }

        for (name, seed) in seeds.iter_mut().filter(|(_, seed)| seed.source.is_some()) {
            // A volume for code gets what a merge would give it, and so no `.git`.
            let mut lists = report.merges.iter().map(|merge| &merge.wanted);
            let code = lists.find(|list| list.volume == *name && list.follows_removals);
            seed.only = code.map(|list| list.files.iter().map(|it| (&it.path).into()).collect());
            if self.stack.file_system.edit().is_some() {
                let cause = format!("the new volume {name} needs files of the project");
                report.fail_project(format!("{cause}: run 'skep up' in its folder"));
            }
        }
        seeds.into_values().filter(|it| it.source.is_some() || !it.folders.is_empty()).collect()
    }
}
