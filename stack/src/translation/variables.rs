//! Compares the project's variables with those of its last deployment. A checkout without its
//! `.env` must not deploy empty passwords, and one with its own must not deploy those.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use aws_lc_rs::digest::{SHA256, digest};

use super::{ComposeProject, Context, binds::shell_option, draft::Draft, report::Report};
use crate::{
    Error,
    forms::Entry,
    source::{ValueSource, WORKING_FOLDER_VARIABLE, cleaned, unkept_files},
};

/// A variable with one of these words in its name is not expected to differ between checkouts.
const CREDENTIAL_WORDS: [&str; 6] = ["KEY", "PASS", "PASSWD", "PASSWORD", "SECRET", "TOKEN"];

/// The value of a variable that is not empty.
struct Given {
    /// In the project; empty for the shell and for a stored value.
    file: String,
    digest: u64,
    is_stored_value: bool,
}

/// What has become of a variable that had a value, and has none now.
enum Loss<'l> {
    /// The file that gave it is not in this checkout.
    FileMissing(&'l str),
    /// Nothing shows that the user has meant it.
    Unexplained,
    /// The user has meant it, or the Compose file has a default for it.
    Accepted,
}

/// The variables of one deployment, beside the record of the last one.
struct Comparison<'c> {
    project: &'c ComposeProject,
    context: &'c Context,
    given: BTreeMap<String, Given>,
    /// The variables that the project has asked for, and that have no value or an empty one.
    empty: BTreeSet<String>,
    defaulted: BTreeSet<String>,
    /// The files that were read for variables.
    files: BTreeSet<String>,
}

/// Records where the values come from, and refuses or names those that are lost or replaced.
pub fn check(project: &ComposeProject, context: &Context, report: &mut Report) {
    let stored = project.project.trace.lock().stored_variables();
    if !stored.is_empty() {
        report.note_of_project(format!("the values of {} come from 'skep env'", stored.join(", ")));
    }
    report.record.stored_variables = stored;
    let comparison = Comparison::new(project, context);
    comparison.check_losses(report);
    comparison.check_replacements(report);
    comparison.record(report);
    check_missing_env_files(project, &context.record.env_files, report);
}

/// Whether the argument of `--replace` is the name of a variable of the project.
pub fn is_used(project: &ComposeProject, context: &Context, argument: &Path) -> bool {
    let Some(name) = argument.to_str() else { return false };
    let noted = project.project.trace.lock();
    let mut entries =
        project.project.resolved.iter().flatten().flat_map(|(_, service)| &service.env);
    noted.set.contains(name)
        || noted.unset.contains(name)
        || noted.payload_values.contains_key(name)
        || context.record.variables.contains_key(name)
        || entries.any(|entry| entry.split('=').next() == Some(name))
}

