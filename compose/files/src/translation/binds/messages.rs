//! Says what becomes of a path, and where a checkout differs from its volume.

use super::sources::{Bind, Source};
use super::volumes::{Place, Start};
use super::{Binds, FileMerge, compare::Comparison, content::files_in, decide::Decision};
use super::{checkout::IN_GIT, guess, shell_option};
use crate::{forms::Entry, translation::draft::Draft, translation::report::Report};

/// The paths that a message names, and the options that it advises.
pub const NAMED_MAX: usize = 5;

/// Returns the first of these paths, and the number of the others.
pub fn named(paths: &[String]) -> String {
    let (first, rest) = paths.split_at(paths.len().min(NAMED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    first.join(", ") + &more
}

impl Binds<'_, '_> {
    /// Reports the refusal of a path, or what it becomes if it is in a volume.
    pub fn explain(&self, source: &Source, drafts: &[Draft], report: &mut Report) {
        let start = source.place.as_ref().map(|place| place.start);
        let own = || crate::names::folder_volume(self.stack.name, &source.relative);
        let volume = source.place.as_ref().map_or_else(own, |place| place.volume.clone());
        let restore = format!("'skep volume restore --kept --stop {volume}' brings that back");
        let was_removed = self.context.removed_volumes.contains(&volume);

        for bind in &source.binds {
            match (&source.decision, &source.place) {
                // The user has chosen a volume that exists or is seeded, with all that is in it.
                (Decision::Refused(why), _)
                    if !matches!(start, Some(Start::Existing | Start::Seed)) =>
                {
                    let kept =
                        format!("the swarm keeps data that may be newer; {restore}. Otherwise: ");
                    report.refuse(&bind.entry, if was_removed { kept + why } else { why.clone() });
                }
                (_, Some(it)) if it.start == Start::Existing => {
                    self.existing(source, it, bind, report)
                }
                (_, Some(place)) => {
                    if place.start == Start::Empty {
                        report.starts_empty(drafts[bind.service].key, bind.target.display());
                    }
                    let has_current_data = self.created(source, place, bind, report);
                    if was_removed && !has_current_data {
                        let lost = "the data that its volume had before it was removed";
                        report.warn(
                            &bind.entry,
                            format!("{} does not get {lost}", source.shown()),
                            &restore,
                        );
                    }
                }
                _ => {}
            }
        }
    }

    fn existing(&self, source: &Source, place: &Place, bind: &Bind, report: &mut Report) {
        let (is, entry) = (format!("{} is {}", source.shown(), name(place)), &bind.entry);
        if self.context.files_of(&place.volume).is_none() && self.is_new_part(place) {
            let what = format!("{is}, and no task starts unless that exists");
            report.warn(entry, what, "create it there, for example with 'skep cp'");
        } else if self.context.volume_files.is_none() && files_in(&source.absolute).count() > 0 {
            let what = format!("{is} already, and its files are not copied again");
            report.warn(entry, what, "upgrade all managers, so that it gets the changed ones");
        } else {
            report.change(entry, is);
        }
    }

    /// Reports a new volume. Returns whether it gets the data that its service has had until now.
    fn created(&self, source: &Source, place: &Place, bind: &Bind, report: &mut Report) -> bool {
        let Bind { entry, service_name, target, .. } = bind;
        let (shown, path, is_empty) =
            (source.shown(), &source.absolute, place.start == Start::Empty);
        let what = |rest: &str| format!("{shown} becomes {}, {rest}", name(place));

        // The service may have had a host path here, also as one of `stack deploy`.
        let before = self.earlier.at(service_name, target).filter(|old| old.is_bind);
        let running = self.context.running.get(service_name).and_then(|spec| spec.container());
        let mut mounts = running.into_iter().flat_map(|container| &container.mounts);
        let converted = mounts.find(|it| *target == *it.target && it.source.starts_with('/'));
        let host_path = before.map(|old| &old.source).or(converted.map(|mount| &mount.source));
        // A project that was in place gets a copy of that very path.
        let is_copied = !is_empty && host_path.is_some_and(|host_path| *path == **host_path);
        let left = host_path.filter(|_| !self.choices.replaces(path) && !is_copied);

        match left.map(|left| format!("without the data in {left} on the node")) {
            Some(left) if is_empty && before.is_some_and(|old| !old.is_read_only) => {
                let replace = shell_option("replace", &shown);
                let advice = format!("write that path to keep using it, or add {replace}");
                report.refuse(entry, format!("{shown} would start empty, {left}: {advice}"));
            }
            _ if place.start == Start::Seed => {
                report.change(entry, what("with a copy of its files"))
            }
            Some(left) => report.warn(entry, what(&left), "write that path to keep using it"),
            _ if !is_empty => {
                report.note(
                    entry,
                    what("with a copy of its files, and ties the service to a node"),
                    "",
                );
            }
            _ if guess::is_file_name(&source.relative) => {
                let what = what("an empty folder, because it is missing or empty");
                report.warn_unless_adopted(entry, what, "create it if it is meant to be a file");
            }
            _ if !place.is_written => {
                let what = what("which stays empty, because no service writes to it");
                report.warn_unless_adopted(entry, what, "add its files, or remove the mount");
            }
            _ if path.exists() => report.note(entry, what("and starts empty"), ""),
            // A fresh clone of a project that has data elsewhere looks just like a new project.
            _ => {
                report.change(entry, what("and starts empty"));
                report.missing_paths.insert(shown.clone());
            }
        }
        is_copied || self.context.adopted.is_some()
    }

    /// Reports where a checkout and a volume differ, and which option resolves that.
    pub fn report_differences(
        &self,
        merge: &FileMerge,
        found: &Comparison,
        entry: &Entry,
        report: &mut Report,
    ) {
        let volume = &merge.wanted.volume;
        let describe = |paths: &[String]| {
            let [(all, keep), (_, replace)] =
                ["keep", "replace"].map(|it| merge.describe(paths, it));
            (!paths.is_empty()).then_some([all, keep, replace])
        };

        if let Some([paths, keep, replace]) = describe(&found.missing) {
            let cause =
                format!("this checkout has no content where the volume {volume} has {paths}");
            let advice =
                format!("If it is a fresh clone, add {keep}; to delete them, add {replace}");
            report.refuse(entry, format!("{cause}. {advice}"));
        }
        if let Some([paths, keep, _]) = describe(&found.of_others) {
            report.confirm(format!(
                "this would delete files that Git does not track, and that came from a seed or \
                 from somebody else: {paths}. {keep} keeps them from now on"
            ));
        }
        if let Some([paths, _, replace]) = describe(&found.declined) {
            let what = format!("--keep leaves out your changes in {paths}, also in later runs");
            report.warn(entry, what, format!("{replace} deploys them"));
        }
        if let Some([paths, _, replace]) = describe(&found.still_declined) {
            let what = format!("the volume {volume} does not have your {paths}");
            report.note(entry, what, format!("{replace} overwrites what it has"));
        }

        // Files that Git ignores in a data folder come from a local run, and need no warning.
        let has_git = self.context.checkout.tracked.is_some();
        let meant = found.withheld.iter().filter(|file| !has_git || file.checkout == IN_GIT);
        let meant = Vec::from_iter(meant.map(|file| file.path.clone()));
        if let Some([paths, keep, replace]) = describe(&meant) {
            let what = format!("the volume {volume} has data there, and does not get {paths}");
            let instead = format!(
                "{replace} overwrites what containers have written, --code PATH makes a path \
                 follow the checkout, and {keep} ends this warning"
            );
            report.warn(entry, what, instead);
        }
    }
}

/// Names the paths that become code or data with this deployment.
pub fn name_new_kinds(report: &mut Report) {
    let [mut code, mut data] = [Vec::new(), Vec::new()];
    for FileMerge { wanted, base, .. } in &report.merges {
        for (subpath, path) in &wanted.paths {
            let before = base.list().and_then(|list| list.paths.get(subpath));
            if before.is_none_or(|before| before.is_data != path.is_data) {
                if path.is_data { &mut data } else { &mut code }.push(path.shown.clone());
            }
        }
    }

    let part = |paths: Vec<String>, kind| {
        let verb = if paths.len() == 1 { "is" } else { "are" };
        if paths.is_empty() { String::new() } else { format!("{} {verb} {kind}; ", named(&paths)) }
    };
    let text = part(code, "code, which follows each deployment")
        + &part(data, "data, which gets no further file from a checkout");
    if !text.is_empty() {
        report.note_of_project(text + "--code PATH and --data PATH change that");
    }
}

fn name(Place { volume, subpath, .. }: &Place) -> String {
    let part = subpath.file_name().map(|_| format!("{} in ", subpath.display()));
    format!("{}the volume {volume}", part.unwrap_or_default())
}
