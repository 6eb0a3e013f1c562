//! Collects the notes, warnings and errors of a translation.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use indexmap::IndexSet;
use skep_proto::skep::ProjectRecord;

use super::{Context, FileMerge, Translation, inputs, record::PathsOfVolumes};
use crate::{Error, Note, Objects, forms::Entry, grouped};

pub struct Report<'r> {
    ignored: &'r [String],
    is_adoption: bool,
    changes: IndexSet<Note>,
    notes: IndexSet<Note>,
    warnings: IndexSet<Note>,
    refusals: Vec<Error>,
    empty_paths: Vec<String>,
    /// The paths of the project that do not exist, and become new volumes.
    pub missing_paths: BTreeSet<String>,
    /// The files that the translation has read so far.
    pub inputs: inputs::Current,
    pub changed_inputs: String,
    may_overwrite: bool,
    unconfirmed: Vec<String>,
    pub paths_of_volumes: PathsOfVolumes,
    pub merges: Vec<FileMerge>,
    pub record: ProjectRecord,
    pub postponed: BTreeSet<String>,
}

impl<'r> Report<'r> {
    pub fn new(context: &'r Context) -> Report<'r> {
        Report {
            ignored: &context.ignored,
            is_adoption: context.adopted.is_some(),
            changes: IndexSet::new(),
            notes: IndexSet::new(),
            warnings: IndexSet::new(),
            refusals: Vec::new(),
            empty_paths: Vec::new(),
            missing_paths: BTreeSet::new(),
            inputs: inputs::Current::new(&context.record.salt),
            changed_inputs: String::new(),
            may_overwrite: context.may_overwrite,
            unconfirmed: Vec::new(),
            paths_of_volumes: PathsOfVolumes::new(),
            merges: Vec::new(),
            record: ProjectRecord {
                salt: context.record.salt.clone(),
                in_place: context.in_place.clone(),
                host_names: context.record.host_names.clone(),
                container_names: running_container_names(context),
                ..Default::default()
            },
            postponed: BTreeSet::new(),
        }
    }

    /// Records a translation that keeps the meaning.
    pub fn change(&mut self, entry: &Entry, what: impl Into<String>) {
        self.changes.insert(Note::new(entry.location(), &entry.path, what, ""));
    }

    /// Records a translation that is right, and that the user may not expect.
    pub fn note(&mut self, entry: &Entry, what: impl Into<String>, instead: impl Into<String>) {
        self.notes.insert(Note::new(entry.location(), &entry.path, what, instead));
    }

    /// Adds a note like [`Report::note`], but about the whole project.
    pub fn note_of_project(&mut self, what: String) {
        self.notes.insert(Note::of_project(what));
    }

    /// Records something that is probably a mistake. An adoption asks about it.
    pub fn warn(&mut self, entry: &Entry, what: impl Into<String>, instead: impl Into<String>) {
        self.warnings.insert(Note::new(entry.location(), &entry.path, what, instead));
    }

    /// Records a probable mistake that has the same effect under Compose. An adoption does not
    /// change it, and so gets only a note.
    pub fn warn_unless_adopted(
        &mut self,
        entry: &Entry,
        what: impl Into<String>,
        instead: impl Into<String>,
    ) {
        self.add_unless_adopted(Note::new(entry.location(), &entry.path, what, instead));
    }

    fn add_unless_adopted(&mut self, warning: Note) {
        if self.is_adoption { &mut self.notes } else { &mut self.warnings }.insert(warning);
    }

    /// Records a mount that gets a new, empty volume, although it may have data under Compose.
    pub fn starts_empty(&mut self, key: &str, target: impl Display) {
        self.empty_paths.push(format!("{key}:{target}"));
    }

    /// Refuses a value that a swarm cannot follow, unless the user accepts the loss of `field`.
    pub fn lose(&mut self, entry: &Entry, field: &str, why: &str, instead: &str) {
        if self.ignores(field) {
            self.change(entry, format!("left out, because of --ignore {field}"));
        } else if instead.is_empty() {
            self.refuse(entry, format_args!("{why}; deploy without it with --ignore {field}"));
        } else {
            let cause = format!("{why}; {instead}, or deploy without it with --ignore {field}");
            self.refuse(entry, cause);
        }
    }

    pub fn ignores(&self, field: &str) -> bool {
        self.ignored.iter().any(|ignored| ignored == field)
    }

    pub fn refuse(&mut self, entry: &Entry, cause: impl Display) {
        self.fail(entry.refuse(cause));
    }

    /// Records a change of a value or a file that needs the user's consent.
    pub fn confirm(&mut self, what: String) {
        if self.may_overwrite {
            self.unconfirmed.push(what);
        } else {
            let advice = "Supply what was deployed, or add --overwrite to deploy what is here";
            self.fail_project(format!("{what}. {advice}"));
        }
    }

    /// Refuses for a cause that has no place in the files.
    pub fn fail_project(&mut self, cause: String) {
        self.fail(Error::in_file("", cause));
    }

    pub fn fail(&mut self, error: Error) {
        self.refusals.push(error);
    }

    pub fn into_translation(
        mut self,
        objects: Result<Objects, Error>,
    ) -> Result<Translation, Vec<Error>> {
        if !self.missing_paths.is_empty() {
            let paths = Vec::from_iter(std::mem::take(&mut self.missing_paths)).join(", ");
            self.add_unless_adopted(Note::of_project(format!(
                "these paths do not exist, and start as empty volumes: {paths}. That is right for \
                 a new project; if they have data in another checkout, copy it in with 'skep \
                 volume import --replace --stop'"
            )));
        }

        match objects {
            Ok(objects) if self.refusals.is_empty() => {
                return Ok(Translation {
                    objects,
                    changes: sorted(self.changes),
                    notes: grouped(sorted(self.notes)),
                    warnings: grouped(sorted(self.warnings)),
                    empty_paths: self.empty_paths,
                    changed_inputs: self.changed_inputs,
                    unconfirmed: self.unconfirmed,
                    merges: self.merges,
                    record: self.record,
                    postponed: self.postponed,
                });
            }
            Ok(_) => {}
            Err(error) => self.refusals.push(error),
        }

        self.refusals.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        self.refusals.dedup();
        Err(self.refusals)
    }
}

/// Returns the recorded `container_name` of each running service, which may be left out now.
fn running_container_names(context: &Context) -> BTreeMap<String, String> {
    let mut names = context.record.container_names.clone();
    names.retain(|service, _| context.running.contains_key(service));
    names
}

fn sorted(notes: IndexSet<Note>) -> Vec<Note> {
    let mut notes = Vec::from_iter(notes);
    notes.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    notes
}
