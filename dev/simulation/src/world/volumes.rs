//! One volume on the simulated workers. Its data is the number of its last write, and the workers
//! answer the managers' commands with that number. They keep a mark beside it as real nodes do.
//!
//! A real node refuses a last round while a container runs. These do not, so that the managers
//! alone must get it right.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prost::Message as _;
use rand::RngExt as _;
use skep_agent::{fleet::Worker, link::REPORT_INTERVAL};
use skep_client::containers::{FrameReceiver, FrameSender};
use skep_proto::skep::{
    ContainerFailure, DataMark, FoundData, NodeCommand, NodeReport, ReportedVolume, VolumeCommand,
    VolumeFacts, VolumeReport, container_frame::Kind, node_links_client::NodeLinksClient,
    volume_command::Action,
};
use tokio::{sync::watch, time::sleep};
use tonic::{Status, transport::Channel};

pub const VOLUME: &str = "data";

/// The disk of one worker.
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<Content>>);

#[derive(Default)]
struct Content {
    /// The number of the last write to the volume, or 0 if there is no volume.
    last_write: u64,
    mark: Option<DataMark>,
    is_in_use: bool,
    /// The data of the temporary volume, by the ID of its transfer.
    incoming: BTreeMap<u64, u64>,
}

impl Content {
    fn found(&self) -> FoundData {
        let (exists, mark) = (self.last_write > 0, self.mark.clone());
        FoundData { exists, mark, is_empty: false, is_in_use: self.is_in_use }
    }
}

impl Disk {
    /// Writes, and returns the number of the write before.
    pub fn write(&self, number: u64) -> u64 {
        std::mem::replace(&mut self.0.lock().last_write, number)
    }

    pub fn set_in_use(&self, is_in_use: bool) {
        self.0.lock().is_in_use = is_in_use;
    }

    /// Removes the volume, as `docker volume prune -a` does.
    pub fn prune(&self) {
        let mut content = self.0.lock();
        (content.last_write, content.mark) = (0, None);
    }

    /// Returns the data that the node finds on this disk.
    pub fn found(&self) -> FoundData {
        self.0.lock().found()
    }

    /// Reports the volume, and answers commands. Never returns.
    pub fn serve(self, worker: &Worker) -> impl Future<Output = ()> + use<> {
        let ((report, reports), disk) = (watch::channel(NodeReport::default()), self.clone());
        let links = worker.link(
            reports,
            Arc::new(move |command, _, channel| Box::pin(disk.clone().answer(command, channel))),
            rand::random(),
        );
        let reporting = async move {
            loop {
                let FoundData { exists, mark, .. } = self.found();
                let volume = exists.then(|| ReportedVolume {
                    name: VOLUME.into(),
                    can_have_mark: true,
                    mark,
                    ..Default::default()
                });
                report.send_modify(|report| {
                    report.volumes =
                        Some(VolumeReport { volumes: Vec::from_iter(volume), kept: Vec::new() })
                });
                sleep(REPORT_INTERVAL).await;
            }
        };
        async {
            tokio::join!(links, reporting);
        }
    }

    async fn answer(self, command: NodeCommand, channel: Channel) {
        let (output, frames) = FrameSender::new(Kind::AnswerTo(command.call_id));
        let Ok(input) = NodeLinksClient::new(channel).answer(frames).await else { return };
        let mut input = input.into_inner().into();
        match self.execute(&command.volume.unwrap_or_default(), &mut input).await {
            Ok(data) => output.send_data(data.into()).await && output.send(Kind::End(true)).await,
            Err(status) => {
                output
                    .send(Kind::Failure(ContainerFailure {
                        code: status.code().into(),
                        message: status.message().into(),
                    }))
                    .await
            }
        };
        pending().await
    }

    async fn execute(
        &self,
        command: &VolumeCommand,
        input: &mut FrameReceiver,
    ) -> Result<Vec<u8>, Status> {
        let (id, lost) =
            (command.transfer_id, || Status::unavailable("the transfer was interrupted"));
        let received = input.body().await.map_err(|_| lost())?;
        if command.is_bulk() || command.action() == Action::Commit {
            let duration = Duration::from_millis(rand::rng().random_range(0..600));
            sleep(duration).await;
        }

        let mut content = self.0.lock();
        let found = content.found();
        let Content { last_write, mark, incoming, .. } = &mut *content;
        match command.action() {
            Action::Identify => return Ok(found.encode_to_vec()),
            Action::Mark | Action::Send | Action::SendLast if !found.exists => {
                return Err(Status::not_found("it has no such volume"));
            }
            Action::Mark if *mark != command.expected_mark => {
                return Err(Status::unavailable("the mark has changed"));
            }
            Action::Mark => mark.clone_from(&command.mark),
            Action::Inspect => {
                return Ok(
                    VolumeFacts { exists: *last_write > 0, ..Default::default() }.encode_to_vec()
                );
            }
            Action::Send | Action::SendLast => return Ok(last_write.to_le_bytes().into()),
            Action::Begin => *incoming = [(id, 0)].into(),
            Action::Receive if rand::rng().random_bool(0.05) => {
                return Err(Status::resource_exhausted("its disk is full"));
            }
            Action::Receive => {
                *incoming.get_mut(&id).ok_or_else(lost)? =
                    u64::from_le_bytes(received.try_into().map_err(|_| lost())?)
            }
            Action::Commit => {
                *last_write = incoming.remove(&id).ok_or_else(lost)?;
                *mark = command.mark.clone().or(found.mark.filter(|mark| !mark.is_old));
            }
            Action::Discard => drop(incoming.remove(&id)),
            _ => {}
        }
        Ok(Vec::new())
    }
}
