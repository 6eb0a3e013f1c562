//! Sends commands about volumes, proxies and restarts over a node's link.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use skep_proto::{
    skep::{MachineCommand, NodeCommand, ProxyCommand, VolumeCommand, container_frame::Kind},
    swarmkit::Task,
};
use skep_store::Tables;
use skep_volumes::{Data, Nodes};
use tokio::{
    sync::broadcast::error::RecvError,
    time::{Instant, sleep, timeout},
};
use tonic::Status;

use super::links::{Links, OpenCall};

/// Well below the limit for a message.
const FRAME_BYTES: usize = 32 << 10;
/// Nodes report their containers every 5 s.
const REPORT_TIMEOUT: Duration = Duration::from_secs(6);
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for the answer to a reboot or restart command. The connection of a machine that
/// reboots can stay open without an answer.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait::async_trait]
impl Nodes for Links {
    async fn call(
        &self,
        daemon_id: &str,
        command: VolumeCommand,
        input: Data,
    ) -> Result<Data, Status> {
        self.call_with_data(
            daemon_id,
            NodeCommand { volume: Some(command), ..Default::default() },
            input,
        )
        .await
    }
}

#[async_trait::async_trait]
impl skep_https::Nodes for Links {
    async fn proxy(
        &self,
        daemon_id: &str,
        command: ProxyCommand,
        file: Bytes,
    ) -> Result<(), Status> {
        let frames = Vec::from_iter(file.chunks(FRAME_BYTES).map(|chunk| file.slice_ref(chunk)));
        let command = NodeCommand { proxy: Some(command), ..Default::default() };
        let mut answer =
            self.call_with_data(daemon_id, command, stream::iter(frames).map(Ok).boxed()).await?;
        answer.try_next().await.map(drop)
    }

    fn ended_links(&self) -> BoxStream<'static, Arc<str>> {
        let ends = stream::unfold(self.subscribe_to_ends(), |mut ends| async {
            loop {
                match ends.recv().await {
                    Ok(daemon_id) => return Some((daemon_id, ends)),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        });
        ends.boxed()
    }

    async fn exposed_port(&self, tables: &Tables, task: &Task) -> Option<u16> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        loop {
            let samples = self.samples();
            let port = samples.exposed_port(tables, task);
            // A task that has just started is in no report yet.
            let is_reported = port.is_some() || samples.of_task(tables, task).is_some();
            if is_reported || Instant::now() >= deadline {
                return port;
            }
            sleep(REPORT_POLL_INTERVAL).await;
        }
    }
}

impl Links {
    /// Tells a daemon to reboot its machine, or to restart.
    pub async fn restart(&self, daemon_id: &str, command: MachineCommand) -> Result<(), Status> {
        let command = NodeCommand { machine: Some(command), ..Default::default() };
        let call = async {
            self.call_with_data(daemon_id, command, stream::empty().boxed()).await?.try_next().await
        };
        timeout(RESTART_TIMEOUT, call).await.map_err(|_| no_answer())?.map(drop)
    }

    async fn call_with_data(
        &self,
        daemon_id: &str,
        command: NodeCommand,
        input: Data,
    ) -> Result<Data, Status> {
        let command = NodeCommand { call: Some(command.call.unwrap_or_default()), ..command };
        let input =
            input.map_ok(Kind::Data).chain(stream::iter([Ok(Kind::End(true))])).map_ok(Into::into);
        let call =
            Links::call(self, daemon_id, command, input.boxed()).await.map_err(|_| no_answer())?;
        Ok(answer_of(call))
    }
}

/// Returns the data with which a node answers a call, up to its end or its failure.
pub fn answer_of(call: OpenCall) -> Data {
    let answer = stream::try_unfold(call, |mut call| async {
        match call.output.message().await.ok().flatten().and_then(|frame| frame.kind) {
            Some(Kind::Data(data)) => Ok(Some((data, call))),
            Some(Kind::End(_)) => Ok(None),
            Some(Kind::Failure(failure)) => Err(Status::new(failure.code.into(), failure.message)),
            _ => Err(no_answer()),
        }
    });
    answer.boxed()
}

fn no_answer() -> Status {
    Status::unavailable("skepd there does not answer; check that it runs, and its network")
}
