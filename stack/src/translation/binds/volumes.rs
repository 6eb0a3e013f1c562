//! Gives paths of the project their volumes. A path below another is a subpath of its volume.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use skep_objects::volumes::mounts;
use skep_proto::swarmkit::{
    Mount,
    mount::{Type, VolumeOptions},
};

use super::{
    Bind, Source, below,
    content::joined,
    decide::{CopyReason, Decision},
    renamed,
};
use crate::{
    Context, Seed, names,
    objects::Stack,
    translation::draft::{Draft, Mounted},
};

/// Where a path is on the cluster.
#[derive(Clone)]
pub struct Place {
    pub volume: String,
    /// Empty for the whole volume.
    pub subpath: PathBuf,
    pub start: Start,
    /// Whether the user has chosen the volume, now or earlier. No content below it is refused then.
    pub is_chosen: bool,
    /// Whether any service may write to the volume.
    pub is_written: bool,
}

/// The first content of a volume.
#[derive(Clone, PartialEq, Eq)]
pub enum Start {
    /// Whether the path has content here that the volume does not get.
    Existing {
        has_content: bool,
    },
    Empty,
    Copy(PathBuf, CopyReason),
}

pub type Places<'s> = BTreeMap<&'s Path, Place>;

/// The places of all paths that are in volumes.
pub fn places<'s>(
    stack: &str,
    sources: &'s BTreeMap<PathBuf, Source>,
    decisions: &BTreeMap<&Path, Decision>,
    context: &Context,
) -> Places<'s> {
    let mut places = Places::new();
    let taken = renamed::taken(sources, context);
    for (source, decision) in sources.values().zip(decisions.values()) {
        let path = source.absolute.as_path();
        let has_content = match decision {
            Decision::Existing { has_content, .. } => *has_content,
            other => !matches!(other, Decision::Empty(_)),
        };
        let inside = |outer: &Place, rest: &Path| {
            let mut place = Place { subpath: outer.subpath.join(rest), ..outer.clone() };
            if let Start::Existing { .. } = place.start {
                place.start = Start::Existing { has_content };
            }
            place
        };
        let nested = || below(decisions, path).map(|(_, decision)| decision);
        let whole = |is_file, start, is_chosen| {
            own_place(stack, source, sources, is_file, start, is_chosen)
        };
        let outer = path
            .ancestors()
            .skip(1)
            .find_map(|above| Some(inside(places.get(above)?, path.strip_prefix(above).ok()?)));
        let unmounted = || {
            earlier(stack, source, decision, context).filter(|place| !taken.contains(&place.volume))
        };
        let place = match (decision, outer.or_else(unmounted)) {
            // A path keeps its own volume, also if a folder above it has one.
            (Decision::Existing { is_file, .. }, _) => {
                whole(*is_file, Start::Existing { has_content }, true)
            }
            // Any other path is a part of the volume of the folder above it, if there is one.
            (_, Some(place)) => place,
            (Decision::Copied { is_file, reason }, None) => {
                whole(*is_file, Start::Copy(path.into(), *reason), *reason == CopyReason::Asked)
            }
            (Decision::Empty(_), None) => {
                let has_files = nested()
                    .any(|nested| matches!(nested, Decision::Files(_) | Decision::Copied { .. }));
                let copy = Start::Copy(path.into(), CopyReason::Written);
                whole(false, if has_files { copy } else { Start::Empty }, false)
            }
            (Decision::Files(_) | Decision::Refused(_), None) => continue,
        };
        places.insert(path, place);
    }
    places
}

/// The place of a path that has a volume of its own. A single file is in it under its name.
fn own_place(
    stack: &str,
    source: &Source,
    sources: &BTreeMap<PathBuf, Source>,
    is_file: bool,
    start: Start,
    is_chosen: bool,
) -> Place {
    let mut within = sources.values().filter(|other| other.absolute.starts_with(&source.absolute));
    let is_written = within.any(|other| !other.is_read_only());
    let (volume, subpath) = match source.renamed.clone() {
        Some(place) => (place.volume, place.subpath.into()),
        None if is_file => {
            let file_name = source.absolute.file_name().unwrap_or_default();
            (names::file_volume(stack, &source.relative), file_name.into())
        }
        None => (names::folder_volume(stack, &source.relative), PathBuf::new()),
    };
    Place { volume, subpath, start, is_chosen, is_written }
}

