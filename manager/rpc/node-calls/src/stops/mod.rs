//! The stops for which the leader calls a node's daemon, and not its engine: `direct` stops of the
//! only task of a service, and those of `strays`.

pub mod direct;
pub mod strays;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use skep_objects::task::{
    containers::{container_id, reporter},
    holder::{self, EXTRA_STOP_TIME},
    stop_time::{self, KILL_TIMEOUT},
};
use skep_proto::{
    skep::{ContainerCall, NodeCommand, StoppedStray},
    swarmkit::{Node, Task},
};
use tokio::time::timeout;
use tonic::Code;

use crate::containers::{Links, answer_of};

/// Why a daemon has not confirmed a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StopError {
    /// The daemon has not got the command.
    NotReached,
    /// The daemon has refused before it sent a signal.
    Refused,
    /// The call broke off, and the container may have got its signal.
    Unknown,
}

/// Has the daemon on a task's node stop its container, and returns when that has ended.
async fn stop(links: &Links, task: &Task, is_stray: bool) -> Result<StoppedStray, StopError> {
    let command = NodeCommand {
        call: Some(ContainerCall { task_id: task.id.clone(), ..Default::default() }),
        container_id: container_id(task).unwrap_or_default().to_owned(),
        stop_seconds: Some(grace_period(task).as_secs()),
        is_stray,
        ..Default::default()
    };
    let daemon_id = {
        let view = links.store().view();
        reporter(view.get_text::<Node>(&task.node_id).ok_or(StopError::NotReached)?).to_owned()
    };
    let call = links.call(&daemon_id, command, stream::empty().boxed()).await;
    let mut answer = answer_of(call.map_err(|_| StopError::NotReached)?);

    let answer = timeout(stop_timeout(task), answer.try_next()).await;
    match answer.map_err(|_| StopError::Unknown)? {
        Ok(data) => StoppedStray::decode(data.unwrap_or_default()).map_err(|_| StopError::Unknown),
        Err(status) if status.code() == Code::Unavailable => Err(StopError::Unknown),
        Err(_) => Err(StopError::Refused),
    }
}

/// Returns the time that the engine would give the task's container.
fn grace_period(task: &Task) -> Duration {
    let extra =
        if holder::is_needed(task.spec.as_deref()) { EXTRA_STOP_TIME } else { Duration::ZERO };
    stop_time::grace_period(task).saturating_add(extra)
}

/// Returns the time after its signal at which the task's container has certainly ended.
fn stop_timeout(task: &Task) -> Duration {
    grace_period(task).saturating_add(KILL_TIMEOUT)
}
