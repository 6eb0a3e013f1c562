//! The options with which a project was started. The labels of Compose's containers have them
//! before an adoption, and the project's record afterwards. Options that the user gives come first.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_compose::{
    Search, cleaned, find_files, load_project, project_name, relative, service_name,
};
use skep_ctl_base::errors::Failure;
use skep_proto::skep::project_record::Options;

use super::{
    container::{self, ComposeContainer},
    journal::{self, Journal},
    machine::Machine,
    refusal,
    setup::real_path,
};

const FILES_LABEL: &str = "com.docker.compose.project.config_files";
const ENV_FILES_LABEL: &str = "com.docker.compose.project.environment_file";
const HOME: &str = "HOME";

/// Returns the project's folder, or the working folder if no file is found.
pub fn folder(search: &Search) -> PathBuf {
    match find_files(search) {
        Ok((folder, _)) => folder,
        Err(_) => std::env::current_dir().unwrap_or_default(),
    }
}

/// Whether the user has named the project, with an option or in the shell.
pub fn is_named(search: &Search) -> bool {
    search.name.is_some() || search.source.env.contains_key("COMPOSE_PROJECT_NAME")
}

/// Completes the options from the containers that Compose has started in the project's folder.
pub async fn take_from_containers(search: &mut Search, machine: &Machine) -> Result<(), Failure> {
    let (folder, all) = (real_path(&folder(search)), &machine.containers);
    let Some(name) = project_in(&folder, search, all)? else { return Ok(()) };
    let mut containers = container::of_project(all, &name);
    containers.retain(|container| real_path(container.project_folder()) == folder);

    // Compose labels a container when it creates it, so the newest one shows the last command.
    let Some(newest) =
        containers.iter().max_by_key(|it| it.created.parse::<jiff::Timestamp>().ok())
    else {
        return Ok(());
    };
    let existing = |label| {
        let paths = newest.label(label).split(',').map(PathBuf::from);
        Vec::from_iter(paths.filter(|path| path.is_file()))
    };
    let home = newest.project_folder();
    complete(search, home, existing(FILES_LABEL), existing(ENV_FILES_LABEL));
    if project_name(search).ok().as_ref() != Some(&name) {
        search.name = Some(name.clone());
    }

    // An interrupted adoption has stopped some of the containers, or all of them.
    let interrupted = journal::read::<Journal>(machine, &name).await?;
    let has_run = |container: &&ComposeContainer| {
        container.is_running() || interrupted.as_ref().is_some_and(|it| it.was_running(container))
    };
    let is_stopped = !containers.iter().any(|container| has_run(&container));
    let started = containers.iter().filter(|container| is_stopped || has_run(container));
    activate_profiles(search, &started.map(|it| service_name(&name, it.key())).collect());
    if let Some(home) = home_of(search, &containers) {
        set_home(search, home);
    }
    Ok(())
}

/// Returns the name of the project that has containers from this folder.
fn project_in(
    folder: &Path,
    search: &Search,
    all: &[ComposeContainer],
) -> Result<Option<String>, Failure> {
    let own_name = project_name(search).ok();
    if is_named(search) {
        return Ok(own_name);
    }

    let is_here = |container: &&ComposeContainer| real_path(container.project_folder()) == folder;
    let mut here = Vec::from_iter(all.iter().filter(is_here));
    if here.iter().any(|container| container.project().is_some() && container.is_running()) {
        here.retain(|container| container.is_running());
    }
    let names = BTreeSet::from_iter(here.iter().filter_map(|container| container.project()));
    match Vec::from_iter(names).as_slice() {
        [] => Ok(None),
        [only] => Ok(Some((*only).to_owned())),
        several if several.iter().any(|name| own_name.as_deref() == Some(name)) => Ok(own_name),
        several => Err(refusal(format!(
            "Docker Compose has several projects from this folder: {}; name one with -p",
            several.join(", ")
        ))),
    }
}

/// Sets the files and the env files, unless the user has named some or they are the default ones.
fn complete(search: &mut Search, folder: &Path, files: Vec<PathBuf>, env_files: Vec<PathBuf>) {
    let real = |paths: &[PathBuf]| Vec::from_iter(paths.iter().map(|path| real_path(path)));
    let source = &search.source;
    if source.env_files.is_empty()
        && !source.env.contains_key("COMPOSE_ENV_FILES")
        && real(&env_files) != real(&[folder.join(".env")])
    {
        search.source.env_files = env_files;
    }

    let source = &search.source;
    let has_files = !source.files.is_empty() || source.env.contains_key("COMPOSE_FILE");
    let are_default = find_files(search).is_ok_and(|(_, found)| real(&found) == real(&files));
    if !has_files && !are_default && !files.is_empty() {
        search.source.files = files;
        search.source.folder.get_or_insert_with(|| folder.to_owned());
    }
}

