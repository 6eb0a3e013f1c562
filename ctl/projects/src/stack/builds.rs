//! The builds of `skep up` and `skep stack deploy --build`.

use std::collections::BTreeMap;

use skep_compose::{Build, BuildFile, Project, START_PERIOD};
use skep_ctl_base::{connect::Connection, console::is_captured, errors::Failure};
use skep_ctl_images::build::{self, Builds};

use super::{RolloutOptions, files::invalid};

/// The services of a project that have `build`.
pub struct ProjectBuilds {
    stack: String,
    builds: Vec<Build>,
    /// The IDs of the images that take the place of builds, by the keys of their services.
    existing: BTreeMap<String, String>,
}

impl ProjectBuilds {
    pub fn of(project: &Project, stack: &str) -> Result<ProjectBuilds, Failure> {
        Ok(ProjectBuilds {
            stack: stack.to_owned(),
            builds: project.builds(stack).map_err(invalid)?,
            existing: BTreeMap::new(),
        })
    }

    /// Sends these images of the local engine in place of building them. `existing` has their IDs
    /// by the keys of the services.
    pub fn with_existing_images(self, existing: BTreeMap<String, String>) -> ProjectBuilds {
        ProjectBuilds { existing, ..self }
    }

    /// Leaves out the services that name an image of a registry. A short name is only that of the
    /// build, if the service with that key `runs_build`.
    pub fn without_named_images(mut self, runs_build: impl Fn(&str) -> bool) -> ProjectBuilds {
        self.builds
            .retain(|build| !build.has_image || build.has_short_name() && runs_build(&build.key));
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

    /// Builds and sends the images, and gives them to the services. Returns for each key whether
    /// the image has a health check with less than [`START_PERIOD`].
    pub async fn run(
        &self,
        connection: &Connection,
        project: &mut Project,
        rollout: &RolloutOptions,
    ) -> Result<BTreeMap<String, bool>, Failure> {
        if self.is_empty() {
            return Ok(BTreeMap::new());
        }
        if is_captured() {
            return Err(Failure::Usage(
                "a build needs the project's folder; give the path of its Compose file".into(),
            ));
        }

        let service = |build: &Build| build::Service {
            key: build.key.clone(),
            constraints: build.constraints.clone(),
            platform: build.platform.clone(),
            lists_platforms: build.lists_platforms,
            existing_image: self.existing.get(&build.key).cloned(),
        };
        let BuildFile { text, folder, env } = project.build_file().map_err(invalid)?;
        let builds = Builds {
            connection,
            stack: &self.stack,
            file: text,
            folder,
            env,
            services: self.builds.iter().map(service).collect(),
            is_dry_run: rollout.is_dry_run(),
            is_quiet: rollout.is_quiet(),
        };

        let (mut names, mut checks) = (BTreeMap::new(), BTreeMap::new());
        for (key, image) in builds.run().await? {
            checks.insert(key.clone(), image.start_period.is_some_and(|time| time < START_PERIOD));
            names.insert(key, image.name);
        }
        project.set_built_images(&self.builds, &names);
        Ok(checks)
    }
}