impl<'c> Comparison<'c> {
    fn new(project: &'c ComposeProject, context: &'c Context) -> Comparison<'c> {
        let noted = project.project.trace.lock();
        let file = |source: &ValueSource| match source {
            ValueSource::File(path) | ValueSource::IncludedFile(path) => {
                Some(project.project.layout.kept_path(path))
            }
            ValueSource::Shell | ValueSource::Stored => Some(String::new()),
            ValueSource::Project => None,
        };
        let used = (noted.values.iter()).flat_map(|(name, all)| {
            all.iter().map(move |(source, value)| (name, source, value.as_str()))
        });
        let payloads = noted
            .payload_values
            .iter()
            .map(|(name, (source, value))| (name, source, value.as_str()));
        let (mut given, mut empty) = (BTreeMap::new(), noted.unset.clone());
        for (name, source, value) in
            used.chain(payloads).filter(|(name, ..)| *name != WORKING_FOLDER_VARIABLE)
        {
            match file(source) {
                None => _ = empty.remove(name),
                Some(_) if value.is_empty() => _ = empty.insert(name.clone()),
                Some(file) => {
                    let is_stored_value = project.project.variables.stored(name) == Some(value);
                    let digest = salted_digest(&context.record.salt, value);
                    given.entry(name.clone()).or_insert(Given { file, digest, is_stored_value });
                }
            }
        }
        empty.retain(|name| !given.contains_key(name));
        let files = noted.env_files.iter().filter_map(file).collect();
        Comparison { project, context, given, empty, defaulted: noted.defaulted.clone(), files }
    }

    fn check_losses(&self, report: &mut Report) {
        let mut by_missing_file = BTreeMap::<&str, Vec<&str>>::new();
        let (mut unexplained, mut accepted) = (Vec::new(), Vec::new());
        for (name, file) in
            self.context.record.variables.iter().filter(|(name, _)| self.empty.contains(*name))
        {
            match self.loss(name, file) {
                Loss::FileMissing(file) => by_missing_file.entry(file).or_default().push(name),
                Loss::Unexplained => unexplained.push(name.as_str()),
                Loss::Accepted => accepted.push(name.as_str()),
            }
        }
        for (file, names) in by_missing_file {
            let store = format!("skep env set {}", shell_option("env-file", file));
            let cause = format!(
                "{file} is missing, which gave the last deployment these variables: {}. Supply the \
                 file, or store its values once with '{store}' where it is. To deploy without them, \
                 supply an empty file",
                names.join(", ")
            );
            report.fail(Error::in_file("", cause));
        }
        if !unexplained.is_empty() {
            let cause = format!(
                "these variables had a value in the last deployment, and have none here: {}. Set \
                 them, or store them once with 'skep env set'. To deploy without them, add {}",
                unexplained.join(", "),
                replace_options(&unexplained)
            );
            report.fail(Error::in_file("", cause));
        }
        if !accepted.is_empty() {
            let names = accepted.join(", ");
            report.warn_of_project(format!(
                "these variables had a value, and now have none: {names}"
            ));
        }
    }

    /// `file` has given the variable its last value.
    fn loss<'f>(&self, name: &str, file: &'f str) -> Loss<'f> {
        let before = &self.context.record;
        let stored = self.project.project.variables.stored(name);
        if is_edit(self.project) || is_chosen(self.context, name) {
            return Loss::Accepted;
        }
        if !file.is_empty() && !self.files.contains(file) {
            return Loss::FileMissing(file);
        }
        let is_deliberate = if file.is_empty() {
            // Somebody has removed it with `skep env`.
            before.stored_variables.iter().any(|other| other == name)
                && stored.is_none_or(str::is_empty)
        } else {
            let is_empty_file =
                self.project.folder.join(file).metadata().is_ok_and(|file| file.len() == 0);
            is_empty_file || self.is_edit_of(file)
        };
        // After `VERSION=2 skep up`, the default of the file may return.
        let has_default = self.defaulted.contains(name) && !is_credential(name) && stored.is_none();
        if is_deliberate || has_default { Loss::Accepted } else { Loss::Unexplained }
    }

    /// Whether a difference in this file is a change of the file that was deployed.
    fn is_edit_of(&self, file: &str) -> bool {
        let checkout = &self.context.checkout;
        self.context.record.checkout == checkout.id
            || checkout.tracks(&cleaned(&self.project.folder.join(file)))
    }

    fn check_replacements(&self, report: &mut Report) {
        let mut by_file = BTreeMap::<&str, Vec<&str>>::new();
        for (name, given) in &self.given {
            if self.is_replaced_unasked(name, given) {
                by_file.entry(&given.file).or_default().push(name);
            }
        }
        for (file, names) in by_file {
            let cause = format!(
                "{file} has other values than the last deployment, which did not get them from \
                 this file: {}. Remove them there, or name another file with --env-file. To \
                 deploy them, add {}",
                names.join(", "),
                replace_options(&names)
            );
            report.fail(Error::in_file("", cause));
        }
    }

    fn is_replaced_unasked(&self, name: &str, given: &Given) -> bool {
        let before = &self.context.record;
        let Some(file_before) = before.variables.get(name) else { return false };
        if given.file.is_empty()
            || given.is_stored_value
            || is_edit(self.project)
            || is_chosen(self.context, name)
        {
            return false;
        }
        let is_stored = self.project.project.variables.stored(name).is_some();
        let is_same_file = *file_before == given.file;
        match before.variable_digests.get(name) {
            Some(digest) => {
                *digest != given.digest
                    && (is_stored || is_credential(name))
                    && !(is_same_file && self.is_edit_of(&given.file))
            }
            // A client before 0.7 has recorded neither the value nor its checkout.
            None => is_stored && !is_same_file,
        }
    }

    fn record(&self, report: &mut Report) {
        let (before, record) = (&self.context.record, &mut report.record);
        let is_edit = is_edit(self.project);
        record.checkout = if is_edit { before.checkout } else { self.context.checkout.id };
        for (name, given) in &self.given {
            // The kept values of an edit stand for the files that gave them.
            let file = if is_edit { before.variables.get(name) } else { Some(&given.file) };
            record.variables.insert(name.clone(), file.cloned().unwrap_or_default());
            record.variable_digests.insert(name.clone(), given.digest);
        }
        if !self.project.is_partial() {
            return;
        }
        for (name, file) in &before.variables {
            if !self.given.contains_key(name) && !self.empty.contains(name) {
                record.variables.insert(name.clone(), file.clone());
                record
                    .variable_digests
                    .extend(before.variable_digests.get(name).map(|it| (name.clone(), *it)));
                record
                    .stored_variables
                    .extend(before.stored_variables.iter().find(|it| *it == name).cloned());
            }
        }
    }
}

