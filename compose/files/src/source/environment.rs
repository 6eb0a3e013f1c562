//! Resolves the environment of each service, and reads its `env_file` and `label_file`.

use std::{
    cell::RefCell,
    collections::HashMap,
    path::{Path, PathBuf},
};

use skep_input::{InvalidLine, InvalidValue};

use super::{
    dotenv,
    read::read_text,
    state::LoadState,
    variables::{ValueSource, Values, Variables},
};
use crate::{
    Error,
    forms::Entry,
    tree::{Node, Value},
};

/// The values of a service that depend on variables and other files.
#[derive(Clone, Default)]
pub struct Resolved {
    /// The environment variables, sorted. Each is `NAME=VALUE`, or `NAME` if it has no value.
    pub env: Vec<String>,
    /// The labels from `label_file`.
    pub labels: Values,
    /// The files under `env_file`, also optional ones that are missing.
    pub env_files: Vec<PathBuf>,
    /// Maps each variable whose value comes from an `env_file` to that file.
    pub files_of_values: HashMap<String, PathBuf>,
}

/// Resolves all services. The result is keyed by the names in the file.
pub fn resolve(
    tree: &Node,
    variables: &Variables,
    state: &mut LoadState,
) -> Result<HashMap<String, Resolved>, Error> {
    let Some(services) = Entry::root(tree).get("services") else { return Ok(HashMap::new()) };
    let resolve = |(name, service): (&str, Entry)| {
        let resolved = env(&service, variables, state)?;
        Ok((name.to_owned(), Resolved { labels: labels(&service, variables, state)?, ..resolved }))
    };
    services.entries()?.map(resolve).collect()
}

/// `environment` overrides `env_file`, and a name without a value takes that of the project's
/// variable.
fn env(service: &Entry, variables: &Variables, state: &mut LoadState) -> Result<Resolved, Error> {
    let mut own = Values::new();
    let mut unset = Vec::new();
    for (name, value) in service.read_or_default("environment", Entry::pairs)? {
        let inherited = value.is_none().then(|| variables.get(&name)).flatten();
        match (value, inherited) {
            (Some(value), _) => {
                own.insert(name, value);
            }
            (None, Some(value)) => {
                state.budget.spend(value.len()).map_err(|cause| service.refuse(cause))?;
                own.insert(name, value.to_owned());
            }
            (None, None) => unset.push(name),
        }
    }

    let (mut all, mut resolved) = (Values::new(), Resolved::default());
    if let Some(files) = service.get("env_file") {
        let visible = variables.with_defaults(ValueSource::Project, own.clone());
        let files = match files.node.value {
            Value::List(_) => files.items()?.collect(),
            _ => vec![files],
        };
        for file in files {
            let before = all.clone();
            read_env_file(&file, &visible, &mut all, state)?;

            let path = PathBuf::from(file.get("path").unwrap_or(file).text()?);
            let given = all.iter().filter(|(name, value)| before.get(*name) != Some(value));
            resolved.files_of_values.extend(given.map(|(name, _)| (name.clone(), path.clone())));
            resolved.env_files.push(path);
        }
    }

    resolved.files_of_values.retain(|name, _| !own.contains_key(name));
    all.extend(own);
    for name in &unset {
        all.remove(name);
    }
    resolved.env = all.iter().map(|(name, value)| format!("{name}={value}")).chain(unset).collect();
    resolved.env.sort();
    Ok(resolved)
}

/// `docker stack deploy` keeps the quotes in a file with a plain path. The long form, and any file
/// of a Compose project, is read as a `.env` file.
fn read_env_file(
    file: &Entry,
    variables: &Variables,
    values: &mut Values,
    state: &mut LoadState,
) -> Result<(), Error> {
    let path = match file.node.as_map() {
        None if state.is_compose => file.text()?,
        None => return read_raw(file, file.text()?, variables, values, state),
        Some(_) => file.get("path").ok_or_else(|| file.refuse("missing 'path: FILE'"))?.text()?,
    };
    if !file.read("required", Entry::boolean)?.unwrap_or(true)
        && !state.file_system.has(Path::new(path))
    {
        return Ok(());
    }
    match file.read("format", |format| format.word(&["raw"]))? {
        Some(_) => read_raw(file, path, variables, values, state),
        None => dotenv::read(path.as_ref(), variables, values, state)
            .map_err(|error| file.refuse(error)),
    }
}

fn read_raw(
    entry: &Entry,
    path: &str,
    variables: &Variables,
    values: &mut Values,
    state: &mut LoadState,
) -> Result<(), Error> {
    let text = read_text(&state.file_system, path.as_ref())
        .map_err(|error| entry.refuse(format_args!("{path}: {error}")))?;
    state.budget.spend(text.len()).map_err(|cause| entry.refuse(cause))?;
    let budget = RefCell::new(&mut state.budget);
    let lookup = |name: &str| {
        let value = variables.get(name);
        let spent = budget.borrow_mut().spend(value.map_or(0, str::len));
        spent.map_err(|error| InvalidValue::new(error.to_string()))?;
        Ok(value.map(str::to_owned))
    };
    let found =
        skep_input::assignments(&text, &lookup).map_err(|InvalidLine { number, cause }| {
            entry.refuse(format_args!("{path}:{number}: {cause}"))
        })?;
    let pairs = found.iter().filter_map(|text| text.split_once('='));
    values.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    Ok(())
}

fn labels(service: &Entry, variables: &Variables, state: &mut LoadState) -> Result<Values, Error> {
    let mut labels = Values::new();
    if let Some(files) = service.get("label_file") {
        for file in files.texts()? {
            dotenv::read(file.as_ref(), variables, &mut labels, state)
                .map_err(|error| files.refuse(error))?;
        }
    }
    Ok(labels)
}
