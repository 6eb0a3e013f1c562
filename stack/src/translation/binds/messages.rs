//! Says what a path has become that is in a volume.

use super::{
    Source,
    choices::{Choices, Side, shell_option},
    decide::CopyReason,
    guess,
    volumes::{Place, Start, is_new_part},
};
use crate::{
    Context,
    forms::Entry,
    translation::{draft::Draft, record::Earlier, report::Report},
};

pub fn explain(
    source: &Source,
    place: &Place,
    drafts: &[Draft],
    choices: &Choices,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) {
    let shown = source.shown();
    let is_new = !matches!(place.start, Start::Existing { .. });
    for bind in &source.binds {
        let entry = &bind.entry;
        if !is_new {
            existing(source, place, choices, context, entry, report);
            continue;
        }
        if place.start == Start::Empty {
            report.starts_empty(drafts[bind.service].key, bind.target.display());
        }
        let running = context.running.get(&bind.service_name).and_then(|spec| spec.container());
        let mut mounts = running.into_iter().flat_map(|container| &container.mounts);
        let converted = mounts.find(|mount| {
            bind.target == std::path::Path::new(&mount.target) && mount.source.starts_with('/')
        });
        let before = earlier.at(&bind.service_name, &bind.target).filter(|old| old.is_bind);
        let host_path = before.map(|old| &old.source).or(converted.map(|mount| &mount.source));
        let is_chosen = choices.above(&source.absolute) == Some(Side::Checkout);
        // A project that was in place gets a copy of that very path.
        let is_copied = place.start != Start::Empty
            && host_path.is_some_and(|path| source.absolute == std::path::Path::new(path));
        match host_path.filter(|_| !is_chosen && !is_copied) {
            Some(path)
                if place.start == Start::Empty && before.is_some_and(|old| !old.is_read_only) =>
            {
                let cause = format!(
                    "{shown} would start empty, without the data in {path} on the node: write that \
                     path to keep using it, or add {}",
                    shell_option("replace", &shown)
                );
                report.refuse(entry, cause);
            }
            Some(path) if !choices.is_seeded(&source.absolute) => {
                let what = format!(
                    "{shown} becomes {}, without the data in {path} on the node",
                    name(place)
                );
                report.warn(entry, what, "write that path to keep using it");
            }
            _ => new(source, place, entry, report),
        }
        let gets_current_data = is_copied || context.adopted.is_some();
        if context.removed_volumes.contains(&place.volume) && !gets_current_data {
            let what =
                format!("{shown} does not get the data that its volume had before it was removed");
            let instead =
                format!("'skep volume restore --kept --stop {}' brings that back", place.volume);
            report.warn(entry, what, instead);
        }
    }
}

fn name(place: &Place) -> String {
    match place.subpath.to_string_lossy() {
        subpath if subpath.is_empty() => format!("the volume {}", place.volume),
        subpath => format!("{subpath} in the volume {}", place.volume),
    }
}

fn existing(
    source: &Source,
    place: &Place,
    choices: &Choices,
    context: &Context,
    entry: &Entry,
    report: &mut Report,
) {
    let is = format!("{} is {}", source.shown(), name(place));
    let has_list = context.volume_files.as_ref().is_some_and(|all| all.contains_key(&place.volume));
    let has_content = place.start == Start::Existing { has_content: true };
    if !has_list && is_new_part(place, context) {
        let what = format!("{is}, and no task starts unless that exists");
        report.warn(entry, what, "create it there, for example with 'skep cp'");
    } else if context.volume_files.is_none() && (has_content || choices.is_seeded(&source.absolute))
    {
        let what = format!("{is} already, and its files are not copied again");
        report.warn(entry, what, "upgrade all managers, so that it gets the changed ones");
    } else {
        report.change(entry, is);
    }
}

fn new(source: &Source, place: &Place, entry: &Entry, report: &mut Report) {
    let shown = source.shown();
    let becomes = format!("{shown} becomes {}", name(place));
    let is_missing = !source.absolute.exists();
    match place.start {
        Start::Copy(_, CopyReason::Asked) => {
            report.change(entry, format!("{becomes}, with a copy of its files"));
        }
        Start::Copy(..) => {
            let what =
                format!("{becomes}, with a copy of its files, and ties the service to a node");
            report.note(entry, what, "");
        }
        _ if guess::is_file_name(&source.relative) => {
            let what = format!("{becomes}, an empty folder, because it is missing or empty");
            report.warn(entry, what, "create it if it is meant to be a file");
        }
        _ if !place.is_written => {
            let what = format!("{becomes}, which stays empty, because no service writes to it");
            report.warn(entry, what, "add its files, or remove the mount");
        }
        // A fresh clone of a project that has data elsewhere looks just like a new project.
        _ if is_missing => {
            report.change(entry, format!("{becomes}, and starts empty"));
            report.missing_paths.insert(shown);
        }
        _ => report.note(entry, format!("{becomes}, and starts empty"), ""),
    }
}
