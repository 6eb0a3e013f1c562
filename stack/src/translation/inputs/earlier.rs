//! Reads the inputs of the last deployment. A record from before 0.8 has them in other forms, and
//! without their origins.

use std::{collections::BTreeMap, path::Path};

use skep_proto::skep::{
    ProjectInput,
    project_input::{Kind, Source},
};

use super::{Current, Key, current::salted_digest, key};
use crate::{ComposeProject, Context, unescaped};

pub fn inputs(
    project: &ComposeProject,
    current: &Current,
    context: &Context,
) -> BTreeMap<Key, ProjectInput> {
    let mut all = context.record.inputs.clone();
    if all.is_empty() {
        all.extend(variables(project, context));
        all.extend(env_file_entries(project, context));
        all.extend(files(current, context));
    }
    all.into_iter().map(|input| (key(&input), input)).collect()
}

fn variables(project: &ComposeProject, context: &Context) -> Vec<ProjectInput> {
    let record = &context.record;
    let input = |(name, file): (&String, &String)| {
        let source = match file.as_str() {
            "" if record.stored_variables.contains(name) => Source::Stored,
            "" => Source::Shell,
            file => source_of(project, context, file),
        };
        let digest = record.variable_digests.get(name).copied().unwrap_or(0);
        ProjectInput {
            name: name.clone(),
            file: file.clone(),
            source: source.into(),
            digest,
            ..Default::default()
        }
    };
    record.variables.iter().map(input).collect()
}

/// Takes the variables of each running service with an `env_file` for the entries of that file.
fn env_file_entries(project: &ComposeProject, context: &Context) -> Vec<ProjectInput> {
    let mut all = Vec::new();
    for (key, service) in project.project.resolved.iter().flatten() {
        let owner = project.service_name(key);
        let (Some(first), Some(running)) = (service.env_files.first(), context.container(&owner))
        else {
            continue;
        };
        let pairs = running.env.iter().filter_map(|pair| pair.split_once('='));
        for (name, value) in pairs.filter(|(_, value)| !value.is_empty()) {
            let file = project
                .project
                .layout
                .kept_path(service.files_of_values.get(name).unwrap_or(first));
            all.push(ProjectInput {
                kind: Kind::EnvFileEntry.into(),
                owner: owner.clone(),
                name: name.to_owned(),
                source: source_of(project, context, &file).into(),
                file,
                digest: salted_digest(&context.record.salt, unescaped(value).as_bytes()),
                origins: Vec::new(),
            });
        }
    }
    all
}

/// Lists the untracked files of mounted folders. Their content is unknown.
fn files(current: &Current, context: &Context) -> Vec<ProjectInput> {
    let input = |path: &String| {
        let is_inside = |folder: &&String| Path::new(path).starts_with(folder) && path != *folder;
        let folder = current.owners.iter().rfind(is_inside)?;
        let name = Path::new(path).strip_prefix(folder).ok()?.display().to_string();
        Some(ProjectInput {
            kind: Kind::File.into(),
            owner: folder.clone(),
            name,
            ..Default::default()
        })
    };
    context.record.untracked_files.keys().filter_map(input).collect()
}

fn source_of(project: &ComposeProject, context: &Context, file: &str) -> Source {
    let path = crate::cleaned(&project.folder.join(file));
    if context.checkout.tracks(&path) { Source::Git } else { Source::LocalFile }
}
