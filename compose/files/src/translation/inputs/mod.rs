//! Compares the values and files that a deployment reads with those of the last one. A checkout
//! without its `.env` must not deploy empty passwords, and one with its own must not deploy those.
//!
//! A change is deployed if Git shows it, if it comes from the shell or from `skep env`, or if the
//! same origin has deployed the old value. Any other change needs the user's consent. So does
//! emptying a variable, a whole file of variables, or a whole folder.

mod current;
mod earlier;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use skep_proto::skep::{
    ProjectInput,
    project_input::{Kind, Source},
};

pub use self::current::{Current, is_variable, salted_digest};
use super::{ComposeProject, Context, binds::named, draft::Draft, report::Report};
use crate::source::cleaned;

/// An input remembers this many of the origins that have deployed its value.
const ORIGINS_MAX: usize = 8;

/// Identifies an input among those of all deployments.
type Key = (Kind, String, String);

fn key(input: &ProjectInput) -> Key {
    (input.kind(), input.owner.clone(), input.name.clone())
}

fn input(kind: Kind, owner: &str, name: &str, file: &str) -> ProjectInput {
    let (owner, name, file) = (owner.to_owned(), name.to_owned(), file.to_owned());
    ProjectInput { kind: kind.into(), owner, name, file, ..Default::default() }
}

/// Returns the name of a variable, or the path of a file as the Compose file would have it.
fn shown(input: &ProjectInput) -> String {
    match input.kind() {
        Kind::File if !input.owner.is_empty() => format!("{}/{}", input.owner, input.name),
        _ => input.name.clone(),
    }
}

struct Comparison<'c> {
    project: &'c ComposeProject,
    context: &'c Context,
    current: Current,
    /// The names of what changes and of what goes.
    changed: BTreeSet<String>,
    removed: BTreeSet<String>,
    /// The names of what needs consent, by what would happen to it.
    unconfirmed: BTreeMap<String, BTreeSet<String>>,
}

/// Records the inputs, names those that change, and reports the changes that need consent.
pub fn check(project: &ComposeProject, drafts: &[Draft], context: &Context, report: &mut Report) {
    let stored = project.project.trace.lock().stored_variables();
    if !stored.is_empty() {
        report.note_of_project(format!("the values of {} come from 'skep env'", stored.join(", ")));
    }
    report.record.stored_variables = stored;
    report.record.env_files = project.project.withheld_files().into_keys().collect();

    let current = std::mem::take(&mut report.inputs);
    let (changed, removed, unconfirmed) = Default::default();
    let mut comparison = Comparison { project, context, current, changed, removed, unconfirmed };
    let mut inputs = context.record.inputs.clone();
    if inputs.is_empty() {
        inputs = earlier::inputs(project, &comparison.current, context);
        inputs.iter_mut().for_each(|input| comparison.note_git(input));
    }
    // An edit has the values that the swarm has kept.
    if project.project.file_system.edit().is_none() {
        comparison.current.add_variables(project);
        comparison.current.add_env_files(project);
        inputs = comparison.compare(inputs.into_iter().map(|it| (key(&it), it)).collect());
    }

    report.record.inputs = inputs;
    drafts.iter().for_each(|draft| comparison.name_changed_variables(draft));

    for (what, names) in comparison.unconfirmed {
        report.confirm(format!("{what}: {}", named(&Vec::from_iter(names))));
    }
    let parts = [("changes", comparison.changed), ("removes", comparison.removed)];
    let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
    let parts = parts.map(|(verb, names)| format!("{verb} {}", named(&Vec::from_iter(names))));
    report.changed_inputs = Vec::from_iter(parts).join(", and ");
}

