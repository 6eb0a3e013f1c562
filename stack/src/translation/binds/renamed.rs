//! A volume is named after its path, so a renamed path would get another one. That is refused until
//! the user says whether the data follows.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_proto::skep::project_record::Place;

use super::{
    Bind, Source,
    choices::{Choices, Side, shell_option},
};
use crate::{
    Context, names,
    translation::{
        draft::Draft,
        record::{Earlier, EarlierMount},
        report::Report,
    },
};

type Sources<'t> = BTreeMap<PathBuf, Source<'t>>;

/// Gives renamed paths their volumes. Returns the paths that are refused.
pub fn resolve(
    stack: &str,
    sources: &mut Sources,
    drafts: &[Draft],
    choices: &Choices,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) -> BTreeSet<PathBuf> {
    restore(stack, sources, context);
    let mounted = drafts.iter().flat_map(|draft| &draft.mounts);
    let project = Project {
        stack,
        sources,
        named: mounted.map(|mounted| mounted.mount.source.as_str()).collect(),
        earlier,
        context,
    };
    let mut refused = BTreeSet::new();
    let mut kept = Vec::new();
    for source in sources.values() {
        let left =
            source.binds.iter().find_map(|bind| Some((bind, project.left_behind(source, bind)?)));
        let Some((bind, old)) = left else { continue };
        let can_follow = project.is_unused(old);
        // A path within a renamed folder follows that folder.
        let follows = kept.iter().any(|(path, place): &(PathBuf, Place)| {
            source.absolute.starts_with(path) && place.volume == old.source
        });
        if follows {
            continue;
        }
        // `--renamed` takes the data along, and `--replace` deploys without it. Code is replaced
        // anyway, so its volume follows with what containers have written there.
        let is_replaced = choices.above(&source.absolute) == Some(Side::Checkout);
        let is_code = !is_replaced && project.is_folder_of_code(source, bind, old);
        if can_follow && (is_code || choices.is_renamed(&source.absolute)) {
            let place = Place { volume: old.source.clone(), subpath: old.subpath.clone() };
            kept.push((source.absolute.clone(), place));
        } else if !is_replaced {
            report.refuse(&bind.entry, refusal(source, old, can_follow));
            refused.insert(source.absolute.clone());
        }
    }
    for (path, place) in kept {
        sources.entry(path).and_modify(|source| source.renamed = Some(place));
    }
    refused
}

/// Gives paths the volumes that they have taken along earlier.
fn restore(stack: &str, sources: &mut Sources, context: &Context) {
    for source in sources.values_mut() {
        let recorded = context.record.renamed.get(&names::folder_volume(stack, &source.relative));
        source.renamed = recorded.filter(|place| context.volumes.contains(&place.volume)).cloned();
    }
    // If a renamed path has taken the volume of this name, a new path of that name needs another.
    let taken = taken(sources, context);
    for source in sources.values_mut().filter(|source| source.renamed.is_none()) {
        if own_volumes(stack, &source.relative).iter().any(|volume| taken.contains(volume)) {
            let mut names = (2..).map(|number| {
                names::folder_volume(stack, &source.relative.join(format!("#{number}")))
            });
            let volume = names.find(|name| !context.volumes.contains(name)).unwrap_or_default();
            let is_file = source.absolute.is_file();
            let file_name = if is_file { source.absolute.file_name() } else { None };
            let subpath = file_name.unwrap_or_default().to_string_lossy().into_owned();
            source.renamed = Some(Place { volume, subpath });
        }
    }
}

/// The volumes that belong to paths with other names.
pub fn taken(sources: &Sources, context: &Context) -> BTreeSet<String> {
    let recorded =
        context.record.renamed.values().filter(|place| context.volumes.contains(&place.volume));
    let now = sources.values().filter_map(|source| source.renamed.as_ref());
    recorded.chain(now).map(|place| place.volume.clone()).collect()
}

/// A renamed path that has left the file keeps its data, so that its former name does not get it.
pub fn keep_unmounted(context: &Context, report: &mut Report) {
    let renamed = &mut report.record.renamed;
    for (key, place) in &context.record.renamed {
        if context.volumes.contains(&place.volume) && renamed.values().all(|other| other != place) {
            renamed.entry(key.clone()).or_insert_with(|| place.clone());
        }
    }
}

fn own_volumes(stack: &str, relative: &Path) -> [String; 2] {
    [names::folder_volume(stack, relative), names::file_volume(stack, relative)]
}

