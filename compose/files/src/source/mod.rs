//! Reads Compose files: interpolates variables, merges the files, and resolves `extends`, `include`
//! and profiles.

mod dotenv;
mod environment;
mod extend;
mod file_system;
mod include;
mod interpolate;
mod merge;
mod paths;
mod profiles;
mod read;
mod search;
mod selection;
mod state;
mod unique;
mod variables;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use indexmap::IndexSet;
use prost::bytes::Bytes;

use crate::{
    Error, Project, fields,
    kept::Layout,
    tree::{Node, Value},
};
pub use environment::Resolved;
pub use file_system::FileSystem;
pub use merge::long_build;
pub use paths::{absolute, cleaned, device_of, relative, unkept_files};
use read::Reader;
pub use search::{
    FILES_VARIABLE, HOME_VARIABLE, NAME_VARIABLE, ProjectName, Search, WORKING_FOLDER_VARIABLE,
    find_files, find_name, is_true, load_project, load_project_from, load_selection,
    load_uploaded_project, project_name,
};
pub use selection::Selection;
use state::LoadState;
pub use variables::{ValueSource, Values, Variables};

/// The default file for variables.
pub const ENV_FILE: &str = ".env";
pub const PROFILES_VARIABLE: &str = "COMPOSE_PROFILES";

/// The inputs of a project. It does not implement `Debug`, because variables may be secrets.
#[derive(Clone, Default)]
pub struct Source {
    /// The Compose files, in merge order. `-` is the standard input.
    pub files: Vec<PathBuf>,
    /// The base of relative paths; by default, the folder of the first file.
    pub folder: Option<PathBuf>,
    /// The variables for interpolation, usually the environment of the process.
    pub env: BTreeMap<String, String>,
    /// Files with more variables. By default, `.env` beside the first file, if it exists.
    pub env_files: Vec<PathBuf>,
    /// The variables that the swarm has for the stack. All others come before them.
    pub stored: BTreeMap<String, String>,
    /// Active profiles; `*` for all. By default, those of the variable `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
}

/// Reads, merges and checks the files.
pub fn load(source: &Source) -> Result<Project, Error> {
    load_from(source, FileSystem::Local)
}

/// Loads a project like [`load`], but on a server: it reads only `files`, which it finds by file
/// name without folders. Bind mounts with a relative source are refused.
pub fn load_uploaded(source: &Source, files: BTreeMap<String, Bytes>) -> Result<Project, Error> {
    let source = Source { folder: Some(file_system::UPLOAD_FOLDER.into()), ..source.clone() };
    load_from(&source, FileSystem::uploaded(files))
}

/// Reads the variables of one file in `.env` syntax. Its values may refer to the variables in
/// `env`.
pub fn read_env_file(path: &Path, env: Values) -> Result<Values, Error> {
    let mut state = LoadState::default();
    let outer = Variables::default().with_defaults(ValueSource::Shell, env);
    let mut values = Values::new();
    dotenv::read(path, &outer, &mut values, &mut state)?;
    match state.notes.into_iter().next() {
        Some(note) => Err(Error::in_file("", note)),
        None => Ok(values),
    }
}

pub fn load_from(source: &Source, file_system: FileSystem) -> Result<Project, Error> {
    let Some(first) = source.files.first() else {
        return Err(Error::in_file("", "no Compose file: name one with -c FILE"));
    };
    let folder = source.folder.clone().unwrap_or_else(|| parent(first));
    let mut state = LoadState::new(file_system.clone());
    let variables = Variables::new(&state.trace, &source.stored)
        .with_defaults(ValueSource::Shell, source.env.clone())
        .with_files(
            &env_files(&source.env_files, &folder, &file_system),
            ValueSource::File,
            &mut state,
        )?;
    let application = Application { files: source.files.clone(), folder, variables };
    let tree = application.load(&mut state, &[])?;
    let working_folder = std::env::current_dir().unwrap_or_default();
    project(tree, application, working_folder, &source.profiles, &Selection::default(), state)
}

