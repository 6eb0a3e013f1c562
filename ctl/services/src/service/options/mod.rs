//! The options that `service create` and `service update` share: each sets one value of the spec,
//! whatever was there.
//!
//! One file per part of the spec. Each group writes into a spec that exists already, an empty one
//! for a service that is to be created, and touches nothing that its options do not name. Options
//! that hold several values, which are added and removed one by one, are in `lists`.

mod container;
mod health;
mod labelled;
mod logging;
mod mode;
mod resources;
mod restart;
mod rollout;

use skep_proto::swarmkit::{
    ContainerSpec, EndpointSpec, ServiceSpec, TaskSpec, endpoint_spec::ResolutionMode,
    task_spec::Runtime,
};

pub use container::{CommandLine, command_line};
pub use mode::{Mode, ModeOptions, of_kind};

use skep_ctl_base::errors::Failure;

/// The options of a service's spec that hold one value each.
#[derive(Debug, clap::Args)]
pub struct Options {
    // Options without a help heading come first, because a heading applies until the next one.
    #[command(flatten)]
    pub mode: ModeOptions,
    /// Endpoint mode: one virtual IP address (vip), or the addresses of the tasks (dnsrr)
    #[arg(long, help_heading = "Name resolution", ignore_case = true)]
    endpoint_mode: Option<EndpointMode>,
    /// Maximum number of tasks per node; 0 for no limit
    #[arg(long, help_heading = "Placement", value_name = "NUMBER")]
    replicas_max_per_node: Option<u64>,
    #[command(flatten)]
    container: container::ContainerOptions,
    #[command(flatten)]
    health: health::HealthOptions,
    #[command(flatten)]
    resources: resources::ResourceOptions,
    #[command(flatten)]
    restart: restart::RestartOptions,
    #[command(flatten)]
    update: rollout::UpdateOptions,
    #[command(flatten)]
    rollback: rollout::RollbackOptions,
    #[command(flatten)]
    logging: logging::LoggingOptions,
    #[command(flatten)]
    labelled: labelled::LabelledOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum EndpointMode {
    Vip,
    Dnsrr,
}

impl Options {
    /// Returns the name of the config that holds the container's credential spec.
    pub(crate) fn credential_config(&self) -> Option<&str> {
        self.container.credential_config()
    }

    /// Writes what was given into `spec`, whose mode is set already.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        self.mode.apply(spec)?;
        self.labelled.check_protection()?;
        self.labelled.apply(spec);
        self.update.apply(&mut spec.update);
        self.rollback.apply(&mut spec.rollback);
        if let Some(mode) = self.endpoint_mode {
            spec.endpoint.get_or_insert_with(EndpointSpec::default).set_mode(match mode {
                EndpointMode::Vip => ResolutionMode::Vip,
                EndpointMode::Dnsrr => ResolutionMode::Dnsrr,
            });
        }
        let task = spec.task.get_or_insert_default();
        if let Some(most) = self.replicas_max_per_node {
            task.placement.get_or_insert_default().max_replicas = most;
        }
        self.resources.apply(task);
        self.restart.apply(&mut task.restart);
        self.logging.apply(task)?;
        let container = container_of(task)?;
        self.container.apply(container);
        self.health.apply(container)
    }
}

/// Returns the container spec of a task, and creates it if there is no runtime yet. Fails for other
/// runtimes.
pub fn container_of(task: &mut TaskSpec) -> Result<&mut ContainerSpec, Failure> {
    let runtime = task.runtime.get_or_insert_with(|| Runtime::Container(ContainerSpec::default()));
    match runtime {
        Runtime::Container(container) => Ok(container),
        _ => Err(Failure::Invalid(
            "the service does not run containers, which these options are for".into(),
        )),
    }
}
