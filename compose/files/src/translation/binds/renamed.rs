//! A volume is named after its path, so a renamed path would get another one. That is refused until
//! the user says whether the data follows.

use std::path::Path;

use skep_proto::skep::project_record::Place;

use super::sources::{Bind, Source};
use super::{Binds, shell_option};
use crate::names::{file_volume, folder_volume, is_path_volume};
use crate::translation::{draft::Draft, record::EarlierMount, report::Report};

impl<'b> Binds<'b, '_> {
    /// Gives renamed paths their volumes. Returns whether no data is left behind unasked.
    pub fn follow_renames(&mut self, drafts: &[Draft], report: &mut Report) -> bool {
        self.restore_renames();
        let mut is_safe = true;
        for path in Vec::from_iter(self.sources.keys().cloned()) {
            let source = &self.sources[&path];
            let left_behind = |bind| Some((bind, self.left_behind(source, bind, drafts)?));
            let Some((bind, old)) = source.binds.iter().find_map(left_behind) else { continue };

            // `--renamed` takes the data along, and `--replace` deploys without it. Code is
            // replaced anyway, so its volume follows with what containers have written there.
            let (can_follow, is_replaced) =
                (self.is_unused(old, drafts), self.choices.replaces(&path));
            let is_code = !is_replaced && self.had_only_code(&path, bind, old);
            if can_follow && (is_code || self.choices.has("renamed", &path)) {
                let place = Place { volume: old.source.clone(), subpath: old.subpath.clone() };
                self.sources.entry(path).or_default().renamed = Some(place);
            } else if !is_replaced && self.may_have_data(old) {
                report.refuse(&bind.entry, refusal(&source.shown(), old, can_follow));
                is_safe = false;
            }
        }
        is_safe
    }

    /// Gives paths the volumes that they have taken along earlier.
    fn restore_renames(&mut self) {
        let (stack, volumes) = (self.stack.name, &self.context.volumes);
        for path in Vec::from_iter(self.sources.keys().cloned()) {
            let relative = &self.sources[&path].relative;
            let recorded = self.context.record.renamed.get(&folder_volume(stack, relative));
            let mut place = recorded.filter(|place| volumes.contains(&place.volume)).cloned();

            // If a renamed path has taken the volume of this name, a new path needs another one.
            if place.is_none() && self.own_volumes(relative).iter().any(|it| self.is_taken(it)) {
                let mut names =
                    (2..).map(|it| folder_volume(stack, &relative.join(format!("#{it}"))));
                let volume = names.find(|name| !volumes.contains(name)).unwrap_or_default();
                let name = path.file_name().filter(|_| path.is_file()).unwrap_or_default();
                place = Some(Place { volume, subpath: name.to_string_lossy().into_owned() });
            }
            self.sources.entry(path).or_default().renamed = place;
        }
    }

    /// Returns whether the volume exists and belongs to a renamed path, by an earlier deployment or
    /// by this one.
    pub fn is_taken(&self, volume: &str) -> bool {
        let now = self.sources.values().filter_map(|source| source.renamed.as_ref());
        let mut all = self.context.record.renamed.values().chain(now);
        self.context.volumes.contains(volume) && all.any(|place| place.volume == volume)
    }

    /// A renamed path that has left the file keeps its data, so that its former name does not.
    pub fn keep_unmounted_renames(&self, report: &mut Report) {
        let (renamed, volumes) = (&mut report.record.renamed, &self.context.volumes);
        for (key, place) in &self.context.record.renamed {
            if volumes.contains(&place.volume) && renamed.values().all(|other| other != place) {
                renamed.entry(key.clone()).or_insert_with(|| place.clone());
            }
        }
    }

    /// Returns the names of the volumes that a path has as a folder, and as a file.
    pub fn own_volumes(&self, relative: &Path) -> [String; 2] {
        [folder_volume(self.stack.name, relative), file_volume(self.stack.name, relative)]
    }

    /// Returns the data that this mount probably stood for, and would not get.
    fn left_behind(&self, source: &Source, bind: &Bind, all: &[Draft]) -> Option<&'b EarlierMount> {
        let (earlier, service) = (self.earlier, &bind.service_name);
        let is_other_data = |old: &&EarlierMount| self.exists(old) && !self.is_own(source, old);
        if let Some(old) = earlier.at(service, &bind.target) {
            return Some(old).filter(is_other_data);
        }

        // The target or the service may have been renamed together with the path.
        let renamed = source.renamed.as_ref().map(|place| vec![place.volume.clone()]);
        let own = renamed.unwrap_or_else(|| self.own_volumes(&source.relative).into());
        let is_new = !own.iter().any(|name| earlier.has_source(name));
        // Only a writable mount may stand for a mount that its service had at another target.
        let of_service = if bind.is_read_only { &[] } else { earlier.of(service) };
        let others = of_service.iter().chain(earlier.of_removed(service, &bind.target));
        // If another path now has the target, the user is asked about that one.
        let binds = || self.sources.values().flat_map(|source| &source.binds);
        let is_free = |old| !binds().any(|bind| is_at(old, bind));
        others.filter(is_other_data).find(|old| is_new && self.is_unused(old, all) && is_free(*old))
    }

    /// Whether the mount showed the volume of a path, which has got code or may have data.
    fn exists(&self, old: &EarlierMount) -> bool {
        let has_code = self.context.files_of(&old.source).is_some_and(|it| it.follows_removals);
        let is_of_path = is_path_volume(self.stack.name, &old.source);
        is_of_path
            && self.context.volumes.contains(&old.source)
            && (has_code || self.may_have_data(old))
    }

    /// A service that only reads may have written before, or read what another has written.
    fn may_have_data(&self, old: &EarlierMount) -> bool {
        !old.is_read_only || self.context.files_of(&old.source).is_some_and(|it| !it.is_unwritten)
    }

    /// Whether a mount takes the place of a folder that had only code, or of a read-only file.
    fn had_only_code(&self, path: &Path, bind: &Bind, old: &EarlierMount) -> bool {
        let Some(list) = self.context.files_of(&old.source) else { return false };
        let is_code = list.paths.values().all(|path| !path.is_data);
        let is_file = path.is_file() && list.is_unwritten;
        let is_like_it = if old.subpath.is_empty() { path.is_dir() } else { is_file };
        is_code && is_like_it && is_at(old, bind) && list.paths.contains_key(&old.subpath)
    }

    /// Returns whether no service of the file, active or not, still mounts the data of this earlier
    /// mount.
    fn is_unused(&self, old: &EarlierMount, drafts: &[Draft]) -> bool {
        let mut inactive =
            self.earlier.of_listed().filter(|it| self.earlier.is_inactive(&it.service));
        !drafts.iter().flat_map(|draft| &draft.mounts).any(|it| it.mount.source == old.source)
            && !self.sources.values().any(|source| self.is_own(source, old))
            && !inactive.any(|other| other.source == old.source)
    }

    /// Whether the mount showed this path, in its own volume or in that of a folder above it.
    fn is_own(&self, source: &Source, old: &EarlierMount) -> bool {
        let (stack, relative) = (self.stack.name, &source.relative);
        let is_in_folder = |(above, absolute): (&Path, &Path)| {
            let renamed = self.sources.get(absolute).and_then(|outer| outer.renamed.clone());
            let own = Place { volume: folder_volume(stack, above), ..Place::default() };
            let Place { volume, subpath } = renamed.unwrap_or(own);
            let rest = relative.strip_prefix(above).unwrap_or(above);
            volume == old.source && Path::new(&subpath).join(rest) == Path::new(&old.subpath)
        };
        source.renamed.is_none() && old.source == file_volume(stack, relative)
            || relative.ancestors().zip(source.absolute.ancestors()).any(is_in_folder)
    }
}

/// Whether both mounts are of one service, and have the same target.
fn is_at(old: &EarlierMount, bind: &Bind) -> bool {
    old.service == bind.service_name && bind.target == Path::new(&old.target)
}

fn refusal(shown: &str, old: &EarlierMount, can_follow: bool) -> String {
    let EarlierMount { service, target, source, path, .. } = old;
    let [renamed, replace] = ["renamed", "replace"].map(|name| shell_option(name, shown));
    let path = if path.is_empty() { "" } else { &format!(" of {path}") };
    let follow = if can_follow { &format!("if the path was renamed, add {renamed}; ") } else { "" };
    format!(
        "{shown} would not get the data{path} that {service} has at {target}, in the volume \
         {source}: {follow}to deploy without that data, add {replace}"
    )
}
