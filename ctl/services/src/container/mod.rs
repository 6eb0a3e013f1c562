//! The commands that reach into the container of a task: `skep exec`, `skep run`, `skep cp` and
//! `skep port-forward`.

mod copy;
mod exec;
mod forward;
mod pack;
mod payload_files;
mod prefixed;
pub(crate) mod project;
mod run;
mod state;
mod stdio;
mod terminal;
mod unpack;

use std::{io, path::Path};

use skep_proto::skep::{ListContainersRequest, TaskContainer, list_containers_request::Subject};
use tonic::Status;

pub(crate) use self::state::add_hints;
pub use self::{
    copy::Copy,
    exec::Exec,
    forward::PortForward,
    project::ProjectChoice,
    run::{Origin, Run},
    state::{health_check_failure, listeners},
};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
};

/// Finds the containers that `SERVICE`, `SERVICE.SLOT`, `SERVICE.NODE` or `TASK` names: at least
/// one, with running ones first. A name that matches nothing else may be a service's key in the
/// project's Compose file.
pub(crate) async fn find_all(
    connection: &Connection,
    given: &str,
) -> Result<Vec<TaskContainer>, Failure> {
    let found = list(connection, given).await;
    if let Err(Failure::NotFound { name, .. }) = &found
        && let Ok(Some(service)) = project::service(connection, name).await
    {
        return list(connection, &given.replacen(name.as_str(), service.name(), 1)).await;
    }
    found
}

async fn list(connection: &Connection, given: &str) -> Result<Vec<TaskContainer>, Failure> {
    let request = connection
        .request(ListContainersRequest { subject: Some(Subject::Task(given.to_owned())) });
    let found = connection.backend().containers().list_containers(request).await;
    let found = found.map_err(Failure::call(format!("look up {given}")))?.into_inner();
    let name = given.split('.').next().unwrap_or(given);
    match (found.containers.len(), found.service_id.is_empty()) {
        (0, true) => Err(Failure::NotFound { noun: "service", name: name.to_owned() }),
        (0, false) => Err(Failure::Invalid(format!(
            "{given} has no running task; 'skep service ps {name}' shows whether one is starting, and the IDs of those that have ended"
        ))),
        (count @ 2.., true) => {
            Err(Failure::Ambiguous { noun: "task", name: given.to_owned(), count })
        }
        _ => Ok(found.containers),
    }
}

/// The container that a command uses, out of those that match its argument.
struct Chosen {
    container: TaskContainer,
    /// The number of containers that match.
    count: usize,
}

/// Chooses the first container that matches `given`.
async fn find(connection: &Connection, given: &str) -> Result<Chosen, Failure> {
    let all = find_all(connection, given).await?;
    let count = all.len();
    Ok(Chosen { container: all.into_iter().next().unwrap_or_default(), count })
}

/// Describes a container for messages, such as `web.1 on node-2`.
fn described(container: &TaskContainer) -> String {
    one_line(&format!("{} on {}", container.name, container.hostname))
}

/// Converts the error of a long-running call whose connection may break at any time. The advice for
/// requests with a deadline does not apply to it.
fn broken(doing: String, status: Status) -> Failure {
    match std::error::Error::source(&status) {
        Some(_) => {
            Failure::Invalid(format!("cannot {doing}: the connection to the manager was lost"))
        }
        None => Failure::call(doing)(status),
    }
}

/// Resolves the values of `--env`. A name without a value takes it from this process's environment.
fn variables(given: &[String]) -> Vec<String> {
    let with_value = |entry: &String| {
        if entry.contains('=') {
            Some(entry.clone())
        } else {
            Some(format!("{entry}={}", std::env::var(entry).ok()?))
        }
    };
    given.iter().filter_map(with_value).collect()
}

/// Adds the path to an error.
fn at(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
