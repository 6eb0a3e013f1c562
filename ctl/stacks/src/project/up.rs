//! `skep up`.

use std::{collections::BTreeMap, path::PathBuf};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    session::Session,
};
use skep_ctl_services::service::registry::Requester;
use skep_deployer::content::{listed, name};
use skep_objects::proxy;
use skep_proto::swarmkit::{Network, ServiceSpec};
use skep_stack::{ComposeProject, Context, Translation, fields::is_ignorable, load_project};

use super::{
    files::ProjectOptions,
    images::{Images, PullPolicy},
    volumes,
};
use crate::{
    sequence::{Input, Login, Sequence},
    stack::{
        RolloutOptions,
        builds::ProjectBuilds,
        files::{check_prune, invalid, warn_of_files},
        list::services,
    },
};

const HEADING: &str = "Translation";

/// Create or update the stack of a Compose project, with the meaning that it has in Compose
///
/// Files and folders of the project reach the tasks on any node, and services stay with their data.
/// Images with 'build' are built with your Docker, and sent to the managers.
/// The command waits until all services have converged. --dry-run shows each translation, and its
/// exit code is 10 if there are changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep up --dry-run
  skep up -f compose.yaml -f compose.production.yaml -p shop --remove-orphans
  skep up --seed ./data --ignore privileged")]
pub struct Up {
    #[command(flatten)]
    project: ProjectOptions,
    /// Deploy without these fields, which a swarm cannot follow
    #[arg(long, help_heading = HEADING, value_name = "FIELD,…", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Copy this mounted file or folder into a volume, unless it is one already
    #[arg(long, help_heading = HEADING, value_name = "PATH")]
    seed: Vec<PathBuf>,
    /// Take over a stack that 'stack deploy' has made
    #[arg(long, help_heading = HEADING)]
    convert: bool,
    /// Build no images; use those of a registry, or the last ones that were built
    #[arg(long)]
    no_build: bool,
    /// Accepted for scripts of Compose; images are built anyway
    #[arg(long, hide = true, conflicts_with = "no_build")]
    build: bool,
    /// When to ask registries for new versions of images [default: each service's pull_policy]
    #[arg(long, value_name = "WHEN")]
    pull: Option<PullPolicy>,
    /// Remove services that are no longer in the file
    #[arg(long, visible_alias = "prune")]
    remove_orphans: bool,
    #[command(flatten)]
    rollout: RolloutOptions,
}

impl Up {
    /// Deploys the project, or shows what would change.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Up { project, seed, convert, pull, remove_orphans: prune, rollout, .. } = self;
        // A usage error comes before those of the files.
        let options =
            ComposeOptions { project, seed, pull, ..ComposeOptions::ignoring(&self.ignore)? };
        let project = load_project(&options.project.search()).map_err(invalid)?;
        Sequence { prune, convert, build: !self.no_build, login: Login::IfReadable, rollout }
            .run(&mut session, Input::Compose(Box::new(project), options))
            .await
    }
}

/// The options and steps for files with the meaning of `docker compose`.
#[derive(Default)]
pub struct ComposeOptions {
    project: ProjectOptions,
    pub ignored: Vec<String>,
    seed: Vec<PathBuf>,
    pull: Option<PullPolicy>,
}

impl ComposeOptions {
    /// Checks the fields of `--ignore`. Each may be written with its path, as the manual has it.
    pub fn ignoring(fields: &[String]) -> Result<ComposeOptions, Failure> {
        let name = |field: &String| match field.trim().rsplit('.').next() {
            Some(name) if is_ignorable(name) => Ok(name.to_owned()),
            _ => Err(Failure::Usage(one_line(&format!(
                "--ignore {field}: no such field is refused; 'skep up --dry-run' names those that are"
            )))),
        };
        let ignored = fields.iter().map(name).collect::<Result<_, _>>()?;
        Ok(ComposeOptions { ignored, ..ComposeOptions::default() })
    }

