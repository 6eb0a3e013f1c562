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

use super::{Key, key};
use crate::{
    ComposeProject, Context, Objects,
    source::{HOME_VARIABLE, ValueSource, WORKING_FOLDER_VARIABLE, cleaned},
    tree::{Node, Value},
};

#[derive(Default)]
pub struct Current {
    /// Those that have a value.
    pub(super) inputs: BTreeMap<Key, ProjectInput>,
    /// The services with an `env_file`, and the mounted folders, that were read.
    pub(super) owners: BTreeSet<String>,
    /// The files under `env_file`.
    env_files: BTreeSet<String>,
    /// The variables that have no value, each with whether its users get an empty one.
    without_value: BTreeMap<Key, bool>,
    /// The variables that only services which are left out use.
    unused: BTreeSet<String>,
    /// The variables that the Compose file gives a service, so that its `env_file` need not.
    written: BTreeSet<Key>,
}

/// Whether the argument of `--replace` is the name of a variable of the project.
pub fn is_variable(project: &ComposeProject, context: &Context, argument: &Path) -> bool {
    let Some(name) = argument.to_str() else { return false };
    let noted = project.project.trace.lock();
    let mut entries =
        project.project.resolved.iter().flatten().flat_map(|(_, service)| &service.env);
    noted.set.contains(name)
        || noted.unset.contains(name)
        || noted.payload_values.contains_key(name)
        || context.record.inputs.iter().any(|input| input.name == name)
        || entries.any(|entry| entry.split('=').next() == Some(name))
}

impl Current {
    /// Notes a mounted folder that is sent as configs, also if it has no files.
    pub fn add_folder(&mut self, folder: &str) {
        self.owners.insert(folder.to_owned());
    }

    /// Adds a file by its folder, if it has one, its name, and its absolute path.
    pub fn add_file(
        &mut self,
        (folder, name, path): (&str, String, &Path),
        data: &[u8],
        context: &Context,
    ) {
        let input = ProjectInput { owner: folder.to_owned(), name, ..Default::default() };
        self.add(Kind::File, source_of(path, context), input, data, context);
    }

    /// Adds the files of the secrets and configs that the project declares.
    pub fn add_declared_files(
        &mut self,
        project: &ComposeProject,
        objects: &Objects,
        context: &Context,
    ) {
        let secrets = objects.secrets.iter().map(|spec| (true, &spec.annotations, &spec.data));
        let configs = objects.configs.iter().map(|spec| (false, &spec.annotations, &spec.data));
        let noted = project.project.trace.lock();
        for (is_secret, annotations, data) in secrets.chain(configs) {
            let name = annotations.as_ref().map(|it| it.name.clone()).unwrap_or_default();
            if let Some(origin) =
                noted.payloads.get(&(is_secret, name)).filter(|it| !it.file.is_empty())
            {
                let name = project.project.layout.kept_path(origin.file.as_ref());
                let path = cleaned(&project.folder.join(&name));
                self.add_file(("", name, &path), data, context);
            }
        }
    }

    /// Adds the variables of the Compose files, and those that are the content of secrets.
    pub(super) fn add_variables(&mut self, project: &ComposeProject, context: &Context) {
        let files = &project.project;
        let noted = files.trace.lock();
        let used = noted.values.iter().flat_map(|(name, all)| {
            all.iter().map(move |(source, value)| (name, source, &**value))
        });
        let of_payloads =
            noted.payload_values.iter().map(|(name, (source, value))| (name, source, &***value));
        let env =
            Vec::from_iter(files.resolved.iter().flatten().flat_map(|(_, service)| &service.env));

        let mut empty = noted.unset.clone();
        for (name, source, value) in
            used.chain(of_payloads).filter(|(name, ..)| !is_of_client(name))
        {
            let (source, file) = match source {
                ValueSource::Project => {
                    empty.remove(name);
                    continue;
                }
                _ if value.is_empty() => {
                    empty.insert(name.clone());
                    continue;
                }
                _ if files.variables.stored(name) == Some(value) => (Source::Stored, String::new()),
                ValueSource::Shell | ValueSource::Stored => (Source::Shell, String::new()),
                ValueSource::File(path) | ValueSource::IncludedFile(path) => {
                    let file = files.layout.kept_path(path);
                    (source_of(&cleaned(&project.folder.join(&file)), context), file)
                }
            };
            let input = ProjectInput { name: name.clone(), file, ..Default::default() };
            self.add(Kind::Variable, source, input, value.as_bytes(), context);

            let is_used = !project.is_partial()
                || noted.payload_values.contains_key(name)
                || env.iter().any(|pair| pair.contains(value))
                || has_text(&files.tree, value);
            self.unused.extend((!is_used).then(|| name.clone()));
        }

        for name in empty {
            // A service that only passes a variable on does not get it at all.
            let gets_empty_value = !noted.defaulted.contains(&name) && !env.contains(&&name);
            self.without_value.insert((Kind::Variable, String::new(), name), gets_empty_value);
        }
    }

