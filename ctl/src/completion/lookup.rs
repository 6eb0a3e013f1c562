//! Looks up the names of objects at the daemon.

use std::{collections::BTreeMap, time::Duration};

use skep_ctl_base::{
    connect::Connection,
    name_arg::Kind,
    objects::{Selection, Stored},
    target::Choice,
};
use skep_ctl_operations::task::{self, name};
use skep_ctl_projects::stack;
use skep_proto::swarmkit::{Config, Network, Node, Secret, Service, list_tasks_request::Filters};
use tokio::{runtime::Handle, time::timeout};
use tonic::Status;

/// Timeout of a lookup. The shell is blocked meanwhile.
const LOOKUP_MAX: Duration = Duration::from_millis(500);

/// Names or ids, each with a description that may be empty.
pub type Found = BTreeMap<String, String>;

/// Looks names up at a daemon.
#[derive(Clone)]
pub struct Lookup {
    /// Selects the daemon to ask.
    pub choice: Choice,
    /// The runtime of the program.
    pub runtime: Handle,
}

impl Lookup {
    /// Looks up the names that begin with `typed`, or the IDs if no name does. The result is empty
    /// after a timeout.
    pub fn find(&self, kind: Kind, typed: &str) -> Found {
        let found = async {
            let connection = self.choice.clone().target().ok()?.open(LOOKUP_MAX).await.ok()?;
            ask(&connection, kind, typed).await.ok()
        };
        let found = self.runtime.block_on(async { timeout(LOOKUP_MAX, found).await });
        let mut found = found.ok().flatten().unwrap_or_default();
        // Candidates are lines, and a terminal would obey control characters.
        found.retain(|name, _| !name.is_empty() && !name.contains(char::is_control));
        found
    }
}

async fn ask(connection: &Connection, kind: Kind, typed: &str) -> Result<Found, Status> {
    match kind {
        Kind::Config => stored::<Config>(connection, typed).await,
        Kind::Network => stored::<Network>(connection, typed).await,
        Kind::Node => stored::<Node>(connection, typed).await,
        Kind::Secret => stored::<Secret>(connection, typed).await,
        Kind::Service => stored::<Service>(connection, typed).await,
        Kind::Stack => stacks(connection, typed).await,
        Kind::Task => tasks(connection, typed).await,
        Kind::ServiceOrTask => match stored::<Service>(connection, typed).await {
            Ok(found) if !found.is_empty() => Ok(found),
            _ => tasks(connection, typed).await,
        },
    }
}

async fn stored<S: Stored>(connection: &Connection, typed: &str) -> Result<Found, Status> {
    let prefixes: Vec<String> =
        [typed].iter().filter(|t| !t.is_empty()).map(|t| (*t).into()).collect();
    let by_name = Selection { name_prefixes: prefixes.clone(), ..Selection::default() };
    let named = S::list_brief(connection, by_name).await?;
    let named: Found = named
        .iter()
        .filter(|object| object.name().starts_with(typed))
        .map(|object| (object.name().to_owned(), String::new()))
        .collect();
    if !named.is_empty() || typed.is_empty() {
        return Ok(named);
    }
    let by_id = Selection { id_prefixes: prefixes, ..Selection::default() };
    let found = S::list_brief(connection, by_id).await?;
    Ok(found.iter().map(|object| (object.id().to_owned(), object.name().to_owned())).collect())
}

async fn stacks(connection: &Connection, typed: &str) -> Result<Found, Status> {
    let services = Service::list(connection, Selection::default()).await?;
    let names = stack::services_by_stack(&services).into_keys().map(str::to_owned);
    Ok(names.filter(|name| name.starts_with(typed)).map(|name| (name, String::new())).collect())
}

/// Ids of tasks, described by names such as `web.1`.
async fn tasks(connection: &Connection, typed: &str) -> Result<Found, Status> {
    let id_prefixes = if typed.is_empty() { Vec::new() } else { vec![typed.to_owned()] };
    let filters = Filters { id_prefixes, ..Filters::default() };
    let tasks = task::list_raw(connection, filters).await?;
    let names = task::Names::of_tasks(connection, &tasks).await.unwrap_or_default();
    Ok(tasks.iter().map(|task| (task.id.clone(), name(task, &names))).collect())
}
