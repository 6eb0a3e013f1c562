//! `include`: other applications whose services and objects become part of this one.

use std::path::{Path, PathBuf};

use super::{
    Application, env_files,
    merge::merge,
    parent, services_mut,
    state::LoadState,
    variables::{ValueSource, Variables},
};
use crate::{
    Error,
    budget::BudgetExceeded,
    forms::Entry,
    tree::{Node, Value},
};

/// Maximum nesting of `include`.
const DEPTH_MAX: usize = 32;
/// The top-level fields that are included.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// Adds the objects of the included files. The tree's own definitions override them.
pub fn apply(
    tree: &mut Node,
    variables: &Variables,
    state: &mut LoadState,
    ancestors: &[PathBuf],
) -> Result<(), Error> {
    let Some(includes) = tree.as_map_mut().and_then(|fields| fields.shift_remove("include")) else {
        return Ok(());
    };
    let includes = Entry { node: &includes, path: "include".into() };

    let mut trees = Vec::new();
    for include in includes.items()? {
        let application = read(&include, variables, state)?;
        let main = application.files.first().cloned().unwrap_or_default();
        let main = state.file_system.canonical(main);
        if ancestors.len() == DEPTH_MAX || ancestors.contains(&main) {
            return Err(include.refuse("files include each other in a cycle"));
        }

        let ancestors = [ancestors, &[main]].concat();
        let mut included =
            application.load(state, &ancestors).map_err(|error| match error.line {
                0 => include.refuse(error),
                _ => error,
            })?;
        inherit_environment(&mut included, &application.variables, state)
            .map_err(|cause| include.refuse(cause))?;
        trees.push(included);
    }

    SECTIONS.into_iter().try_for_each(|section| merge_section(tree, &mut trees, section))
}

/// Reads an entry of `include`, which is a path or a mapping.
fn read(
    include: &Entry,
    variables: &Variables,
    state: &mut LoadState,
) -> Result<Application, Error> {
    let here = &include.location().file.folder;
    let (files, folder, named) = match include.node.as_map() {
        None => (include.texts()?, None, None),
        Some(_) => (
            include.get("path").ok_or_else(|| include.refuse("missing 'path: FILE'"))?.texts()?,
            include.read("project_directory", Entry::owned)?,
            include.read("env_file", Entry::texts)?,
        ),
    };
    if let Some(remote) = files.iter().find(|file| file.contains("://") || file.starts_with("git@"))
    {
        let cause = format!("'{remote}' is not a local file: copy the file and name the copy");
        return Err(include.refuse(cause));
    }

    let files: Vec<PathBuf> = files.iter().map(|file| here.join(file)).collect();
    let folder = match (folder, files.first()) {
        (Some(folder), _) => here.join(folder),
        (None, Some(first)) => parent(first),
        (None, None) => return Err(include.refuse("missing 'path: FILE'")),
    };

    let named = named.unwrap_or_default();
    let named: Vec<PathBuf> = named.iter().map(|file| here.join(file)).collect();
    let named: Vec<PathBuf> =
        named.into_iter().filter(|file| file != Path::new("/dev/null")).collect();
    let env_files = env_files(&named, &folder, &state.file_system);
    let variables = variables.with_files(&env_files, ValueSource::IncludedFile, state)?;
    Ok(Application { files, folder, variables })
}

/// Completes `environment: [NAME]` from the variables of the included application.
fn inherit_environment(
    tree: &mut Node,
    variables: &Variables,
    state: &mut LoadState,
) -> Result<(), BudgetExceeded> {
    for service in services_mut(tree) {
        let environment = service.as_map_mut().and_then(|fields| fields.get_mut("environment"));
        let Some(Node { value: Value::List(items), .. }) = environment else { continue };
        for item in items {
            if let Some(name) = item.as_text()
                && let Some(value) = variables.get(name)
            {
                state.budget.spend(value.len())?;
                *item = Node::text(item.location.clone(), format!("{name}={value}"));
            }
        }
    }
    Ok(())
}

/// Merges a section of the included trees into `tree`. An earlier include overrides a later one.
fn merge_section(tree: &mut Node, included: &mut [Node], section: &str) -> Result<(), Error> {
    let take = |tree: &mut Node| tree.as_map_mut()?.shift_remove(section);
    let mut parts = included.iter_mut().rev().filter_map(take);
    let Some(first) = parts.next() else { return Ok(()) };
    let merged =
        parts.chain(take(tree)).try_fold(first, |all, part| merge(all, part, &[section]))?;
    if let Some(fields) = tree.as_map_mut() {
        fields.insert(section.to_owned(), merged);
    }
    Ok(())
}
