//! Compares the project's variables with those of its last deployment, so that a checkout without
//! its `.env` does not deploy empty passwords.

use std::collections::{BTreeMap, BTreeSet};

use super::{ComposeProject, Context, binds::shell_option, report::Report};
use crate::{
    Error, Project,
    source::{ValueSource, WORKING_FOLDER_VARIABLE, unkept_files},
};

/// Records where the values come from, and refuses or names those that are lost.
pub fn check(project: &ComposeProject, context: &Context, report: &mut Report) {
    let (project, before) = (&project.project, &context.record);
    let noted = project.trace.lock();
    let stored = noted.stored_variables();
    if !stored.is_empty() {
        report.note_of_project(format!("the values of {} come from 'skep env'", stored.join(", ")));
    }
    let file = |source: &ValueSource| match source {
        ValueSource::File(path) | ValueSource::IncludedFile(path) => {
            Some(project.layout.kept_path(path))
        }
        ValueSource::Shell | ValueSource::Stored => Some(String::new()),
        ValueSource::Project => None,
    };
    let with_value = noted.values.iter().filter_map(|(name, values)| {
        let mut given = values.iter().filter(|(_, value)| !value.is_empty());
        Some((name.clone(), given.find_map(|(source, _)| file(source))?))
    });
    let mut now =
        BTreeMap::from_iter(with_value.filter(|(name, _)| name != WORKING_FOLDER_VARIABLE));
    let read = BTreeSet::from_iter(noted.env_files.iter().filter_map(file));
    let is_edit = project.file_system.edit().is_some();

    let mut by_missing_file = BTreeMap::<&str, Vec<&str>>::new();
    let mut emptied = Vec::new();
    for (name, file) in before.variables.iter().filter(|(name, _)| !now.contains_key(*name)) {
        let is_unset = noted.unset.contains(name) && !noted.set.contains(name);
        if is_unset && !is_edit && !file.is_empty() && !read.contains(file) {
            by_missing_file.entry(file).or_default().push(name);
        } else if is_unset
            || noted.set.contains(name) && !noted.values[name].contains_key(&ValueSource::Project)
        {
            emptied.push(name.as_str());
        }
    }
    drop(noted);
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
    if !emptied.is_empty() {
        let names = emptied.join(", ");
        report.warn_of_project(format!("these variables had a value, and now have none: {names}"));
    }
    if is_edit {
        // The kept values stand for the files that gave them.
        for (name, file) in &mut now {
            *file = before.variables.get(name).cloned().unwrap_or_default();
        }
    }
    report.record.variables = now;
    check_env_files(project, &before.env_files, report);
}

/// A file with `required: false` would otherwise be left out without a word.
fn check_env_files(project: &Project, before: &[String], report: &mut Report) {
    let read = project.withheld_files();
    let named = BTreeSet::from_iter(
        unkept_files(&project.tree).iter().map(|path| project.layout.kept_path(path)),
    );
    for file in before.iter().filter(|file| named.contains(*file) && !read.contains_key(*file)) {
        let cause = format!(
            "{file} is missing, and the last deployment had its variables: supply the file, or an \
             empty one to deploy without them"
        );
        report.fail(Error::in_file("", cause));
    }
    report.record.env_files = read.into_keys().collect();
}