    /// Checks the files, and reads what their translation must know about the swarm.
    pub async fn check(
        &self,
        sequence: &Sequence,
        session: &mut Session,
        project: &ComposeProject,
    ) -> Result<Context, Failure> {
        warn_of_files(project.files());
        let running = running(&session.connection, project.name()).await?;
        if sequence.prune {
            check_orphans(project, &running)?;
        }
        Ok(Context {
            ignored: self.ignored.clone(),
            seeded: self.seed.clone(),
            volumes: volumes::existing(session, project.name()).await?,
            running,
            image_volumes: BTreeMap::new(),
            has_proxy: has_proxy(&session.connection).await?,
        })
    }

    /// Gives the services with `build` their images.
    pub async fn build(
        &self,
        sequence: &Sequence,
        connection: &Connection,
        project: &mut ComposeProject,
        context: &Context,
    ) -> Result<(), Failure> {
        let builds = ProjectBuilds::of(project.files(), project.name())?;
        if !sequence.build || builds.is_empty() {
            builds.without_named_images().use_last_images(project.files_mut());
            return Ok(());
        }
        // A mistake in the file is found before a long build.
        let mut checked = project.clone();
        builds.use_last_images(checked.files_mut());
        translate(&checked, context)?;
        let (files, folder) = project.paths();
        let files = files.to_vec();
        let folder = Some(folder.to_owned());
        let source = skep_stack::Source { files, folder, ..self.project.search().source };
        builds.run(connection, project.files_mut(), &source, &sequence.rollout).await
    }

    /// Makes the objects, prints the warnings, and pins the images.
    pub async fn translate(
        &self,
        connection: &Connection,
        project: &ComposeProject,
        mut context: Context,
    ) -> Result<Translation, Failure> {
        let mut images = Images::new(self.pull, project.images().map_err(invalid)?);
        let nobody = Requester::User { local_registries: Vec::new() };
        images.requester = Requester::of(connection).await?.unwrap_or(nobody);
        context.image_volumes = images.look_up(&context).await;
        context.image_volumes.extend(images.volumes_in_swarm(connection).await?);
        let mut translation = translate(project, &context)?;
        for note in &translation.warnings {
            eprintln!("Warning: {}", one_line(&note.to_string()));
        }
        images.pin(&mut translation.objects, &context).await;
        Ok(translation)
    }
}

fn translate(project: &ComposeProject, context: &Context) -> Result<Translation, Failure> {
    let failure = |error: skep_stack::Error| Failure::Invalid(one_line(&error.to_string()));
    let all = |errors: Vec<_>| Failure::Several(errors.into_iter().map(failure).collect());
    project.translate(context).map_err(all)
}

async fn running(
    connection: &Connection,
    stack: &str,
) -> Result<BTreeMap<String, ServiceSpec>, Failure> {
    let specs = services(connection, stack).await?.into_iter().filter_map(|service| service.spec);
    Ok(specs.map(|spec| (name(Some(&spec)).to_owned(), spec)).collect())
}

async fn has_proxy(connection: &Connection) -> Result<bool, Failure> {
    let selection = Selection { names: vec![proxy::STACK.into()], ..Selection::default() };
    let networks = Network::list(connection, selection).await;
    Ok(!networks.map_err(Failure::call("list networks"))?.is_empty())
}

/// Compose keeps the services of other profiles, but a deployment would remove them.
fn check_orphans(
    project: &ComposeProject,
    running: &BTreeMap<String, ServiceSpec>,
) -> Result<(), Failure> {
    check_prune(project.files(), "--remove-orphans")?;
    let mut inactive = project.inactive_services();
    inactive.retain(|name| running.contains_key(name));
    if inactive.is_empty() {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "--remove-orphans would also remove {}, whose profile is not active; add it with --profile, or use 'skep service rm'",
        listed(Vec::from_iter(inactive), ", ")
    ))))
}
