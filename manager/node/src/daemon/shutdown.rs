//! Has the leader move or stop this machine's tasks, before the machine or its engine stops. Every
//! wait has a limit, so a shutdown never hangs here.

use std::{collections::BTreeMap, time::Duration};

use skep_objects::task::{is_on_worker, stop_time::StopTime};
use skep_proto::{
    skep::{
        EmptyMachineRequest, PrepareShutdownRequest, PrepareShutdownResponse,
        shutdowns_client::ShutdownsClient,
    },
    swarmkit::Task,
};
use skep_store::By;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};
use tracing::{info, warn};

use super::{Daemon, State};
use crate::node::{Node, chain};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time without a leader's answer after which the machine stops its tasks itself. It covers
/// an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// More than the leader gives tasks to move and to stop.
const EMPTYING_TIMEOUT: Duration = Duration::from_secs(12 * 60);

impl Daemon {
    /// Returns when the leader has emptied the machine, or cannot.
    pub async fn prepare_shutdown(
        &self,
        request: PrepareShutdownRequest,
    ) -> PrepareShutdownResponse {
        let (State::Active(node), Some(engine)) = (self.state(), self.engine()) else {
            return PrepareShutdownResponse::default();
        };
        info!("the machine or its Docker Engine is stopping; emptying it first");
        let run_id = engine.begin_stop().await;
        if request.is_machine {
            hand_over(&node).await;
        }
        let request = EmptyMachineRequest {
            run_id,
            will_return: request.will_return,
            is_engine_only: !request.is_machine,
        };
        let may_stop_all = match wait_until_empty(&node, request).await {
            Ok(()) => true,
            Err(status) => {
                warn!(error = status.message(), "the leader has not emptied this machine");
                !is_refusal(&status)
            }
        };
        PrepareShutdownResponse { may_stop_all, stop_labels: stop_labels(&node) }
    }
}

async fn hand_over(node: &Node) {
    let Some(manager) = node.manager().filter(|manager| manager.leads()) else { return };
    let group = &manager.access().group;
    if group.members().len() > 1
        && let Ok(Err(error)) = timeout(CALL_TIMEOUT, group.transfer(None)).await
    {
        warn!(%error, "cannot hand the leadership over");
    }
}

async fn wait_until_empty(node: &Node, request: EmptyMachineRequest) -> Result<(), Status> {
    let (began_at, mut answered_at) = (Instant::now(), Instant::now());
    while began_at.elapsed() < EMPTYING_TIMEOUT {
        let answer = timeout(CALL_TIMEOUT, ask(node, request)).await;
        match answer.unwrap_or_else(|_| Err(Status::unavailable("the leader did not answer"))) {
            Ok(true) => return Ok(()),
            Ok(false) => answered_at = Instant::now(),
            Err(status) if is_refusal(&status) || answered_at.elapsed() >= LEADER_TIMEOUT => {
                return Err(status);
            }
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Status::deadline_exceeded("its tasks have not stopped in time"))
}

/// Asks the leader to empty this machine. Returns whether it is empty.
async fn ask(node: &Node, request: EmptyMachineRequest) -> Result<bool, Status> {
    let answer = match node.manager() {
        Some(manager) => ShutdownsClient::new(manager.local_service()).empty_machine(request).await,
        // Without a session this may be a clone that the leader has not detected yet, and the
        // request would empty the original.
        None if !node.has_session() => Err(Status::unavailable("this node has no session")),
        None => {
            let channel = node.connect_to_manager().await;
            let channel = channel.map_err(|error| Status::unavailable(chain(&error)))?;
            ShutdownsClient::new(channel).empty_machine(request).await
        }
    };
    Ok(answer?.into_inner().is_done)
}

/// Returns whether the error comes from a leader that does not support or allow emptying machines.
fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::Unimplemented | Code::FailedPrecondition)
}

/// Returns the stop time label of each task on the paired engine, by task ID. Containers that an
/// older version started lack that label.
fn stop_labels(node: &Node) -> BTreeMap<String, String> {
    let engine_id = node.paired_engine().and_then(|id| id.parse().ok());
    let Some((manager, engine_id)) = node.manager().zip(engine_id) else { return BTreeMap::new() };
    let view = manager.view();
    let tasks = view.find::<Task>(By::Node(engine_id)).filter(|task| is_on_worker(task));
    let label =
        |task: &Task| Some((task.id.clone(), StopTime::of(task.spec.as_deref()?)?.to_string()));
    tasks.filter_map(|task| label(task)).collect()
}
