//! The proxy's file and challenges on a simulated worker, as the leader delivers them.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use skep_agent::fleet::Worker;
use skep_client::containers::{FrameReceiver, FrameSender};
use skep_proto::{
    skep::{
        ContainerFailure, NodeCommand, NodeReport, ProxyCommand, container_frame::Kind,
        node_links_client::NodeLinksClient,
    },
    swarmkit::TaskState,
};
use tokio::sync::watch;
use tonic::{Status, transport::Channel};

use crate::timeline;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct ProxyNode(Arc<Mutex<State>>);

#[derive(Default)]
pub struct State {
    /// The proxy's configuration file. Empty until the node gets one.
    pub file: Vec<u8>,
    digest: Bytes,
    /// The answers by token. A real node forgets them after a minute.
    pub challenges: BTreeMap<String, String>,
    container_ids: Vec<String>,
    pub last_command_at: Option<Duration>,
    /// Whether a proxy runs in which the node answers challenges.
    pub is_listening: bool,
}

impl ProxyNode {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Notes whether its proxy still runs. A simulated container has the ID of its task.
    pub fn observe(&self, worker: &Worker) {
        let mut state = self.state();
        state.is_listening = worker.node().tasks().iter().any(|(task, task_state)| {
            *task_state == TaskState::Running
                && state.container_ids.iter().any(|id| id == task.id.as_str())
        });
    }

    /// Answers commands. Never returns.
    pub fn serve(self, worker: &Worker) -> impl Future<Output = ()> + use<> {
        let (report, reports) = watch::channel(NodeReport::default());
        let links = worker.link(
            reports,
            Arc::new(move |command, _, channel| Box::pin(self.clone().answer(command, channel))),
            rand::random(),
        );
        async move {
            let _report = report;
            links.await;
        }
    }

    async fn answer(self, command: NodeCommand, channel: Channel) {
        let Some(proxy) = command.proxy else { return };
        let (output, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
        let Ok(input) = NodeLinksClient::new(channel).answer(frames).await else { return };
        let mut input: FrameReceiver = input.into_inner().into();
        let Ok(file) = input.body().await else { return };
        let last = match self.execute(proxy, file) {
            Ok(()) => Kind::End(true),
            Err(status) => Kind::Failure(ContainerFailure {
                code: status.code().into(),
                message: status.message().into(),
            }),
        };
        output.send(last).await;
        pending().await
    }

    fn execute(&self, command: ProxyCommand, file: Vec<u8>) -> Result<(), Status> {
        let mut state = self.state();
        state.last_command_at = Some(timeline::now());
        state.challenges.extend(command.challenges);
        if state.digest != command.file_digest {
            if file.is_empty() {
                return Err(Status::not_found("the node has another file"));
            }
            timeline::record("proxy", "gets a new file");
            (state.file, state.digest) = (file, command.file_digest);
        }
        state.container_ids = command.container_ids;
        Ok(())
    }
}
