//! `skep up`.

use std::{collections::BTreeMap, path::PathBuf};

use skep_ctl_base::{
    connect::Connection,
    console::is_captured,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    session::Session,
};
use skep_ctl_services::service::registry::Requester;
use skep_deployer::content::{listed, name};
use skep_objects::proxy;
use skep_proto::{
    skep::{DeploymentRequest, deployment_request::Source},
    swarmkit::{Network, ServiceSpec},
};
use skep_stack::{ComposeProject, Context, Translation, fields::is_ignorable, load_project};

use super::{
    anonymous,
    files::ProjectOptions,
    images::{Images, PullPolicy},
    seed::seed,
    volumes,
};
use crate::stack::{
    RolloutOptions,
    builds::ProjectBuilds,
    deploy, deployments,
    files::{check_prune, invalid, kept_files, warn_of_files},
    images::{add_credentials, check_login},
    list::services,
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

/// Whether the logins of registries are sent to the engines.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Login {
    None,
    /// Public images need no login, so a broken credential helper must not stop them.
    IfReadable,
    Required,
}

impl Up {
    /// The options for a project that is loaded already, and has its built images.
    pub(crate) fn of_edit(
        ignore: Vec<String>,
        remove_orphans: bool,
        rollout: RolloutOptions,
    ) -> Up {
        Up {
            project: ProjectOptions::default(),
            ignore,
            seed: Vec::new(),
            convert: false,
            no_build: true,
            build: false,
            pull: None,
            remove_orphans,
            rollout,
        }
    }

    /// Deploys the project, or shows what would change.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        // A usage error comes before those of the files.
        self.ignored()?;
        let project = load_project(&self.project.search()).map_err(invalid)?;
        self.deploy(session, project, Login::IfReadable).await
    }

    pub(crate) async fn deploy(
        self,
        mut session: Session,
        mut project: ComposeProject,
        login: Login,
    ) -> Result<(), Failure> {
        let ignored = self.ignored()?;
        warn_of_files(project.files());
        let stack = &project.name().to_owned();
        let running = running(&session.connection, stack).await?;
        if self.remove_orphans {
            check_orphans(&project, &running)?;
        }
        let mut context = Context {
            ignored,
            seeded: self.seed.clone(),
            volumes: volumes::existing(&mut session, stack).await?,
            running,
            image_volumes: BTreeMap::new(),
            has_proxy: has_proxy(&session.connection).await?,
        };
        self.build(&session.connection, &mut project, &context).await?;

        let mut images = Images::new(self.pull, project.images().map_err(invalid)?);
        let nobody = Requester::User { local_registries: Vec::new() };
        images.requester = Requester::of(&session.connection).await?.unwrap_or(nobody);
        context.image_volumes = images.look_up(&context).await;
        context.image_volumes.extend(images.volumes_in_swarm(&session.connection).await?);
        let Translation { mut objects, changes, warnings, empty_paths } =
            translate(&project, &context)?;
        warnings.iter().for_each(|note| eprintln!("Warning: {}", one_line(&note.to_string())));
        images.pin(&mut objects, &context).await;
        if login == Login::Required {
            add_credentials(&mut objects)?;
            if is_captured() {
                check_login(&mut objects)?;
            }
        } else if login == Login::IfReadable
            && let Err(failure) = add_credentials(&mut objects)
        {
            eprintln!("Warning: no registry login is sent: {failure}");
        }

        let seeds = std::mem::take(&mut objects.seeds);
        let file = deploy::file(objects);
        let request = DeploymentRequest {
            stack: stack.to_owned(),
            source: Some(Source::File(file.clone())),
            prune: self.remove_orphans,
            converts: self.convert,
            files: Some(kept_files(project.files(), context.ignored.clone())),
            reused: project.files().reused_payloads(),
            progress_deadline: None,
        };
        if self.rollout.is_dry_run() {
            changes.iter().try_for_each(|note| session.output.line(one_line(&note.to_string())))?;
            if !changes.is_empty() {
                session.output.line("")?;
            }
        }
        volumes::check_unused(&mut session, stack, &file, empty_paths).await?;
        anonymous::check(&session.connection, &request).await?;
        if !self.rollout.is_dry_run() && !seeds.is_empty() {
            // A project that is refused must leave no volume behind.
            deployments::plan(&session.connection, &request).await?;
            seed(&mut session, stack, &seeds, &file).await?;
        }
        self.rollout.run(&mut session, request).await
    }

    /// Gives the services with `build` their images.
    async fn build(
        &self,
        connection: &Connection,
        project: &mut ComposeProject,
        context: &Context,
    ) -> Result<(), Failure> {
        let builds = ProjectBuilds::of(project.files(), project.name())?;
        if self.no_build || builds.is_empty() {
            builds.without_named_images().use_last_images(project.files_mut());
            return Ok(());
        }
        // A mistake in the file is found before a long build.
        let mut checked = project.clone();
        builds.use_last_images(checked.files_mut());
        translate(&checked, context)?;
        let (files, folder) = project.paths();
        let (files, folder) = (files.to_vec(), Some(folder.to_owned()));
        let source = skep_stack::Source { files, folder, ..self.project.search().source };
        builds.run(connection, project.files_mut(), &source, &self.rollout).await
    }

    /// A field may be written with its path, as the manual has it.
    fn ignored(&self) -> Result<Vec<String>, Failure> {
        let name = |field: &String| match field.trim().rsplit('.').next() {
            Some(name) if is_ignorable(name) => Ok(name.to_owned()),
            _ => Err(Failure::Usage(one_line(&format!(
                "--ignore {field}: no such field is refused; 'skep up --dry-run' names those that are"
            )))),
        };
        self.ignore.iter().map(name).collect()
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