    /// Adds the variables that each service has from its `env_file`.
    pub(super) fn add_env_files(&mut self, project: &ComposeProject, context: &Context) {
        let layout = &project.project.layout;
        for (key, service) in project.project.resolved.iter().flatten() {
            let owner = project.service_name(key);
            self.env_files.extend(service.env_files.iter().map(|path| layout.kept_path(path)));
            self.owners.extend((!service.env_files.is_empty()).then(|| owner.clone()));

            for (name, value) in service.env.iter().filter_map(|pair| pair.split_once('=')) {
                let mut input =
                    ProjectInput { owner: owner.clone(), name: name.into(), ..Default::default() };
                let Some(path) = service.files_of_values.get(name) else {
                    self.written.insert((Kind::EnvFileEntry, input.owner, input.name));
                    continue;
                };
                if value.is_empty() {
                    self.without_value.insert((Kind::EnvFileEntry, input.owner, input.name), true);
                    continue;
                }
                input.file = layout.kept_path(path);
                let source = source_of(&cleaned(&project.folder.join(&input.file)), context);
                self.add(Kind::EnvFileEntry, source, input, value.as_bytes(), context);
            }
        }
    }

    fn add(
        &mut self,
        kind: Kind,
        source: Source,
        input: ProjectInput,
        value: &[u8],
        context: &Context,
    ) {
        let digest = salted_digest(&context.record.salt, value);
        let input = ProjectInput { kind: kind.into(), source: source.into(), digest, ..input };
        self.inputs.entry(key(&input)).or_insert(input);
    }

    /// Whether no service of this deployment uses a variable that has a value.
    pub(super) fn is_unused(&self, input: &ProjectInput) -> bool {
        input.kind() == Kind::Variable && self.unused.contains(&input.name)
    }

    /// Whether this deployment would have read an earlier input, if it were still there.
    pub(super) fn has_looked_for(&self, old: &ProjectInput) -> bool {
        match old.kind() {
            Kind::Variable => self.without_value.contains_key(&key(old)),
            _ => self.owners.contains(&old.owner) && !self.written.contains(&key(old)),
        }
    }

    /// Whether the users of a variable that has lost its value get an empty one.
    pub(super) fn is_emptied(&self, old: &ProjectInput) -> bool {
        self.without_value.get(&key(old)) == Some(&true)
    }

    /// Returns the `env_file` or the folder of an earlier input, if that has nothing now.
    pub(super) fn empty_whole_of<'i>(&self, old: &'i ProjectInput) -> Option<&'i str> {
        let mut inputs =
            self.inputs.values().filter(|input| input.kind == old.kind && input.owner == old.owner);
        match old.kind() {
            Kind::File => inputs.next().is_none().then_some(&old.owner),
            Kind::EnvFileEntry if !self.env_files.contains(&old.file) => None,
            _ if old.file.is_empty()
                || self.is_emptied(old) && old.kind() == Kind::EnvFileEntry =>
            {
                None
            }
            _ => inputs.all(|input| input.file != old.file).then_some(&old.file),
        }
    }
}

/// Whether a variable says where the project is, or how the client reads it.
fn is_of_client(name: &str) -> bool {
    [HOME_VARIABLE, WORKING_FOLDER_VARIABLE].contains(&name) || name.starts_with("COMPOSE_")
}

fn source_of(path: &Path, context: &Context) -> Source {
    if context.checkout.tracks(path) { Source::Git } else { Source::LocalFile }
}

/// Whether any text below a node contains this one.
fn has_text(node: &Node, text: &str) -> bool {
    match &node.value {
        Value::List(items) => items.iter().any(|item| has_text(item, text)),
        Value::Map(map) => map.values().any(|item| has_text(item, text)),
        _ => node.as_text().is_some_and(|whole| whole.contains(text)),
    }
}

pub(super) fn salted_digest(salt: &[u8], value: &[u8]) -> u64 {
    let digest = digest(&SHA256, &[salt, value].concat());
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes)
}