fn refusal(source: &Source, old: &EarlierMount, can_follow: bool) -> String {
    let shown = source.shown();
    let [renamed, replace] = ["renamed", "replace"].map(|name| shell_option(name, &shown));
    let path = if old.path.is_empty() { String::new() } else { format!(" of {}", old.path) };
    let follow = if can_follow {
        format!("if the path was renamed, add {renamed}; ")
    } else {
        String::new()
    };
    format!(
        "{shown} would not get the data{path} that {} has at {}, in the volume {}: {follow}to \
         deploy without that data, add {replace}",
        old.service, old.target, old.source
    )
}

struct Project<'p, 't> {
    stack: &'p str,
    sources: &'p Sources<'t>,
    /// The volumes that the file mounts by name.
    named: BTreeSet<&'p str>,
    earlier: &'p Earlier,
    context: &'p Context,
}

impl<'p> Project<'p, '_> {
    /// The data that this mount probably stood for, and would not get.
    fn left_behind(&self, source: &Source, bind: &Bind) -> Option<&'p EarlierMount> {
        let is_other_data = |old: &&EarlierMount| self.has_data(old) && !self.is_own(source, old);
        if let Some(old) = self.earlier.at(&bind.service_name, &bind.target) {
            return Some(old).filter(is_other_data);
        }
        // The target or the service may have been renamed together with the path.
        let own = match &source.renamed {
            Some(place) => vec![place.volume.clone()],
            None => own_volumes(self.stack, &source.relative).into(),
        };
        if own.iter().any(|name| self.earlier.has_source(name)) {
            return None;
        }
        // Only a writable mount may stand for a mount that its service had at another target.
        let of_service = if bind.is_read_only { &[] } else { self.earlier.of(&bind.service_name) };
        let of_removed = self.earlier.of_removed(&bind.service_name, &bind.target);
        let all = of_service.iter().chain(of_removed);
        all.filter(is_other_data).find(|old| self.is_unused(old) && !self.is_replaced(old))
    }

    /// Whether the mount showed the volume of a path, and containers may have written to it.
    fn has_data(&self, old: &EarlierMount) -> bool {
        if !names::is_path_volume(self.stack, &old.source)
            || !self.context.volumes.contains(&old.source)
        {
            return false;
        }
        if !old.is_read_only {
            return true;
        }
        // A service that only reads may have written before, or read what another has written.
        let list = self.context.volume_files.as_ref().and_then(|all| all.get(&old.source));
        list.is_some_and(|list| !list.is_unwritten)
    }

    /// Whether a folder takes the place of one that had only code, in the same service.
    fn is_folder_of_code(&self, source: &Source, bind: &Bind, old: &EarlierMount) -> bool {
        let list = self.context.volume_files.as_ref().and_then(|all| all.get(&old.source));
        let has_only_code = list.is_some_and(|it| {
            it.paths.contains_key("") && it.paths.values().all(|path| !path.is_data)
        });
        let is_same_mount =
            old.service == bind.service_name && bind.target == Path::new(&old.target);
        has_only_code && is_same_mount && old.subpath.is_empty() && source.absolute.is_dir()
    }

    /// Whether another path now has the target of this mount, and is asked about it.
    fn is_replaced(&self, old: &EarlierMount) -> bool {
        let mut binds = self.sources.values().flat_map(|source| &source.binds);
        binds.any(|bind| bind.service_name == old.service && bind.target == Path::new(&old.target))
    }

    /// Whether no service of the file still has the data of this mount.
    fn is_unused(&self, old: &EarlierMount) -> bool {
        let mut listed = self.earlier.of_listed();
        !self.named.contains(old.source.as_str())
            && !self.sources.values().any(|source| self.is_own(source, old))
            && !listed
                .any(|other| other.source == old.source && self.earlier.is_inactive(&other.service))
    }

    /// Whether the mount showed this path, in its own volume or in that of a folder above it.
    fn is_own(&self, source: &Source, old: &EarlierMount) -> bool {
        if source.renamed.is_none()
            && old.source == names::file_volume(self.stack, &source.relative)
        {
            return true;
        }
        source.relative.ancestors().zip(source.absolute.ancestors()).any(|(above, absolute)| {
            let renamed = self.sources.get(absolute).and_then(|outer| outer.renamed.clone());
            let own =
                || Place { volume: names::folder_volume(self.stack, above), ..Place::default() };
            let place = renamed.unwrap_or_else(own);
            let rest = source.relative.strip_prefix(above).unwrap_or(above);
            place.volume == old.source
                && Path::new(&place.subpath).join(rest) == Path::new(&old.subpath)
        })
    }
}