/// Checks the merged files, and resolves their profiles, paths and environments.
fn project(
    mut tree: Node,
    Application { files, folder, variables }: Application,
    working_folder: PathBuf,
    profiles: &[String],
    selection: &Selection,
    mut state: LoadState,
) -> Result<Project, Error> {
    fields::check(&tree)?;
    let variables = variables.complete();
    let active: Vec<String> = match profiles {
        [] => {
            let listed = variables.get(PROFILES_VARIABLE).unwrap_or_default();
            listed.split(',').map(|name| name.trim().to_owned()).collect()
        }
        profiles => profiles.to_vec(),
    };
    let applied = profiles::apply(&mut tree, &active, selection)?;
    let layout = Layout {
        main_files: files,
        folder: cleaned(&working_folder.join(&folder)),
        working_folder: if state.file_system.is_local() { working_folder } else { folder },
        profiles: active.into_iter().filter(|profile| !profile.is_empty()).collect(),
    };
    if layout.folder == Path::new(file_system::UPLOAD_FOLDER) {
        paths::refuse_relative_mounts(&tree)?;
    }
    let relative_binds = paths::relative_binds(&tree);
    let mounts_home = paths::bind_sources(&tree).iter().any(|(_, path)| path.starts_with('~'));
    let home = if mounts_home { variables.get("HOME") } else { variables.peek("HOME") };
    paths::make_absolute(&mut tree, home);
    let resolved = environment::resolve(&tree, &variables, &mut state);
    // A file that several services use has the same notes each time.
    let mut notes = Vec::from_iter(IndexSet::<_>::from_iter(state.notes));
    // The translation of a Compose project says what becomes of the other fields.
    notes.extend(if state.is_compose { fields::number_notes(&tree) } else { fields::notes(&tree) });
    notes.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    Ok(Project {
        tree,
        is_compose: state.is_compose,
        notes,
        relative_binds,
        variables,
        resolved,
        unused_profiles: applied.unused,
        inactive_services: applied.inactive,
        unselected_services: applied.unselected,
        needed_services: applied.needed,
        file_system: state.file_system,
        layout,
        trace: state.trace,
    })
}

/// Files that are merged into one tree, with their own folder and variables.
struct Application {
    files: Vec<PathBuf>,
    folder: PathBuf,
    variables: Variables,
}

impl Application {
    /// Loads and merges the files. `ancestors` are the files that include them.
    fn load(&self, state: &mut LoadState, ancestors: &[PathBuf]) -> Result<Node, Error> {
        let mut reader = Reader::new(&self.variables, state);
        let mut merged: Option<Node> = None;
        for file in &self.files {
            for mut tree in reader.read(file, &self.folder)? {
                extend::apply(&mut tree, merged.as_ref(), &mut reader)?;
                merged = Some(match merged {
                    None => tree,
                    Some(earlier) => merge::merge(earlier, tree, &[])?,
                });
            }
        }
        let Some(mut tree) = merged else {
            let file = self.files.first().map(|file| file.display().to_string());
            return Err(Error::in_file(file.unwrap_or_default(), "the file is empty"));
        };
        merge::remove_reset(&mut tree);
        include::apply(&mut tree, &self.variables, state, ancestors)?;
        for service in services_mut(&mut tree) {
            unique::remove_replaced(service);
        }
        Ok(tree)
    }
}

fn services_mut(tree: &mut Node) -> impl Iterator<Item = &mut Node> {
    let services = tree.as_map_mut().and_then(|tree| tree.get_mut("services"));
    let services = services.and_then(|services| match &mut services.value {
        Value::Map(services) => Some(services.values_mut()),
        _ => None,
    });
    services.into_iter().flatten()
}

/// Returns the folder of a file, or the working directory for the standard input.
fn parent(file: &Path) -> PathBuf {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty());
    folder.map_or_else(|| PathBuf::from("."), Path::to_path_buf)
}

/// Returns the `named` files or, if there are none, the folder's `.env` if it exists.
fn env_files(named: &[PathBuf], folder: &Path, file_system: &FileSystem) -> Vec<PathBuf> {
    match named {
        [] => {
            Some(folder.join(ENV_FILE)).into_iter().filter(|file| file_system.has(file)).collect()
        }
        named => named.to_vec(),
    }
}
