//! `skep service create`.

use skep_ctl_base::{connect::Connection, errors::Failure, objects::Stored as _, session::Session};
use skep_ctl_operations::{
    dry_run,
    wait::{Operation, WaitOptions},
};
use skep_proto::{
    skep::SpecChange,
    swarmkit::{Annotations, CreateServiceRequest, EndpointSpec, Service, ServiceSpec},
};

use super::{
    lists::{CreateLists, ListChanges, Resolved},
    options::{Mode, Options, container_of, of_kind},
    registry::{RegistryOptions, resolve_images},
    warnings,
};

/// Create a service
#[derive(Debug, clap::Args)]
#[command(
    next_display_order = 100,
    after_help = "Examples:
  skep service create --name web --replicas 3 --publish 8080:80 nginx:1.27
  skep service create --name db --secret db-password --network back postgres:17
  skep service create --name backup --mode replicated-job --detach alpine sh -c 'echo done'"
)]
pub struct Create {
    /// Service mode
    #[arg(long, display_order = 3, default_value = "replicated", ignore_case = true)]
    mode: Mode,
    /// Name of the service [default: a random one]
    #[arg(long, display_order = 1)]
    name: Option<String>,
    #[command(flatten)]
    lists: CreateLists,
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    dry_run: dry_run::DryRun,
    #[command(flatten)]
    registry: RegistryOptions,
    /// Image of the containers
    image: String,
    /// Command and arguments [default: those of the image]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    #[command(flatten)]
    options: Options,
}

impl Create {
    /// Creates the service, prints its id, and waits until it has converged.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let spec = self.spec(&session.connection).await?;
        let name = spec.annotations.as_ref().map(|a| a.name.clone()).unwrap_or_default();
        warnings::print_second_writers(&session.connection, None, &spec).await;
        if self.dry_run.is_asked() {
            return dry_run::show(&mut session, None, &spec, SpecChange::Update).await;
        }
        let service = create(&session.connection, &name, spec).await?;
        warnings::print(&session.connection, &service).await;
        session.output.line(&service.id)?;
        self.wait.wait(&session.connection, &service, Operation::Update).await?;
        crate::certificate::report::of_service(&session.connection, &service, &self.wait).await;
        Ok(())
    }

    async fn spec(&self, connection: &Connection) -> Result<ServiceSpec, Failure> {
        let lists = self.lists()?;
        let mut spec = self.spec_with(&lists, &lists.look_up(connection).await?)?;
        if let Some(requester) = self.registry.requester(connection).await? {
            resolve_images([&mut spec], &requester).await;
        }
        Ok(spec)
    }

    pub(super) fn lists(&self) -> Result<ListChanges, Failure> {
        Ok(self.lists.lists()?.with_credentials(self.options.credential_config()))
    }

    pub(super) fn spec_with(
        &self,
        lists: &ListChanges,
        found: &Resolved,
    ) -> Result<ServiceSpec, Failure> {
        let name = self.name.clone().filter(|name| !name.is_empty());
        let mut spec = ServiceSpec {
            annotations: Some(Annotations {
                name: name.unwrap_or_else(random_name),
                ..Annotations::default()
            }),
            mode: Some(of_kind(self.mode, &self.options.mode)),
            endpoint: Some(EndpointSpec::default()),
            ..ServiceSpec::default()
        };
        self.options.apply(&mut spec)?;
        lists.apply(found, &mut spec)?;
        let task = spec.task.get_or_insert_default();
        task.placement.get_or_insert_default();
        let container = container_of(task)?;
        container.image.clone_from(&self.image);
        // Docker's word: what follows the image are arguments; the command is the image's, or
        // --entrypoint.
        container.args.clone_from(&self.command);
        self.registry.apply(container)?;
        Ok(spec)
    }
}

/// Creates a service of this name.
pub async fn create(
    connection: &Connection,
    name: &str,
    spec: ServiceSpec,
) -> Result<Service, Failure> {
    let doing = format!("create service {name}");
    let request = connection.request(CreateServiceRequest { spec: Some(spec) });
    let reply = connection.control().create_service(request).await;
    let service = reply.map_err(Failure::call(doing.clone()))?.into_inner().service;
    let service = service.ok_or(Failure::Incomplete { doing, missing: "service" })?;
    debug_assert_eq!(service.name(), name);
    Ok(service)
}

/// A name for a service that was given none: the beginning of a random id.
fn random_name() -> String {
    const NAME_LEN: usize = 12;
    let id = skep_proto::ids::Id::random(&mut rand::rng());
    format!("service-{}", &id.as_str()[..NAME_LEN])
}
