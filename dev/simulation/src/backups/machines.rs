//! The disks of the nodes, and their answers to the leader's commands.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prost::Message as _;
use skep_objects::backups::data_names;
use skep_proto::skep::{
    DataMark, DrillCommand, DrillResult, FoundData, FoundPaths, NodeReport, ReportedVolume,
    ResticAccess, ResticProgress, VolumeCommand, VolumeFacts, VolumeReport, found_paths::State,
    volume_command::Action,
};
use skep_restic::ResticError;
use skep_volumes::{Data, Nodes};
use tokio::time::sleep;
use tonic::Status;

use super::{
    applications::{DUMPED_VOLUME, place},
    storage::{Content, Storage, worker_of},
};

/// The behaviour of the dump command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dump {
    #[default]
    Works,
    Fails,
    /// The command prints only a few bytes, but exits with 0.
    FailsUnnoticed,
    Hangs,
}

#[derive(Clone, Default)]
pub struct Disk {
    /// By the name of the volume, or by the host path.
    pub data: BTreeMap<String, Content>,
    marks: BTreeMap<String, DataMark>,
    /// A restart of `skepd` clears them.
    pub transfers: BTreeMap<String, (u64, Content)>,
    pub is_away: bool,
    /// Whether it has room for the copy of only one volume.
    pub has_little_room: bool,
}

pub struct Machines {
    pub storage: Storage,
    pub dump: Arc<Mutex<Dump>>,
    disks: Mutex<BTreeMap<String, Disk>>,
}

impl Disk {
    pub fn report(&self) -> NodeReport {
        let volumes = self.data.iter().filter(|(name, _)| !name.starts_with('/'));
        let reported = volumes.map(|(name, content)| ReportedVolume {
            name: name.clone(),
            size_bytes: Some(content.size_bytes()),
            can_have_mark: true,
            mark: self.marks.get(name).cloned(),
        });
        let volumes = Some(VolumeReport { volumes: reported.collect(), ..Default::default() });
        NodeReport { volumes, ..Default::default() }
    }

    fn transfer(&self, command: &VolumeCommand) -> Result<Content, Status> {
        match self.transfers.get(&command.name) {
            Some((id, content)) if *id == command.transfer_id => Ok(*content),
            _ if command.refuse_if_lost => Err(Status::failed_precondition("the transfer is lost")),
            _ => Err(Status::unavailable("the transfer is lost")),
        }
    }

    fn begin(&mut self, command: &VolumeCommand, content: Content) {
        self.transfers.insert(command.name.clone(), (command.transfer_id, content));
    }

    /// The commands that need no repository.
    fn execute(&mut self, command: &VolumeCommand) -> Result<Vec<u8>, Status> {
        let name = place(&command.name);
        let live = self.data.get(&name).copied();
        let mark = self.marks.get(&name).cloned();
        match command.action() {
            Action::Inspect => {
                let size_bytes = live.map_or(0, Content::size_bytes);
                let free_bytes = if self.has_little_room { 12 << 20 } else { 1 << 30 };
                let exists = live.is_some();
                let facts = VolumeFacts {
                    exists,
                    size_bytes,
                    free_bytes,
                    free_files: 1000,
                    ..Default::default()
                };
                return Ok(facts.encode_to_vec());
            }
            Action::Identify => {
                let is_empty = live.is_some_and(|content| content.moment == 0);
                let found = FoundData { exists: live.is_some(), mark, is_empty, is_in_use: false };
                return Ok(found.encode_to_vec());
            }
            Action::FindPaths => {
                let state = |path| match self.data.get(path) {
                    None => State::Missing,
                    Some(Content { moment: 0, .. }) => State::Empty,
                    Some(_) => State::Filled,
                };
                let states = command.paths.iter().map(state).map(i32::from).collect();
                return Ok(FoundPaths { states, mounts: Vec::new() }.encode_to_vec());
            }
            Action::CreatePaths => {
                command
                    .paths
                    .iter()
                    .for_each(|path| _ = self.data.entry(path.clone()).or_default());
            }
            Action::Mark if mark != command.expected_mark => {
                return Err(Status::unavailable("the mark has changed"));
            }
            Action::Mark => self.marks.extend(command.mark.clone().map(|mark| (name, mark))),
            Action::Begin => self.begin(command, Content::default()),
            // Backups copy on one node.
            Action::Send | Action::SendLast => {
                self.transfer(command)?;
                self.begin(command, live.ok_or_else(|| Status::not_found("it has no such data"))?);
            }
            Action::CopyPaused => {
                for name in &command.volume_names {
                    let live = self.data.get(&place(name)).copied();
                    let live = live.ok_or_else(|| Status::not_found("it has no such data"))?;
                    self.transfers.insert(name.clone(), (command.transfer_id, live));
                }
            }
            Action::Commit => {
                self.data.insert(name.clone(), self.transfer(command)?);
                self.marks.retain(|marked, mark| *marked != name || !mark.is_old);
                self.marks.extend(command.mark.clone().map(|mark| (name, mark)));
            }
            Action::Discard => self
                .transfers
                .retain(|name, (id, _)| (name, *id) != (&command.name, command.transfer_id)),
            _ => {}
        }
        Ok(Vec::new())
    }
}