impl Comparison<'_> {
    /// Returns the inputs for the record.
    fn compare(&mut self, mut earlier: BTreeMap<Key, ProjectInput>) -> Vec<ProjectInput> {
        let mut next = BTreeMap::new();
        for (key, mut input) in self.current.inputs.clone() {
            let old = earlier.remove(&key);
            if self.current.unused.contains(&key) {
                next.extend(old.map(|old| (key, old)));
                continue;
            }
            self.note_git(&mut input);
            self.compare_present(old.as_ref(), &input);

            let same = old.filter(|old| old.digest == input.digest);
            input.origins = same.map(|old| old.origins).unwrap_or_default();
            if !self.is_own(&input) {
                input.origins.insert(0, self.context.checkout.origin.clone());
                input.origins.truncate(ORIGINS_MAX);
            }
            next.insert(key, input);
        }

        for (key, old) in earlier {
            if self.current.has_looked_for(&old) {
                self.compare_absent(&old);
            } else if self.project.is_partial() {
                // The input may belong to a service that this deployment leaves out.
                next.insert(key, old);
            }
        }
        next.into_values().collect()
    }

    fn compare_present(&mut self, old: Option<&ProjectInput>, new: &ProjectInput) {
        if old.is_some_and(|old| [0, new.digest].contains(&old.digest)) {
            return;
        }
        self.changed.extend(old.map(shown));

        let is_from_file =
            |it: &ProjectInput| matches!(it.source(), Source::LocalFile | Source::Git);
        let is_stored = new.kind() == Kind::Variable && self.is_stored(new);
        if is_stored && is_from_file(new) && !old.is_some_and(is_from_file) {
            return self.ask(new, format!("{} would override the values of 'skep env'", new.file));
        }

        let Some(old) = old else { return };
        let is_shown_by_git = old.source() == Source::Git && new.source() == Source::Git;
        if is_from_file(new) && !is_shown_by_git && !self.is_own(old) {
            self.ask(old, format!("this would change what {} has deployed", deployer(old)));
        }
    }

    fn compare_absent(&mut self, old: &ProjectInput) {
        self.removed.insert(shown(old));
        let is_shown_by_git =
            old.source() == Source::Git && self.context.checkout.shows_deletion(&self.path(old));
        if is_shown_by_git || old.source() == Source::Stored && !self.is_stored(old) {
            return;
        }

        let what = match self.current.empty_whole_of(old) {
            Some(whole) => {
                format!("{whole} is missing or empty, and this would remove what it had")
            }
            None if self.current.is_emptied(old) => {
                "these variables had a value, and would be empty".into()
            }
            None if self.is_own(old) => return,
            None => format!("this would remove what {} has deployed", deployer(old)),
        };
        self.ask(old, what);
    }

    /// Whether `skep env` has a value for the variable.
    fn is_stored(&self, input: &ProjectInput) -> bool {
        self.project.project.variables.stored(&input.name).is_some_and(|value| !value.is_empty())
    }

    /// Reports a change that needs consent, unless `--replace` names it.
    fn ask(&mut self, input: &ProjectInput, what: String) {
        let is_named = |argument: &Path| match input.kind() {
            Kind::File => [&self.project.folder, &self.project.working_folder]
                .iter()
                .any(|base| self.path(input).starts_with(cleaned(&base.join(argument)))),
            _ => argument == Path::new(&input.name),
        };
        if !self.context.replaced.iter().any(|argument| is_named(argument)) {
            self.unconfirmed.entry(what).or_default().insert(shown(input));
        }
    }

    /// Corrects the source of an input whose file Git tracks.
    fn note_git(&self, input: &mut ProjectInput) {
        if input.source() == Source::LocalFile && self.context.checkout.tracks(&self.path(input)) {
            input.set_source(Source::Git);
        }
    }

    /// Returns whether the current checkout is among those that have deployed this value.
    fn is_own(&self, input: &ProjectInput) -> bool {
        input.origins.contains(&self.context.checkout.origin)
    }

    /// Returns the file that has the input.
    fn path(&self, input: &ProjectInput) -> std::path::PathBuf {
        let path = if input.kind() == Kind::File { shown(input) } else { input.file.clone() };
        cleaned(&self.project.folder.join(path))
    }

    /// Names the changes of a service's variables, which include those in the Compose file.
    fn name_changed_variables(&mut self, draft: &Draft) {
        let Some(running) = self.context.container(draft.name()) else { return };
        let next =
            BTreeMap::from_iter(draft.container.env.iter().filter_map(|it| it.split_once('=')));
        for (name, value) in running.env.iter().filter_map(|pair| pair.split_once('=')) {
            if !next.contains_key(name) {
                self.removed.insert(name.to_owned());
            } else if next[name] != value && !self.removed.contains(name) {
                self.changed.insert(name.to_owned());
            }
        }
    }
}

fn deployer(input: &ProjectInput) -> &str {
    input.origins.first().map_or("somebody", String::as_str)
}
