//! The services that `skep up SERVICE` has left out. Each keeps its own revision.
//!
//! The kept files are those of the newest deployment, and may have changes for such a service that
//! nobody has deployed. The service is then *held*: an edit leaves it out too. Any other one gets
//! what only the earlier deployment has read for it, so that it can be edited like the rest.

use std::collections::BTreeMap;

use skep_proto::skep::ProjectFiles;

use super::{Edit, Edited};
use crate::{
    ComposeProject, Error, Project,
    tree::{Node, to_yaml},
};

impl ComposeProject {
    /// Completes the `files` that this deployment keeps with those of `earlier` ones, and frees
    /// the services for which they are all the same. A service may have the revision of any
    /// deployment since the last that has worked, so `earlier` must have these, the newest first.
    /// `stored` has the stack's variables.
    pub fn revision_unchanged(
        &self,
        files: &mut ProjectFiles,
        earlier: Vec<ProjectFiles>,
        stored: &BTreeMap<String, String>,
    ) {
        let mut joined = files.clone();
        earlier.iter().for_each(|earlier| join(&mut joined, earlier));
        joined.held_services.retain(|key| earlier.iter().any(|it| it.held_services.contains(key)));

        let load = |kept: ProjectFiles| {
            // The services' absolute paths must not differ by the folder of a checkout.
            let (folder, working_folder) = (files.folder.clone(), files.working_folder.clone());
            let held = kept.held_services.clone();
            let kept = ProjectFiles { folder, working_folder, ..kept };
            match (Edit { kept, stored: stored.clone(), ..Edit::default() })
                .load_without(self.name(), held)
            {
                Ok(Edited::Compose(project)) => Some(project.project),
                _ => None,
            }
        };
        let before: Option<Vec<Project>> = earlier.into_iter().map(load).collect();
        let Some((now, before)) = load(joined.clone()).zip(before) else { return };
        if before.is_empty() || before.iter().any(|it| declarations(it) != declarations(&now)) {
            return;
        }

        let is_same = |key: &str| {
            let own = definition(&now, key);
            own.is_some() && before.iter().all(|earlier| definition(earlier, key) == own)
        };
        let held_services =
            files.held_services.iter().filter(|key| !is_same(key)).cloned().collect();
        *files = ProjectFiles { held_services, ..joined };
    }
}

/// Adds what only the `earlier` deployment has read.
fn join(files: &mut ProjectFiles, earlier: &ProjectFiles) {
    fn add<T: Clone>(all: &mut Vec<T>, more: &[T], is_same: impl Fn(&T, &T) -> bool) {
        let missing =
            more.iter().filter(|other| !all.iter().any(|present| is_same(present, other)));
        all.extend(Vec::from_iter(missing.cloned()));
    }
    add(&mut files.payloads, &earlier.payloads, |a, b| {
        (a.is_secret, &a.name) == (b.is_secret, &b.name)
    });
    add(&mut files.bound_paths, &earlier.bound_paths, |a, b| a.path == b.path);
    add(&mut files.withheld_paths, &earlier.withheld_paths, String::eq);
    add(&mut files.ignored_fields, &earlier.ignored_fields, String::eq);
    for (key, image) in &earlier.built_images {
        files.built_images.entry(key.clone()).or_insert_with(|| image.clone());
    }

    let Some((hidden, earlier)) = files.hidden.as_mut().zip(earlier.hidden.as_ref()) else {
        return;
    };
    for (path, content) in &earlier.files {
        hidden.files.entry(path.clone()).or_insert_with(|| content.clone());
    }
    // An `env_file` of a service that was left out may use further variables.
    for (path, variables) in &earlier.variables {
        let values = &mut hidden.variables.entry(path.clone()).or_default().values;
        for (name, value) in
            variables.values.iter().filter(|(name, _)| !files.variables.contains(name))
        {
            values.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}

/// Returns what the services of a project may refer to.
fn declarations(project: &Project) -> [Option<String>; 4] {
    ["networks", "volumes", "secrets", "configs"].map(|key| project.tree.get(key).map(to_yaml))
}

/// Returns the text of a service with its variables filled in, and its environment.
fn definition(project: &Project, key: &str) -> Option<(String, Vec<String>)> {
    let text = to_yaml(project.tree.get("services")?.get(key)?);
    Some((text, project.resolved.as_ref().ok()?.get(key)?.env.clone()))
}

/// Refuses an edit of a held service, because it would also deploy the changes that were left out.
pub(super) fn check_unchanged(edited: &Project, unedited: &Project) -> Result<(), Error> {
    let is_changed = |(key, node): &(&String, &Node)| {
        unedited.unselected_services.get(*key).map(to_yaml) != Some(to_yaml(node))
    };
    let Some((key, _)) = edited.unselected_services.iter().find(is_changed) else { return Ok(()) };
    let cause = format!(
        "service {key} cannot be edited here, because these files have changes for it that were \
         not deployed: run 'skep up {key}' in the project's folder"
    );
    Err(Error::in_file("", cause))
}
