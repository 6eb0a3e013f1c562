//! Collects the values and files that this deployment reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use aws_lc_rs::digest::{SHA256, digest};
use skep_proto::skep::{
    ProjectInput,
    project_input::{Kind, Source},
};

use super::{Key, input, key};
use crate::{
    ComposeProject, Context, Objects,
    source::{HOME_VARIABLE, ValueSource, WORKING_FOLDER_VARIABLE},
    translation::binds::{Content, is_junk},
};

#[derive(Default)]
pub struct Current {
    /// The inputs that have a value. The source of a file is not yet [`Source::Git`].
    pub(super) inputs: BTreeMap<Key, ProjectInput>,
    /// The services with an `env_file`, and the mounted folders, that were read.
    pub(super) owners: BTreeSet<String>,
    /// The salt of the digests.
    salt: Vec<u8>,
    /// The files under `env_file`.
    env_files: BTreeSet<String>,
    /// The variables that have no value, each with whether its users get an empty one.
    pub(super) without_value: BTreeMap<Key, bool>,
    /// The variables that only services which are left out use, and those entries of an `env_file`
    /// that the Compose file overrides.
    pub(super) unused: BTreeSet<Key>,
}

/// Whether the argument of `--replace` is the name of a variable of the project.
pub fn is_variable(project: &ComposeProject, context: &Context, argument: &Path) -> bool {
    let (name, noted) = (&*argument.to_string_lossy(), project.project.trace.lock());
    let mut entries = project.project.resolved.iter().flatten().flat_map(|(_, it)| &it.env);
    noted.set.contains(name)
        || noted.unset.contains(name)
        || noted.payload_values.contains_key(name)
        || context.record.inputs.iter().any(|input| input.name == name)
        || entries.any(|entry| entry.split('=').next() == Some(name))
}

impl Current {
    pub fn new(salt: &[u8]) -> Current {
        Current { salt: salt.to_vec(), ..Current::default() }
    }

    /// Adds the files of a mounted path that is sent as configs.
    pub fn add_mounted_files(&mut self, shown: &str, content: &Content) {
        self.owners.extend((!content.is_file).then(|| shown.to_owned()));
        for file in content.files.iter().filter(|file| !is_junk(&file.path)) {
            let path = file.path.to_string_lossy();
            let (folder, name) = if content.is_file { ("", shown) } else { (shown, &*path) };
            self.add(input(Kind::File, folder, name, ""), &file.data);
        }
    }

    /// Adds the files of the secrets and configs that the project declares.
    pub fn add_declared_files(&mut self, project: &ComposeProject, objects: &Objects) {
        let secrets = objects.secrets.iter().map(|spec| (true, &spec.annotations, &spec.data));
        let configs = objects.configs.iter().map(|spec| (false, &spec.annotations, &spec.data));
        let noted = project.project.trace.lock();
        for (is_secret, annotations, data) in secrets.chain(configs) {
            let name = annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default();
            if let Some(it) =
                noted.payloads.get(&(is_secret, name)).filter(|it| !it.file.is_empty())
            {
                let name = project.project.layout.kept_path(it.file.as_ref());
                self.add(input(Kind::File, "", &name, ""), data);
            }
        }
    }