/// Adds a profile for each of these services that is not active. `services` has names in the swarm.
pub fn activate_profiles(search: &mut Search, services: &BTreeSet<String>) {
    let mut everything = search.clone();
    everything.source.profiles = vec!["*".into()];
    // The command reports a mistake in the files when it reads them itself.
    let (Ok(active), Ok(all)) = (load_project(search), load_project(&everything)) else { return };
    let profiles = all.profiles();
    let is_wanted = |key: &str| services.contains(&all.service_name(key));
    let unwanted_in = |profile: &&String| {
        profiles.iter().filter(|(key, listed)| listed.contains(profile) && !is_wanted(key)).count()
    };

    let missing = active.inactive_services();
    if missing.is_disjoint(services) {
        return;
    }
    // The new profiles replace those of `COMPOSE_PROFILES`, so all services need one.
    for own in profiles.iter().filter(|(key, _)| is_wanted(key)).map(|(_, listed)| listed) {
        if !own.iter().any(|profile| search.source.profiles.contains(profile)) {
            search.source.profiles.extend(own.iter().min_by_key(unwanted_in).cloned());
        }
    }
}

/// Finds the home folder of whoever has started the containers, if the file has a path in it.
fn home_of(search: &Search, containers: &[ComposeContainer]) -> Option<String> {
    let home = search.source.env.get(HOME)?;
    let project = load_project(search).ok()?;
    let mounts = containers.iter().flat_map(|container| &container.mounts);
    let sources = Vec::from_iter(mounts.map(|mount| mount.source.as_path()));

    let mut missing = project.home_paths().filter(|path| !sources.contains(path));
    missing.find_map(|path| {
        let rest = path.strip_prefix(home).ok().filter(|rest| *rest != Path::new(""))?;
        let source = sources.iter().find(|source| source.ends_with(rest))?;
        Some(source.ancestors().nth(rest.components().count())?.display().to_string())
    })
}

fn set_home(search: &mut Search, home: String) {
    search.source.env.insert(HOME.into(), home);
    search.source.env.remove("SUDO_USER");
}

/// Returns the options for the record of a deployment, with paths from the project's folder.
pub fn to_record(search: &Search, folder: &Path) -> Options {
    let from_folder = |paths: &[PathBuf]| {
        let absolute = paths.iter().filter_map(|path| path.canonicalize().ok());
        absolute.map(|path| relative(&real_path(folder), &path).display().to_string()).collect()
    };
    let home = search.source.env.get(HOME).filter(|home| std::env::var(HOME).as_ref() != Ok(home));
    Options {
        files: from_folder(&search.source.files),
        env_files: from_folder(&search.source.env_files),
        profiles: search.source.profiles.clone(),
        home: home.cloned().unwrap_or_default(),
    }
}

/// Completes the options from a record, apart from the profiles.
pub fn take_from_record(search: &mut Search, options: &Options, folder: &Path) {
    let absolute = |paths: &[String]| {
        Vec::from_iter(paths.iter().map(|path| cleaned(&real_path(folder).join(path))))
    };
    complete(search, folder, absolute(&options.files), absolute(&options.env_files));
    if !options.home.is_empty() {
        set_home(search, options.home.clone());
    }
}

/// Prints the options that `search` has in addition to the `given` ones, and where they are from.
pub fn print_added(given: &Search, search: &Search, origin: &str) {
    let folder = real_path(&folder(search));
    let (old, new) = (&given.source, &search.source);
    let added = |option: &str, old: &[PathBuf], new: &[PathBuf]| {
        let shown = new.iter().map(|path| relative(&folder, &real_path(path)));
        let words = shown.map(|path| format!("{option} {}", path.display()));
        if old == new { Vec::new() } else { words.collect() }
    };

    let name = search.name.iter().filter(|_| given.name.is_none());
    let mut words = Vec::from_iter(name.map(|name| format!("-p {name}")));
    words.extend(added("-f", &old.files, &new.files));
    words.extend(added("--env-file", &old.env_files, &new.env_files));
    words.extend(new.profiles[old.profiles.len()..].iter().map(|name| format!("--profile {name}")));
    let home = new.env.get(HOME).filter(|home| old.env.get(HOME) != Some(home));
    words.extend(home.map(|home| format!("HOME={home}")));

    if !words.is_empty() {
        let words = skep_ctl_base::errors::one_line(&words.join(" "));
        eprintln!("Note: using {words}, as {origin} did");
    }
}
