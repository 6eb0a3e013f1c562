//! The builds of `skep up` and `skep stack deploy --build`.

use std::{collections::BTreeMap, path::Path};

use skep_ctl_base::{connect::Connection, console::is_captured, errors::Failure};
use skep_ctl_images::build::{self, Builds};
use skep_stack::{Build, Project, Source};

use super::{RolloutOptions, files::invalid};

/// The services of a project that have `build`.
pub struct ProjectBuilds {
    stack: String,
    builds: Vec<Build>,
}

impl ProjectBuilds {
    pub fn of(project: &Project, stack: &str) -> Result<ProjectBuilds, Failure> {
        Ok(ProjectBuilds {
            stack: stack.to_owned(),
            builds: project.builds(stack).map_err(invalid)?,
        })
    }

    /// Leaves out the services that name an image of a registry.
    pub fn without_named_images(mut self) -> ProjectBuilds {
        self.builds.retain(|build| !build.has_image);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.builds.is_empty()
    }

    /// Gives the services the images that were last sent for them.
    pub fn use_last_images(&self, project: &mut Project) {
        let name = |build: &Build| (build.key.clone(), build::last_image(&self.stack, &build.key));
        project.set_built_images(&self.builds, &BTreeMap::from_iter(self.builds.iter().map(name)));
    }

    /// Gives the services the images of an earlier deployment, by their keys.
    pub fn use_images(&self, project: &mut Project, mut images: BTreeMap<String, String>) {
        images.retain(|key, _| self.builds.iter().any(|build| build.key == *key));
        project.set_built_images(&self.builds, &images);
    }

    /// Builds and sends the images, and gives them to the services. `source` has the files of the
    /// project as they were found.
    pub async fn run(
        &self,
        connection: &Connection,
        project: &mut Project,
        source: &Source,
        rollout: &RolloutOptions,
    ) -> Result<(), Failure> {
        if self.is_empty() {
            return Ok(());
        }
        if is_captured() || source.files.iter().any(|file| file == Path::new("-")) {
            return Err(Failure::Usage(
                "a build needs the project's folder; give the path of its Compose file".into(),
            ));
        }
        let service = |build: &Build| build::Service {
            key: build.key.clone(),
            constraints: build.constraints.clone(),
            platform: build.platform.clone(),
            lists_platforms: build.lists_platforms,
        };
        let options = [
            ("--file", source.files.as_slice()),
            ("--env-file", &source.env_files),
            ("--project-directory", source.folder.as_slice()),
        ];
        let mut project_options = vec!["--project-name".into(), self.stack.to_lowercase().into()];
        for (option, paths) in options {
            project_options.extend(paths.iter().flat_map(|path| [option.into(), path.into()]));
        }
        project_options
            .extend(source.profiles.iter().flat_map(|name| ["--profile".into(), name.into()]));
        let builds = Builds {
            connection,
            stack: &self.stack,
            project_options,
            services: self.builds.iter().map(service).collect(),
            is_dry_run: rollout.is_dry_run(),
            is_quiet: rollout.is_quiet(),
        };
        project.set_built_images(&self.builds, &builds.run().await?);
        Ok(())
    }
}
