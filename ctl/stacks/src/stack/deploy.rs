//! `skep stack deploy`.

use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    session::Session,
};
use skep_ctl_services::service::registry::is_resolving_by_default;
use skep_objects::warnings::of_spec;
use skep_proto::skep::{
    DependencyCondition, DeploymentRequest, ServiceDependency, StackFile, StackService,
    deployment_request::Source,
};
use skep_stack::{Condition, Dependency, Objects, Project};

use super::{
    builds::ProjectBuilds,
    files::{Files, check_prune, invalid, kept_files},
    follow::RolloutOptions,
    images::{self, ResolveImage},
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
    pub(crate) fn of_file(
        file: std::path::PathBuf,
        stack: &str,
        rollout: RolloutOptions,
    ) -> Deploy {
        Deploy { files: Files::only(file), ..Deploy::of_edit(stack, false, false, rollout) }
    }

    /// The options for a project that is loaded already.
    pub(super) fn of_edit(
        stack: &str,
        prune: bool,
        with_registry_auth: bool,
        rollout: RolloutOptions,
    ) -> Deploy {
        Deploy {
            files: Files::default(),
            prune,
            convert: false,
            build: false,
            // A new digest would restart services unasked.
            resolve_image: is_resolving_by_default().then_some(ResolveImage::Changed),
            with_registry_auth,
            rollout,
            stack: Some(stack.to_owned()),
        }
    }

    /// Deploys the stack, or shows what would change.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        let project = self.files.load()?;
        self.deploy(session, project).await
    }

    pub(super) async fn deploy(
        self,
        mut session: Session,
        mut project: Project,
    ) -> Result<(), Failure> {
        let (is_strict, source) = (self.files.strict, self.files.source());
        if !self.build {
            self.files.check_notes(&project)?;
        }
        if self.prune {
            check_prune(&project, "--prune")?;
        }
        for note in project.relative_binds() {
            eprintln!("Warning: {}", one_line(&note.to_string()));
        }
        let stack = self.stack.clone().or(project.name().map(str::to_owned)).ok_or_else(|| {
            let text =
                "name the stack: 'skep stack deploy -c FILE NAME', or 'name: NAME' in the file";
            Failure::Usage(text.into())
        })?;
        if self.build {
            // A mistake in the file is found before a long build.
            let (builds, mut checked) = (ProjectBuilds::of(&project, &stack)?, project.clone());
            builds.use_last_images(&mut checked);
            self.files.check_notes(&checked)?;
            checked.objects(&stack).map_err(invalid)?;
            builds.run(&session.connection, &mut project, &source, &self.rollout).await?;
        }
        let mut objects = project.objects(&stack).map_err(invalid)?;
        let mut warnings = objects
            .services
            .iter()
            .flat_map(|service| of_spec(&service.spec))
            .filter(|_| is_strict);
        if let Some(warning) = warnings.next() {
            return Err(Failure::Invalid(format!(
                "{} (a warning is an error with --strict)",
                one_line(&warning)
            )));
        }
        if self.with_registry_auth {
            images::add_credentials(&mut objects)?;
        }
        images::resolve(&session.connection, &stack, self.resolve_image, &mut objects).await?;
        if self.with_registry_auth && skep_ctl_base::console::is_captured() {
            images::check_login(&mut objects)?;
        }
        let source = Some(Source::File(file(objects)));
        let request = DeploymentRequest {
            stack,
            source,
            prune: self.prune,
            progress_deadline: None,
            converts: self.convert,
            files: Some(kept_files(&project, Vec::new())),
            reused: project.reused_payloads(),
        };
        self.rollout.run(&mut session, request).await
    }
}

/// The objects as a request has them.
pub fn file(objects: Objects) -> StackFile {
    let Objects { networks, secrets, configs, services, .. } = objects;
    let service = |service: skep_stack::Service| StackService {
        after: service.after.into_iter().map(dependency).collect(),
        spec: Some(service.spec),
    };
    StackFile { networks, services: services.into_iter().map(service).collect(), secrets, configs }
}

fn dependency(dependency: Dependency) -> ServiceDependency {
    let condition = match dependency.condition {
        Condition::Started => DependencyCondition::Started,
        Condition::Healthy => DependencyCondition::Healthy,
        Condition::Completed => DependencyCondition::Completed,
    };
    ServiceDependency {
        service: dependency.service,
        condition: condition.into(),
        optional: !dependency.required,
    }
}
