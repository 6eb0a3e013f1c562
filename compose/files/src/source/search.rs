//! Finds the files and the name of a project as `docker compose` does.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use prost::bytes::Bytes;

use super::{
    Application, FileSystem, Selection, Source, env_files,
    file_system::UPLOAD_FOLDER,
    parent,
    paths::{self, cleaned},
    project,
    read::Reader,
    state::LoadState,
    variables::{ValueSource, Values, Variables},
};
use crate::{ComposeProject, Error, tree::Node};

/// In each list, the first file that exists is used.
const FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

pub const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";
pub const FILES_VARIABLE: &str = "COMPOSE_FILE";
pub const HOME_VARIABLE: &str = "HOME";
pub const WORKING_FOLDER_VARIABLE: &str = "PWD";

/// The command-line options that locate and name a project.
#[derive(Clone, Default)]
pub struct Search {
    /// The files to read, and how to read them. If it names no files, they are searched for.
    pub source: Source,
    /// The name that the user has given.
    pub name: Option<String>,
    /// The base of the relative paths in `source`; empty for the working directory.
    pub working_folder: PathBuf,
}

/// The name of a project.
pub struct ProjectName {
    pub name: String,
    /// The project's folder, if nothing else gives the name.
    pub folder: Option<PathBuf>,
}

/// Determines the name of a project. If an option or a variable gives it, no Compose file has to
/// exist.
pub fn project_name(search: &Search) -> Result<String, Error> {
    find_name(search).map(|found| found.name)
}

/// Determines the name like [`project_name`], and also returns where it comes from.
pub fn find_name(search: &Search) -> Result<ProjectName, Error> {
    if let Some(name) =
        search.given_name(&search.variables(None, None, &mut LoadState::default())?)?
    {
        return Ok(ProjectName { name, folder: None });
    }
    let found = search.find(&LoadState::default())?;
    Ok(ProjectName { name: found.name, folder: found.has_name_of_folder.then_some(found.folder) })
}

/// Returns the folder of a project and its Compose files.
pub fn find_files(search: &Search) -> Result<(PathBuf, Vec<PathBuf>), Error> {
    search.find(&LoadState::default()).map(|found| (found.folder, found.files))
}

/// Reads a project with the meaning that it has for `docker compose`.
pub fn load_project(search: &Search) -> Result<ComposeProject, Error> {
    load_selection(search, &Selection::default())
}

/// Loads a project like [`load_project`], but only the selected services.
pub fn load_selection(search: &Search, selection: &Selection) -> Result<ComposeProject, Error> {
    load_project_from(search, selection, FileSystem::Local)
}

/// Loads a project like [`load_project`], but on a server. It reads the same files as
/// [`load_uploaded`](crate::load_uploaded).
pub fn load_uploaded_project(
    source: &Source,
    name: &str,
    files: BTreeMap<String, Bytes>,
) -> Result<ComposeProject, Error> {
    if source.files.is_empty() || name.is_empty() {
        return Err(Error::in_file("", "name the project and its Compose file"));
    }
    let source = Source { folder: Some(UPLOAD_FOLDER.into()), ..source.clone() };
    let search = Search { source, name: Some(name.to_owned()), ..Search::default() };
    load_project_from(&search, &Selection::default(), FileSystem::uploaded(files))
}

/// Unless the files are local, `search` must name them, their folder and the project.
pub fn load_project_from(
    search: &Search,
    selection: &Selection,
    files: FileSystem,
) -> Result<ComposeProject, Error> {
    let mut state = LoadState { is_compose: true, ..LoadState::new(files) };
    let found = search.find(&state)?;
    let mut scratch = state.scratch();
    let search = &search.with_working_folder(&found, &mut scratch)?;
    let application = search.application(&found, Values::new(), &mut state)?;
    if search.source.files.is_empty() {
        // The search has used it. This notes where its value comes from.
        application.variables.get(FILES_VARIABLE);
    }
    let tree = application.load(&mut state, &[])?;
    // `${PWD}/data` is a relative path too, and may get to a mount through other variables. A
    // second reading finds the paths that depend on the client, by a spelling that nobody writes.
    let env = &search.source.env;
    let marked = [WORKING_FOLDER_VARIABLE, HOME_VARIABLE]
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), format!("{}{}", env.get(name)?, mark(name)))));
    let second = search.application(&found, marked.collect(), &mut scratch)?;
    let mut second = second.load(&mut scratch, &[])?;
    let mut own_paths = host_paths(&tree, paths::is_relative);
    let mut through_variables =
        host_paths(&second, |path| path.contains(mark(WORKING_FOLDER_VARIABLE)));
    // The kept values of an edit have the folder without a mark.
    if let Some(edit) = state.file_system.edit() {
        through_variables
            .extend(edit.kept.own_paths.iter().map(|path| edit.absolute(path.as_ref())));
    }
    state.trace.lock().own_paths.clone_from(&through_variables);
    own_paths.extend(through_variables);
    // The translation would read such a path on this machine.
    if let (FileSystem::Uploaded(_), Some(path)) = (&state.file_system, own_paths.first()) {
        paths::refuse_relative_mounts(&tree)?;
        let cause = format!("{} is relative: write its absolute path on the nodes", path.display());
        return Err(Error::in_file("", cause));
    }
    let home = env.get(HOME_VARIABLE).map(|home| format!("{home}{}", mark(HOME_VARIABLE)));
    paths::make_absolute(&mut second, home.as_deref());
    let home_paths = host_paths(&second, |path| path.contains(mark(HOME_VARIABLE)));
    let opened_from = search.absolute_of_opened(Path::new(""));
    Ok(ComposeProject {
        project: project(
            tree,
            application,
            opened_from,
            &search.source.profiles,
            selection,
            state,
        )?,
        name: found.name,
        folder: found.folder,
        working_folder: search.absolute(Path::new("")),
        own_paths,
        home_paths,
    })
}

