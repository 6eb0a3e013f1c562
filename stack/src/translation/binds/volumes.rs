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

use super::{Bind, Source, below, content::joined, decide::Decision, guess};
use crate::{
    Context, Seed, names,
    objects::Stack,
    translation::{
        draft::{Draft, Mounted},
        report::Report,
    },
};

/// Where a path is on the cluster.
#[derive(Clone)]
pub struct Place {
    volume: String,
    /// Empty for the whole volume.
    subpath: PathBuf,
    start: Start,
    /// Whether the user has chosen the volume, now or earlier. No content below it is refused then.
    pub is_chosen: bool,
    is_written: bool,
}

/// The first content of a volume.
#[derive(Clone, PartialEq, Eq)]
enum Start {
    /// Whether the path has content here that the volume does not get.
    Existing {
        has_content: bool,
    },
    Empty,
    Copy(PathBuf),
}

type Places<'s> = BTreeMap<&'s Path, Place>;

/// The places of all paths that are in volumes.
pub fn places<'s>(
    stack: &str,
    sources: &'s BTreeMap<PathBuf, Source>,
    decisions: &BTreeMap<&Path, Decision>,
    context: &Context,
) -> Places<'s> {
    let mut places = Places::new();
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
        let whole = |is_file: bool, start: Start, is_chosen: bool| {
            let name = if is_file { names::file_volume } else { names::folder_volume };
            let file_name = path.file_name().filter(|_| is_file).unwrap_or_default();
            let mut all = sources.values().filter(|other| other.absolute.starts_with(path));
            let is_written = all.any(|other| !other.is_read_only());
            let volume = name(stack, &source.relative);
            Place { volume, subpath: file_name.into(), start, is_chosen, is_written }
        };
        let outer = path
            .ancestors()
            .skip(1)
            .find_map(|above| Some(inside(places.get(above)?, path.strip_prefix(above).ok()?)));
        let place = match (decision, outer.or_else(|| earlier(stack, source, decision, context))) {
            (Decision::Existing { is_file, .. }, _) => {
                whole(*is_file, Start::Existing { has_content }, true)
            }
            (_, Some(place)) => place,
            (Decision::Copied { is_file, is_asked }, None) => {
                whole(*is_file, Start::Copy(path.into()), *is_asked)
            }
            (Decision::Empty(_), None) => {
                let has_files = nested()
                    .any(|nested| matches!(nested, Decision::Files(_) | Decision::Copied { .. }));
                whole(false, if has_files { Start::Copy(path.into()) } else { Start::Empty }, false)
            }
            (Decision::Files(_) | Decision::Refused(_), None) => continue,
        };
        places.insert(path, place);
    }
    places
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

/// Mounts the place of a path in its services, and says so.
pub fn mount<'t>(
    stack: &Stack,
    source: &Source<'t>,
    place: &Place,
    is_seeded: bool,
    drafts: &mut [Draft<'t>],
    context: &Context,
    report: &mut Report,
) {
    let shown = source.shown();
    let name = match place.subpath.to_string_lossy() {
        subpath if subpath.is_empty() => format!("the volume {}", place.volume),
        subpath => format!("{subpath} in the volume {}", place.volume),
    };
    for bind in &source.binds {
        drafts[bind.service].mounts.push(mounted(stack, bind, &bind.target, place));
        let (entry, becomes) = (&bind.entry, format!("{shown} becomes {name}"));
        let task = context.running.get(&bind.service_name).and_then(|spec| spec.task.as_deref());
        let before = mounts(task).iter().find(|mount| Path::new(&mount.target) == bind.target);
        if place.start == Start::Empty {
            report.starts_empty(drafts[bind.service].key, bind.target.display());
        }
        match (&place.start, before.filter(|mount| mount.r#type() == Type::Bind)) {
            (Start::Existing { .. }, _) if is_new_part(place, context) => {
                let what = format!("{shown} is {name}, and no task starts unless that exists");
                report.warn(entry, what, "create it there, for example with 'skep cp'");
            }
            (Start::Existing { .. }, _) if is_seeded => {
                let what = format!("--seed {shown} copies nothing, because it is {name} already");
                report.warn(entry, what, how_to_replace(&shown, place));
            }
            (Start::Existing { has_content: true }, _) => {
                let what = format!("{shown} is {name} already, and is not copied again");
                let instead = "to deploy its files each time, give it another name";
                report.warn(entry, what, if place.is_written { "" } else { instead });
            }
            (Start::Existing { .. }, _) => report.change(entry, format!("{shown} is {name}")),
            (Start::Copy(_), _) if place.is_chosen => {
                report.change(entry, format!("{becomes}, and is copied there once"));
            }
            (Start::Copy(_), _) => {
                let what = format!("{becomes}: it is copied there once, and later changes are not");
                report.warn(entry, what, "add :ro if the service only reads it");
            }
            (Start::Empty, Some(before)) => {
                let what = format!("{becomes}, without the data in {} on the node", before.source);
                report.warn(entry, what, "write that path to keep using it");
            }
            (Start::Empty, None) if guess::is_file_name(&source.relative) => {
                let what = format!("{becomes}, an empty folder, because it is missing or empty");
                report.warn(entry, what, "create it if it is meant to be a file");
            }
            (Start::Empty, None) if !place.is_written => {
                let what = format!("{becomes}, which stays empty, because no service writes to it");
                report.warn(entry, what, "add its files, or remove the mount");
            }
            (Start::Empty, None) => report.change(entry, becomes),
        }
    }
}

fn how_to_replace(shown: &str, place: &Place) -> String {
    let own_way = if place.subpath.as_os_str().is_empty() {
        let import = format!("skep volume import --replace --stop {}", place.volume);
        format!("an administrator runs 'tar -C {shown} -cf - . | {import}'")
    } else {
        "copy it into a task with 'skep cp'".to_owned()
    };
    format!("to replace the data, {own_way}; or remove all volumes with 'skep down --volumes'")
}

/// Whether services run with the volume, but none with this subpath. An engine does not create it.
fn is_new_part(place: &Place, context: &Context) -> bool {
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
            (Start::Copy(source), _) => seed.source = Some(source.clone()),
            // An application that is not root relies on the owner and mode of its folder.
            (_, Decision::Empty(Some(content))) if is_whole && content.is_open => {
                seed.source = Some(path.clone());
            }
            _ => {}
        }
        if let Decision::Empty(content) = decision {
            let inner = content.iter().flat_map(|content| &content.empty_folders);
            seed.folders.extend((!is_whole).then(|| place.subpath.clone()));
            seed.folders.extend(inner.map(|folder| joined(&place.subpath, folder)));
        }
    }
    seeds.into_values().filter(|seed| seed.source.is_some() || !seed.folders.is_empty()).collect()
}