/// The place of a path in the volume of a folder above it that the project no longer mounts.
fn earlier(stack: &str, source: &Source, decision: &Decision, context: &Context) -> Option<Place> {
    if matches!(decision, Decision::Files(_)) {
        return None;
    }
    source.relative.ancestors().skip(1).find_map(|above| {
        let volume = names::folder_volume(stack, above);
        let subpath = source.relative.strip_prefix(above).ok()?.to_owned();
        let start = Start::Existing { has_content: !matches!(decision, Decision::Empty(_)) };
        (context.volumes.contains(&volume) && !subpath.starts_with("..")).then_some(Place {
            volume,
            subpath,
            start,
            is_chosen: true,
            is_written: true,
        })
    })
}

/// Mounts the place of a path in its services.
pub fn mount<'t>(stack: &Stack, source: &Source<'t>, place: &Place, drafts: &mut [Draft<'t>]) {
    for bind in &source.binds {
        drafts[bind.service].mounts.push(mounted(stack, bind, &bind.target, place));
    }
}

/// Whether services run with the volume, but none with this subpath. An engine does not create it.
pub fn is_new_part(place: &Place, context: &Context) -> bool {
    let all = context.running.values().flat_map(|spec| mounts(spec.task.as_deref()));
    let mut of_volume = all.filter(|mount| mount.source == place.volume).peekable();
    let has_subpath = |mount: &Mount| {
        let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
        Path::new(subpath).starts_with(&place.subpath)
    };
    of_volume.peek().is_some() && !of_volume.any(has_subpath)
}

/// Shows the volumes below a folder to the services that mount the folder.
pub fn mount_nested<'t>(
    stack: &Stack,
    source: &Source<'t>,
    places: &Places,
    drafts: &mut [Draft<'t>],
) {
    let outer = places.get(source.absolute.as_path()).map(|place| &place.volume);
    for (rest, place) in below(places, &source.absolute) {
        for bind in
            source.binds.iter().filter(|bind| Some(&place.volume) != outer && bind.shows(rest))
        {
            drafts[bind.service].mounts.push(mounted(stack, bind, &bind.target.join(rest), place));
        }
    }
}

fn mounted<'t>(stack: &Stack, bind: &Bind<'t>, target: &Path, place: &Place) -> Mounted<'t> {
    let options = VolumeOptions {
        // A bind mount hides what the image has there.
        nocopy: true,
        labels: stack.labels(BTreeMap::new()),
        subpath: place.subpath.display().to_string(),
        driver_config: None,
    };
    let mount = Mount {
        r#type: Type::Volume.into(),
        source: place.volume.clone(),
        target: target.display().to_string(),
        readonly: bind.is_read_only,
        volume_options: Some(options),
        ..Mount::default()
    };
    Mounted { mount, entry: bind.entry.clone() }
}

/// What the volumes need before a task can mount them.
pub fn seeds(
    sources: &BTreeMap<PathBuf, Source>,
    decisions: &BTreeMap<&Path, Decision>,
    places: &Places,
    context: &Context,
) -> Vec<Seed> {
    let mut seeds: BTreeMap<&str, Seed> = BTreeMap::new();
    for (path, decision) in sources.keys().zip(decisions.values()) {
        let Some(place) = places.get(path.as_path()) else { continue };
        if context.volumes.contains(&place.volume) {
            continue;
        }
        let volume = place.volume.clone();
        let seed = seeds.entry(&place.volume).or_insert(Seed { volume, ..Seed::default() });
        let is_whole = place.subpath.as_os_str().is_empty();
        match (&place.start, decision) {
            (Start::Copy(source, _), _) => seed.source = Some(source.clone()),
            // An application that is not root relies on the owner and mode of its folder.
            (_, Decision::Empty(Some(content))) if is_whole && content.is_open => {
                seed.source = Some(path.clone());
            }
            _ => {}
        }
        if let Decision::Empty(content) = decision {
            let inner = content.iter().flat_map(|content| &content.empty_folders);
            if !is_whole {
                seed.folders.push(place.subpath.clone());
            }
            seed.folders.extend(inner.map(|folder| joined(&place.subpath, folder)));
        }
    }
    seeds.into_values().filter(|seed| seed.source.is_some() || !seed.folders.is_empty()).collect()
}