/// Returns a suffix for the folder in a variable, which shows later that a path came from that
/// variable. The marked path still leads to the same folder.
fn mark(variable: &str) -> &'static str {
    if variable == HOME_VARIABLE { "/.///." } else { "/././/." }
}

/// Returns the absolute sources of the bind mounts whose written path satisfies `is_wanted`.
fn host_paths(tree: &Node, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<PathBuf> {
    let all = paths::bind_sources(tree).into_iter().chain(paths::devices(tree));
    all.filter(|(_, path)| is_wanted(path))
        .map(|(entry, path)| cleaned(&entry.location().file.folder.join(path)))
        .collect()
}

struct Found {
    files: Vec<PathBuf>,
    /// The absolute path of the project's folder.
    folder: PathBuf,
    name: String,
    has_name_of_folder: bool,
}

impl Search {
    fn find(&self, state: &LoadState) -> Result<Found, Error> {
        // The notes of this reading would repeat those of the real one.
        let state = &mut state.scratch();
        let files = self.files(&self.variables(None, None, state)?)?;
        let folder = match (&self.source.folder, files.first()) {
            (Some(folder), _) => self.absolute(folder),
            (None, Some(first)) if first.as_os_str() != "-" => {
                self.absolute_of_opened(&parent(first))
            }
            (None, _) => self.absolute(Path::new("")),
        };
        let variables = self.variables(Some(&folder), None, state)?;
        if let Some(name) = self.given_name(&variables)? {
            return Ok(Found { files, folder, name, has_name_of_folder: false });
        }
        let mut name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let own = [(NAME_VARIABLE.into(), normalized(&name))].into();
        let variables = variables.with_defaults(ValueSource::Project, own);
        let mut has_name_of_folder = true;
        let mut reader = Reader::new(&variables, state);
        for file in &files {
            if let Some(written) = reader.read_name(file, &folder)?.filter(|text| !text.is_empty())
            {
                (name, has_name_of_folder) = (written, false);
            }
        }
        match normalized(&name) {
            name if name.is_empty() => {
                Err(Error::in_file("", "the project has no name: give it one with -p NAME"))
            }
            name => Ok(Found { files, folder, name, has_name_of_folder }),
        }
    }

    /// `sudo` removes `PWD` from the environment, and `${PWD}/data` must not become `/data`.
    fn with_working_folder(&self, found: &Found, state: &mut LoadState) -> Result<Search, Error> {
        let mut search = self.clone();
        let variables = self.variables(Some(&found.folder), None, state)?;
        if state.file_system.is_local() && variables.peek(WORKING_FOLDER_VARIABLE).is_none() {
            let folder = self.absolute(Path::new("")).display().to_string();
            search.source.env.insert(WORKING_FOLDER_VARIABLE.to_owned(), folder);
        }
        Ok(search)
    }

    fn given_name(&self, variables: &Variables) -> Result<Option<String>, Error> {
        let given = |name: &&str| !name.is_empty();
        match self.name.as_deref().filter(given).or(variables.get(NAME_VARIABLE).filter(given)) {
            Some(name) if name != normalized(name) => {
                let advice =
                    "use lowercase letters, digits, '-' and '_', and begin with a letter or digit";
                Err(Error::in_file("", format!("invalid project name '{name}': {advice}")))
            }
            name => Ok(name.map(str::to_owned)),
        }
    }

    /// Finds the project's Compose files. The returned paths are used to open them and in messages.
    fn files(&self, variables: &Variables) -> Result<Vec<PathBuf>, Error> {
        if !self.source.files.is_empty() {
            return Ok(self.source.files.iter().map(|file| self.opened(file)).collect());
        }
        let variable = |name| variables.get(name).filter(|value| !value.is_empty());
        if let Some(files) = variable(FILES_VARIABLE) {
            let files = files.split(variable("COMPOSE_PATH_SEPARATOR").unwrap_or(":"));
            return Ok(files.map(|file| self.opened(Path::new(file))).collect());
        }
        let given = self.source.folder.clone().unwrap_or_default();
        let start = self.absolute(&given);
        for folder in start.ancestors() {
            let folder = if folder == start { self.opened(&given) } else { folder.to_owned() };
            let first = |names: [&str; 4]| {
                names.map(|name| folder.join(name)).into_iter().find(|file| file.is_file())
            };
            if let Some(file) = first(FILES) {
                return Ok([file].into_iter().chain(first(OVERRIDE_FILES)).collect());
            }
        }
        let start = start.display();
        Err(Error::in_file(
            "",
            format!("no compose.yaml in {start} or above it: name a file with --file"),
        ))
    }

    fn application(
        &self,
        found: &Found,
        mut fixed: Values,
        state: &mut LoadState,
    ) -> Result<Application, Error> {
        fixed.insert(NAME_VARIABLE.to_owned(), found.name.clone());
        let variables = self.variables(Some(&found.folder), Some(fixed), state)?;
        Ok(Application { files: found.files.clone(), folder: found.folder.clone(), variables })
    }

    /// Collects the variables. In order of precedence: `fixed`, the environment, `.env` where the
    /// search starts, `.env` in the folder of the project, and the stored ones. Named files replace
    /// both `.env` files.
    fn variables(
        &self,
        folder: Option<&Path>,
        fixed: Option<Values>,
        state: &mut LoadState,
    ) -> Result<Variables, Error> {
        let Source { files, env, stored, .. } = &self.source;
        let variables = Variables::new(&state.trace, stored)
            .with_defaults(ValueSource::Project, fixed.unwrap_or_default())
            .with_defaults(ValueSource::Shell, env.clone());

        let listed = env.get("COMPOSE_ENV_FILES").filter(|_| self.source.env_files.is_empty());
        let listed =
            listed.iter().flat_map(|files| files.split(',')).filter(|file| !file.is_empty());
        let named = self.source.env_files.iter().map(PathBuf::as_path).chain(listed.map(Path::new));
        let named = Vec::from_iter(named.map(|file| self.opened(file)));
        if named.is_empty() && env.get("COMPOSE_DISABLE_ENV_FILE").is_some_and(|text| is_true(text))
        {
            return Ok(variables);
        }

        let start = self.source.folder.clone().or(files.first().map(|file| parent(file)));
        let start = start.unwrap_or_default();
        let first = env_files(&named, &self.opened(&start), &state.file_system);
        let variables = variables.with_files(&first, ValueSource::File, state)?;
        match folder.filter(|folder| named.is_empty() && *folder != self.absolute(&start)) {
            Some(folder) => {
                let second = env_files(&[], folder, &state.file_system);
                variables.with_files(&second, ValueSource::File, state)
            }
            None => Ok(variables),
        }
    }

    fn opened(&self, path: &Path) -> PathBuf {
        if path.as_os_str() == "-" { path.to_owned() } else { self.working_folder.join(path) }
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.absolute_of_opened(&self.working_folder.join(path))
    }

    /// Makes a path absolute without resolving symbolic links in the shell's working directory. As
    /// in Compose, a project in `current -> releases/7` thus keeps its name after each deployment.
    fn absolute_of_opened(&self, path: &Path) -> PathBuf {
        let real = std::env::current_dir().unwrap_or_default();
        let entered = self.source.env.get(WORKING_FOLDER_VARIABLE).map(Path::new);
        let is_same = |folder: &&Path| {
            folder.is_absolute() && folder.canonicalize().is_ok_and(|folder| folder == real)
        };
        cleaned(&entered.filter(is_same).unwrap_or(&real).join(path))
    }
}

/// Reads one of Compose's own variables that is a switch.
pub fn is_true(text: &str) -> bool {
    ["1", "t", "true"].contains(&text.to_ascii_lowercase().as_str())
}

/// Keeps the characters that the name of a project may have.
fn normalized(name: &str) -> String {
    let is_kept = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let kept: String = name.to_lowercase().chars().filter(is_kept).collect();
    kept.trim_start_matches(['-', '_']).to_owned()
}