/// Refuses if the `env_file` of another checkout would give a running service other credentials.
pub fn check_env_files_of(
    project: &ComposeProject,
    draft: &Draft,
    context: &Context,
    report: &mut Report,
) {
    let (Some(entry), Some(running)) =
        (draft.entry.get("env_file"), context.container(draft.name()))
    else {
        return;
    };
    let checkout = &context.checkout;
    let is_in_git = |file: &String| checkout.tracks(&cleaned(&project.folder.join(file)));
    if is_edit(project)
        || [0, checkout.id].contains(&context.record.checkout)
        || project.project.withheld_files().keys().all(is_in_git)
    {
        return;
    }
    let written = draft.entry.read_or_default("environment", Entry::pairs).unwrap_or_default();
    let old: BTreeMap<_, _> =
        running.env.iter().filter_map(|entry| entry.split_once('=')).collect();
    let mut names = Vec::new();
    for (name, value) in draft.container.env.iter().filter_map(|entry| entry.split_once('=')) {
        if is_credential(name)
            && old.get(name).is_some_and(|old| !old.is_empty() && *old != value)
            && written.iter().all(|(other, _)| other != name)
            && !is_chosen(context, name)
        {
            names.push(name);
        }
    }
    if !names.is_empty() {
        let cause = format!(
            "the service runs with other values, from another checkout: {}. Supply its file. To \
             deploy those of this checkout, add {}",
            names.join(", "),
            replace_options(&names)
        );
        report.refuse(&entry, cause);
    }
}

/// A file with `required: false` would otherwise be left out without a word.
fn check_missing_env_files(project: &ComposeProject, before: &[String], report: &mut Report) {
    let files = &project.project;
    let read = files.withheld_files();
    let named: BTreeSet<_> =
        unkept_files(&files.tree).iter().map(|path| files.layout.kept_path(path)).collect();
    for file in before.iter().filter(|file| named.contains(*file) && !read.contains_key(*file)) {
        let cause = format!(
            "{file} is missing, and the last deployment had its variables: supply the file, or an \
             empty one to deploy without them"
        );
        report.fail(Error::in_file("", cause));
    }
    let mut recorded: BTreeSet<String> = read.into_keys().collect();
    if project.is_partial() {
        recorded.extend(before.iter().cloned());
    }
    report.record.env_files = recorded.into_iter().collect();
}

fn is_edit(project: &ComposeProject) -> bool {
    project.project.file_system.edit().is_some()
}

fn is_chosen(context: &Context, name: &str) -> bool {
    context.replaced.iter().any(|argument| argument.as_os_str() == name)
}

fn is_credential(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    name.ends_with("PASSWORD") || name.split('_').any(|word| CREDENTIAL_WORDS.contains(&word))
}

fn replace_options(names: &[&str]) -> String {
    names.iter().map(|name| shell_option("replace", name)).collect::<Vec<_>>().join(" ")
}

fn salted_digest(salt: &[u8], value: &str) -> u64 {
    let digest = digest(&SHA256, &[salt, value.as_bytes()].concat());
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes)
}
