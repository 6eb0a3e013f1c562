//! `skep stack deploy`.

use std::collections::BTreeMap;

use skep_compose::{Project, Translation};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    name_arg::NameArg,
    session::Session,
};
use skep_ctl_services::service::registry::is_resolving_by_default;
use skep_objects::service::warnings::of_spec;

use super::{
    builds::ProjectBuilds,
    files::{Files, check_prune, invalid},
    follow::RolloutOptions,
    images::ResolveImage,
};
use crate::{
    project::stored_project,
    sequence::{Input, Login, Sequence},
};

/// Create or update a stack from a Compose file
///
/// The leader validates the whole stack, creates networks, secrets and configs, and then applies
/// the services in the order of their depends_on. The command waits until all have converged. The
/// exit code of --dry-run is 10 if there are changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep stack deploy -c compose.yaml --dry-run shop
  skep stack deploy -c compose.yaml -c compose.production.yaml --prune shop")]
pub struct Deploy {
    #[command(flatten)]
    files: Files,
    /// Remove services that are no longer in the file
    #[arg(long)]
    prune: bool,
    /// Deploy although the stack is from 'skep up', which gives the file another meaning
    #[arg(long)]
    convert: bool,
    /// Build the services that have 'build', and send their images to the managers
    #[arg(long)]
    build: bool,
    /// When to ask registries for the digests of images [default: always]
    #[arg(long, help_heading = "Registry", value_name = "WHEN")]
    resolve_image: Option<ResolveImage>,
    /// Send the credentials of 'docker login' to the engines
    #[arg(long, help_heading = "Registry")]
    with_registry_auth: bool,
    #[command(flatten)]
    rollout: RolloutOptions,
    /// Name of the stack [default: the 'name' in the file]
    #[arg(add = NameArg::OF_GROUP)]
    stack: Option<String>,
}

impl Deploy {
    /// Deploys the stack, or shows what would change.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Deploy { files, prune, convert, build, resolve_image, rollout, stack, .. } = self;
        let login = if self.with_registry_auth { Login::Required } else { Login::None };
        let input = StackOptions { stack, files, resolve_image }.load(&session.connection).await?;
        Sequence { prune, convert, build, login, rollout }.run(&mut session, input).await
    }
}

/// The options and steps for files with the meaning of `docker stack deploy`.
pub struct StackOptions {
    stack: Option<String>,
    files: Files,
    pub resolve_image: Option<ResolveImage>,
}

impl StackOptions {
    /// Looks up only changed images, because a new digest would restart services unasked.
    pub fn of_edit(stack: &str, files: Files) -> StackOptions {
        let resolve_image = is_resolving_by_default().then_some(ResolveImage::Changed);
        StackOptions { stack: Some(stack.to_owned()), files, resolve_image }
    }

    /// Reads the files, with the variables that the swarm has for the stack.
    pub async fn load(self, connection: &Connection) -> Result<Input, Failure> {
        let plain = self.files.load(BTreeMap::new());
        let name = self.stack.as_deref().or(plain.as_ref().ok().and_then(Project::name));
        let stored = match name {
            Some(name) => stored_project::variables(connection, name).await,
            None => Ok(BTreeMap::new()),
        };
        let project = match stored {
            Ok(stored) if !stored.is_empty() => self.files.load(stored)?,
            // An error of the files comes before that of a daemon which does not run.
            other => plain.and_then(|project| other.map(|_| project))?,
        };
        Ok(Input::Stack(Box::new(project), self))
    }

    /// Checks the files, and returns the name of the stack.
    pub fn check(&self, sequence: &Sequence, project: &Project) -> Result<String, Failure> {
        if !sequence.build {
            self.files.check_notes(project)?;
        }
        if sequence.prune {
            check_prune(project, "--prune")?;
        }
        for note in project.relative_binds() {
            eprintln!("Warning: {}", one_line(&note.to_string()));
        }
        self.stack.clone().or(project.name().map(str::to_owned)).ok_or_else(|| {
            let text =
                "name the stack: 'skep stack deploy -c FILE NAME', or 'name: NAME' in the file";
            Failure::Usage(text.into())
        })
    }

    /// Gives the services with `build` their images, if asked.
    pub async fn build(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &mut Project,
        stack: &str,
    ) -> Result<(), Failure> {
        if !sequence.build {
            return Ok(());
        }
        let builds = ProjectBuilds::of(project, stack)?;
        // A mistake in the file is found before a long build.
        let mut checked = project.clone();
        builds.use_last_images(&mut checked);
        self.files.check_notes(&checked)?;
        checked.objects(stack).map_err(invalid)?;
        builds.run(connection, project, &sequence.rollout).await.map(drop)
    }

    /// Makes the objects exactly as the files have them.
    pub fn translate(&self, project: &Project, stack: &str) -> Result<Translation, Failure> {
        let objects = project.objects(stack).map_err(invalid)?;
        let specs = objects.services.iter().map(|service| &service.spec);
        if let Some(warning) = specs.flat_map(of_spec).find(|_| self.files.strict) {
            let text = format!("{} (a warning is an error with --strict)", one_line(&warning));
            return Err(Failure::Invalid(text));
        }
        Ok(Translation { objects, ..Translation::default() })
    }
}
