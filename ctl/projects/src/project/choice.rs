//! The deployed services that a command in a project's folder means.

use skep_compose::service_name;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
};
use skep_ctl_services::container::ProjectChoice;
use skep_objects::service::one_off::purpose_of_service;
use skep_proto::swarmkit::Service;

use crate::stack::list::services;

#[derive(Debug, clap::Args)]
pub struct ServiceChoice {
    #[command(flatten)]
    project: ProjectChoice,
    /// Services, as the Compose file names them [default: all]
    #[arg(value_name = "SERVICE")]
    keys: Vec<String>,
}

/// At least one service.
pub struct Chosen {
    pub stack: String,
    pub services: Vec<Service>,
    /// Whether the user has named them.
    pub is_named: bool,
}

impl ServiceChoice {
    pub async fn find(&self, connection: &Connection) -> Result<Chosen, Failure> {
        let stack = self.project.stack()?;
        let mut services = services(connection, &stack).await?;
        services.retain(|service| purpose_of_service(service).is_none());
        if services.is_empty() {
            let text =
                format!("project {stack} is not deployed; run 'skep up', or see 'skep stack ls'");
            return Err(Failure::Invalid(one_line(&text)));
        }
        let is_meant = |service: &Service, key: &str| {
            service.name() == service_name(&stack, key) || service.name() == key
        };
        let is_unknown = |key: &&String| !services.iter().any(|service| is_meant(service, key));
        if let Some(unknown) = self.keys.iter().find(is_unknown) {
            let known = Vec::from_iter(services.iter().map(|service| key(&stack, service.name())));
            let text =
                format!("project {stack} has no service {unknown}; it has {}", known.join(", "));
            return Err(Failure::Invalid(one_line(&text)));
        }
        let is_named = !self.keys.is_empty();
        services.retain(|service| !is_named || self.keys.iter().any(|key| is_meant(service, key)));
        Ok(Chosen { stack, services, is_named })
    }
}

/// Returns a service's key in the Compose file, by stripping the stack's prefix from its name.
pub fn key<'n>(stack: &str, name: &'n str) -> &'n str {
    name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
}