    /// Adds the variables of the Compose files, and those that are the content of secrets.
    pub(super) fn add_variables(&mut self, project: &ComposeProject) {
        let (files, noted) = (&project.project, project.project.trace.lock());
        let used = noted
            .values
            .iter()
            .flat_map(|(name, all)| all.iter().map(move |(from, it)| (name, from, &**it)));
        let of_payloads =
            noted.payload_values.iter().map(|(name, (from, it))| (name, from, &***it));
        let env = Vec::from_iter(files.resolved.iter().flatten().flat_map(|(_, it)| &it.env));

        let mut empty = noted.unset.clone();
        for (name, from, value) in used.chain(of_payloads).filter(|(name, ..)| !is_of_client(name))
        {
            let mut variable = input(Kind::Variable, "", name, "");
            match from {
                ValueSource::Project => _ = empty.remove(name),
                _ if value.is_empty() => _ = empty.insert(name.clone()),
                _ if files.variables.stored(name) == Some(value) => {
                    variable.set_source(Source::Stored)
                }
                ValueSource::Shell | ValueSource::Stored => variable.set_source(Source::Shell),
                ValueSource::File(it) | ValueSource::IncludedFile(it) => {
                    variable.file = files.layout.kept_path(it)
                }
            }
            if *from == ValueSource::Project || value.is_empty() {
                continue;
            }

            let is_used = !project.is_partial()
                || noted.payload_values.contains_key(name)
                || env.iter().any(|pair| pair.contains(value))
                || files.tree.has_text(value);
            self.unused.extend((!is_used).then(|| key(&variable)));
            self.add(variable, value.as_bytes());
        }

        for name in empty {
            // A service that only passes a variable on does not get it at all.
            let gets_empty_value = !noted.defaulted.contains(&name) && !env.contains(&&name);
            self.without_value.insert((Kind::Variable, String::new(), name), gets_empty_value);
        }
    }

    /// Adds the variables that each service has from its `env_file`.
    pub(super) fn add_env_files(&mut self, project: &ComposeProject) {
        let layout = &project.project.layout;
        for (service_key, service) in project.project.resolved.iter().flatten() {
            let owner = project.service_name(service_key);
            self.env_files.extend(service.env_files.iter().map(|path| layout.kept_path(path)));
            self.owners.extend((!service.env_files.is_empty()).then(|| owner.clone()));

            for (name, value) in service.env.iter().filter_map(|pair| pair.split_once('=')) {
                let file = service.files_of_values.get(name).map(|path| layout.kept_path(path));
                let entry = input(Kind::EnvFileEntry, &owner, name, file.as_deref().unwrap_or(""));
                match file {
                    None => _ = self.unused.insert(key(&entry)),
                    Some(_) if value.is_empty() => _ = self.without_value.insert(key(&entry), true),
                    Some(_) => self.add(entry, value.as_bytes()),
                }
            }
        }
    }

    fn add(&mut self, input: ProjectInput, value: &[u8]) {
        let digest = salted_digest(&self.salt, value);
        self.inputs.entry(key(&input)).or_insert(ProjectInput { digest, ..input });
    }

    /// Whether this deployment would have read an earlier input, if it were still there.
    pub(super) fn has_looked_for(&self, old: &ProjectInput) -> bool {
        match old.kind() {
            Kind::Variable => self.without_value.contains_key(&key(old)),
            _ => self.owners.contains(&old.owner) && !self.unused.contains(&key(old)),
        }
    }

    /// Whether the users of a variable that has lost its value get an empty one.
    pub(super) fn is_emptied(&self, old: &ProjectInput) -> bool {
        self.without_value.get(&key(old)) == Some(&true)
    }

    /// Returns the `env_file` or the folder of an earlier input, if that has nothing now.
    pub(super) fn empty_whole_of<'i>(&self, old: &'i ProjectInput) -> Option<&'i str> {
        let mut siblings =
            self.inputs.values().filter(|it| it.kind == old.kind && it.owner == old.owner);
        let (whole, was_read) = match old.kind() {
            Kind::File => (&old.owner, true),
            Kind::Variable => (&old.file, !old.file.is_empty()),
            Kind::EnvFileEntry => {
                (&old.file, self.env_files.contains(&old.file) && !self.is_emptied(old))
            }
        };
        (was_read && siblings.all(|it| it.file != old.file)).then_some(whole)
    }
}

/// Returns whether a variable only says where the project is or how the client reads it: the home
/// folder, the working folder, or a `COMPOSE_*` variable.
fn is_of_client(name: &str) -> bool {
    [HOME_VARIABLE, WORKING_FOLDER_VARIABLE].contains(&name) || name.starts_with("COMPOSE_")
}

/// Returns a digest that does not reveal a value to anybody without the salt.
pub fn salted_digest(salt: &[u8], value: &[u8]) -> u64 {
    let digest = digest(&SHA256, &[salt, value].concat());
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes)
}
