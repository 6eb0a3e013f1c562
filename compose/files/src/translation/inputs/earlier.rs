//! Reads the inputs from a record that a program of 0.7 has written. It has them in other forms,
//! and without their origins.

use std::path::Path;

use skep_proto::skep::{
    ProjectInput,
    project_input::{Kind, Source},
};

use super::{Current, input, salted_digest};
use crate::{ComposeProject, Context, unescaped};

pub fn inputs(project: &ComposeProject, current: &Current, context: &Context) -> Vec<ProjectInput> {
    let (record, mut all) = (&context.record, Vec::new());
    for (name, file) in &record.variables {
        let digest = record.variable_digests.get(name).copied().unwrap_or(0);
        let source =
            if record.stored_variables.contains(name) { Source::Stored } else { Source::Shell };
        let source = if file.is_empty() { source } else { Source::LocalFile }.into();
        all.push(ProjectInput { digest, source, ..input(Kind::Variable, "", name, file) });
    }

    // The variables of a running service with an `env_file` stand for the entries of that file.
    for (key, service) in project.project.resolved.iter().flatten() {
        let (owner, Some(first)) = (project.service_name(key), service.env_files.first()) else {
            continue;
        };
        let env = context.container(&owner).into_iter().flat_map(|running| &running.env);
        for (name, value) in
            env.filter_map(|it| it.split_once('=')).filter(|(_, it)| !it.is_empty())
        {
            let file = project
                .project
                .layout
                .kept_path(service.files_of_values.get(name).unwrap_or(first));
            let digest = salted_digest(&record.salt, unescaped(value).as_bytes());
            all.push(ProjectInput { digest, ..input(Kind::EnvFileEntry, &owner, name, &file) });
        }
    }

    // The content of the untracked files in mounted folders is unknown.
    for path in record.untracked_files.keys() {
        let mut inside = current
            .owners
            .iter()
            .filter_map(|it| Some((it, Path::new(path).strip_prefix(it).ok()?)));
        let found = inside.rfind(|(_, name)| *name != Path::new(""));
        all.extend(
            found.map(|(folder, name)| input(Kind::File, folder, &name.to_string_lossy(), "")),
        );
    }
    all
}
