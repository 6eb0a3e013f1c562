//! `skep stack ls`, `services` and `ps`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    name_arg::NameArg,
    objects::{Selection, Stored as _},
    order::natural,
    output::{Column, ListOptions, column},
    session::Session,
};
pub use skep_ctl_operations::deployment::of_stack;
use skep_ctl_operations::task;
use skep_ctl_services::service;
use skep_deployer::names::STACK_LABEL;
use skep_input::InvalidValue;
use skep_proto::{
    ids::matches_prefix,
    swarmkit::{Service, list_tasks_request::Filters},
};

const COLUMNS: &[Column] = &[column("Name", "NAME"), column("Services", "SERVICES")];

/// List stacks
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack ls --format '{{.Name}} {{.Services}}'")]
pub struct List {
    /// Filter: name=PREFIX
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = name_filter)]
    filter: Vec<String>,
    #[command(flatten)]
    options: ListOptions,
}

/// List the services of a stack
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack services --format name,replicas shop")]
pub struct Services {
    #[command(flatten)]
    list: service::list::List,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

/// List the tasks of a stack
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack ps --filter desired-state=running shop")]
pub struct Tasks {
    #[command(flatten)]
    listing: task::Listing,
    /// Name of the stack
    #[arg(add = NameArg::OF_GROUP)]
    stack: String,
}

impl List {
    /// Prints a row for each stack, with the number of its services.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let services = Service::list(&session.connection, Selection::default()).await;
        let services = services.map_err(Failure::call("list services"))?;
        let is_asked = |name: &str| {
            self.filter.is_empty() || self.filter.iter().any(|start| matches_prefix(name, start))
        };
        let mut stacks = Vec::from_iter(services_by_stack(&services));
        stacks.sort_by_cached_key(|(name, _)| natural(name));
        let rows: Vec<Value> = stacks
            .into_iter()
            .filter(|(name, _)| is_asked(name))
            .map(|(name, count)| json!({ "ID": name, "Name": name, "Services": count }))
            .collect();
        session.output.list(COLUMNS, &rows, &self.options)
    }
}

impl Services {
    /// Prints a row for each service of the stack.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        stack_services(&session, &self.stack).await?;
        self.list.run_for(session, of_stack(&self.stack).labels).await
    }
}

impl Tasks {
    /// Prints a row for each task of the stack.
    pub(crate) async fn run(self, session: Session) -> Result<(), Failure> {
        let services = stack_services(&session, &self.stack).await?;
        let service_ids = services.into_iter().map(|service| service.id).collect();
        task::print(Filters { service_ids, ..Filters::default() }, self.listing, session).await
    }
}

/// Counts the services of each stack.
pub fn services_by_stack(services: &[Service]) -> BTreeMap<&str, usize> {
    let mut stacks = BTreeMap::new();
    for service in services {
        let annotations = service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        if let Some(stack) = annotations.and_then(|annotations| annotations.labels.get(STACK_LABEL))
        {
            *stacks.entry(stack.as_str()).or_default() += 1;
        }
    }
    stacks
}

/// Fetches the services of a stack, ordered by name.
pub async fn services(connection: &Connection, stack: &str) -> Result<Vec<Service>, Failure> {
    let services = Service::list(connection, of_stack(stack)).await;
    let mut services =
        services.map_err(Failure::call(format!("list the services of stack {stack}")))?;
    services.sort_by(|left, right| left.name().cmp(right.name()));
    Ok(services)
}

async fn stack_services(session: &Session, stack: &str) -> Result<Vec<Service>, Failure> {
    let services = services(&session.connection, stack).await?;
    if services.is_empty() {
        return Err(Failure::NotFound { noun: "stack", name: stack.to_owned() });
    }
    Ok(services)
}

fn name_filter(text: &str) -> Result<String, InvalidValue> {
    text.strip_prefix("name=")
        .map(str::to_owned)
        .ok_or_else(|| InvalidValue::new("write name=PREFIX"))
}