impl Machines {
    pub fn new(storage: Storage) -> Machines {
        Machines { storage, dump: Arc::default(), disks: Mutex::default() }
    }

    /// Machines that were started from snapshots of these.
    pub fn cloned(&self) -> Machines {
        let mut disks = self.disks.lock().clone();
        disks.values_mut().for_each(|disk| disk.transfers.clear());
        Machines { disks: Mutex::new(disks), ..Machines::new(self.storage.for_clone()) }
    }

    pub fn has_little_room(&self) -> bool {
        self.disks.lock().values().any(|disk| disk.has_little_room)
    }

    pub fn disk(&self, node: &str) -> MappedMutexGuard<'_, Disk> {
        MutexGuard::map(self.disks.lock(), |disks| disks.entry(node.into()).or_default())
    }

    fn use_repository(
        &self,
        node: &str,
        command: &VolumeCommand,
    ) -> Result<ResticProgress, Status> {
        let restic = command.restic.clone().unwrap_or_default();
        let access = restic.access.unwrap_or_default();
        // All machines are workers.
        let is_own = command.action() == Action::Dump || worker_of(&access) == node;
        assert!(is_own, "{node} has got the key of another repository");
        match command.action() {
            Action::Dump => self.dump(node, command)?,
            Action::Fetch => {
                let content =
                    self.storage.download(&access, &restic.snapshot_id).map_err(failed)?;
                self.disk(node).begin(command, content);
            }
            Action::Save => {
                let is_dump = restic.tags.iter().any(|tag| tag == "kind=dump");
                let name = if is_dump { DUMPED_VOLUME.to_owned() } else { place(&command.name) };
                let content = match command.transfer_id {
                    0 => *self
                        .disk(node)
                        .data
                        .get(&name)
                        .ok_or_else(|| Status::not_found("no data"))?,
                    _ => self.disk(node).transfer(command)?,
                };
                let snapshot_id = self
                    .storage
                    .add(&access, &restic.host, &restic.tags, &name, content)
                    .map_err(failed)?;
                let (total_bytes, files) = (content.size_bytes(), 1);
                return Ok(ResticProgress {
                    snapshot_id,
                    total_bytes,
                    files,
                    ..Default::default()
                });
            }
            Action::Drill => {
                let order = restic.drill.unwrap_or_default();
                let mut result = self.drill(&access, &order)?;
                if !order.loaded_path.is_empty() && result.failure.is_empty() {
                    let loaded =
                        self.storage.download(&access, &order.backups[0].id).map_err(failed)?;
                    self.disk(node).begin(command, loaded);
                    result.is_loaded = true;
                }
                return Ok(ResticProgress { drill: Some(result), ..Default::default() });
            }
            _ => drop(self.storage.open().map_err(failed)?),
        }
        Ok(ResticProgress::default())
    }

    /// Reports progress until the hang ends, and then breaks off.
    fn hanging_dump(&self) -> Data {
        let report = |dump: Arc<Mutex<Dump>>| async move {
            sleep(Duration::from_secs(3)).await;
            if *dump.lock() != Dump::Hangs {
                return Err(Status::unavailable("the command was killed"));
            }
            Ok(Some((ResticProgress::default().encode_length_delimited_to_vec().into(), dump)))
        };
        stream::try_unfold(self.dump.clone(), report).boxed()
    }

    fn dump(&self, node: &str, command: &VolumeCommand) -> Result<(), Status> {
        let dump = *self.dump.lock();
        if dump == Dump::Fails {
            return Err(Status::failed_precondition("the command exited with code 1"));
        }
        let mut disk = self.disk(node);
        let live = disk.data.get(DUMPED_VOLUME).copied().unwrap_or_default();
        disk.begin(command, Content { is_broken: dump == Dump::FailsUnnoticed, ..live });
        Ok(())
    }

    fn drill(&self, access: &ResticAccess, command: &DrillCommand) -> Result<DrillResult, Status> {
        let mut failure = String::new();
        for backup in &command.backups {
            if self.storage.download(access, &backup.id).map_err(failed)?.is_broken {
                failure = format!("{} has no table", backup.volume);
            }
        }
        Ok(DrillResult { failure, ..Default::default() })
    }
}

fn failed(error: ResticError) -> Status {
    match error {
        ResticError::Damaged(_) => Status::data_loss(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}

#[tonic::async_trait]
impl Nodes for Machines {
    async fn call(&self, node: &str, command: VolumeCommand, input: Data) -> Result<Data, Status> {
        sleep(Duration::from_millis(if command.restic.is_some() { 700 } else { 50 })).await;
        if self.disk(node).is_away {
            return Err(Status::unavailable("no link"));
        }
        assert!(command.name.is_empty() || data_names::is_valid(&command.name), "{command:?}");
        input.try_collect::<Vec<_>>().await?;
        let answer = match command.restic {
            Some(_) if command.action() == Action::Dump && *self.dump.lock() == Dump::Hangs => {
                return Ok(self.hanging_dump());
            }
            Some(_) => self.use_repository(node, &command)?.encode_length_delimited_to_vec(),
            None => self.disk(node).execute(&command)?,
        };
        Ok(stream::iter([Ok(answer.into())]).boxed())
    }
}
