//! Nodes whose volume `data` is a counter of writes.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prost::Message as _;

use super::{repository::FakeRepository, *};
use crate::{Data, Nodes};

#[derive(Default)]
pub struct FakeNodes {
    /// An injected fault: commands with this action fail with the status, or hang if there is none.
    pub fault: Mutex<Option<(Action, Option<Status>)>>,
    /// If set, the fault hits only the commands for this volume or host path.
    pub fault_name: Mutex<Option<String>>,
    pub repository: Arc<FakeRepository>,
    /// The last drill, and what each one fails with.
    pub drill: Mutex<(DrillCommand, String)>,
    disks: Mutex<BTreeMap<String, Disk>>,
}

#[derive(Default)]
pub struct Disk {
    /// `None` without a volume, and 0 for an empty one.
    pub writes: Option<u64>,
    pub mark: Option<DataMark>,
    /// Whether its `skepd` is stopped.
    pub is_silent: bool,
    /// Changes the answer to an inspection.
    pub inspection: Option<fn(&mut VolumeFacts)>,
    /// Whether its `skepd` has restarted since the last transfer began.
    pub is_transfer_lost: bool,
    incoming: u64,
    /// Whether it has no `skepd`.
    pub is_stock: bool,
    /// The host paths, and whether each has files.
    pub paths: BTreeMap<String, bool>,
    /// The volumes with other names, which have no data, and their labels.
    pub others: BTreeMap<String, BTreeMap<String, String>>,
    /// The sizes of those volumes.
    pub other_sizes: BTreeMap<String, u64>,
    other_marks: BTreeMap<String, Option<DataMark>>,
    pub machine: Option<MachineReport>,
}

impl Disk {
    pub fn prune(&mut self) {
        (self.writes, self.mark) = (None, None);
    }

    fn room() -> VolumeFacts {
        VolumeFacts { free_files: 99, free_bytes: 99 << 20, ..Default::default() }
    }

    pub fn report(&self) -> NodeReport {
        let volume = self.writes.map(|_| ReportedVolume {
            name: "data".into(),
            can_have_mark: true,
            mark: self.mark.clone(),
            ..Default::default()
        });
        let named = |name: &String| ReportedVolume {
            name: name.clone(),
            can_have_mark: true,
            mark: self.other_marks.get(name).cloned().flatten(),
            ..Default::default()
        };
        let volumes = volume.into_iter().chain(self.others.keys().map(named)).collect();
        let volumes = VolumeReport { volumes, ..Default::default() };
        NodeReport {
            volumes: Some(volumes),
            machine: self.machine.clone(),
            access: ContainerAccess::All.into(),
            ..Default::default()
        }
    }

    /// Answers about host paths and other volumes.
    fn execute_other(&mut self, command: VolumeCommand) -> Vec<u8> {
        let labels = self.others.get(&command.name).cloned();
        match command.action() {
            Action::FindPaths => {
                let state = |path| match self.paths.get(path) {
                    None => found_paths::State::Missing as i32,
                    Some(false) => found_paths::State::Empty as i32,
                    Some(true) => found_paths::State::Filled as i32,
                };
                let states = command.paths.iter().map(state).collect();
                return FoundPaths { states, mounts: Vec::new() }.encode_to_vec();
            }
            Action::CreatePaths => self.paths.extend(command.paths.into_iter().map(|p| (p, false))),
            Action::Inspect if labels.is_some() => {
                let labels = labels.unwrap_or_default();
                let size_bytes = self.other_sizes.get(&command.name).copied().unwrap_or(0);
                return VolumeFacts { exists: true, labels, size_bytes, ..Disk::room() }
                    .encode_to_vec();
            }
            Action::Identify if labels.is_some() => {
                let mark = self.other_marks.get(&command.name).cloned().flatten();
                return FoundData { exists: true, mark, ..Default::default() }.encode_to_vec();
            }
            Action::Mark => drop(self.other_marks.insert(command.name, command.mark)),
            Action::Commit => {
                self.other_marks.insert(command.name.clone(), command.mark);
                self.others.insert(command.name, command.labels);
            }
            Action::Remove => drop(self.others.remove(&command.name)),
            _ => {}
        }
        Vec::new()
    }

    fn execute(
        &mut self,
        command: VolumeCommand,
        input: &[u8],
    ) -> std::result::Result<Vec<u8>, Status> {
        let (exists, files) = (self.writes.is_some(), self.writes.unwrap_or(0));
        match command.action() {
            Action::Begin => self.is_transfer_lost = false,
            Action::Commit if self.is_transfer_lost && command.refuse_if_lost => {
                return Err(Status::failed_precondition("the transfer is lost"));
            }
            Action::Commit | Action::Receive if self.is_transfer_lost => {
                return Err(Status::unavailable("the transfer is lost"));
            }
            Action::Inspect => {
                let mut facts = VolumeFacts { exists, files, ..Disk::room() };
                self.inspection.inspect(|change| change(&mut facts));
                return Ok(facts.encode_to_vec());
            }
            Action::Identify => {
                let (mark, is_empty) = (self.mark.clone(), exists && files == 0);
                return Ok(FoundData { exists, mark, is_empty, is_in_use: false }.encode_to_vec());
            }
            Action::Mark if self.mark != command.expected_mark => {
                return Err(Status::unavailable("the mark has changed"));
            }
            Action::Mark => self.mark = command.mark,
            Action::CopyPaused => {
                (self.incoming, self.is_transfer_lost) = (files, false);
                let progress = ResticProgress { pause_millis: 300, ..Default::default() };
                return Ok(progress.encode_length_delimited_to_vec());
            }
            Action::Send | Action::SendLast => return Ok(files.to_le_bytes().into()),
            Action::Receive | Action::Unpack => {
                self.incoming = u64::from_le_bytes(input.try_into().unwrap());
            }
            Action::Commit => {
                self.writes = Some(self.incoming);
                self.mark = command.mark.or(self.mark.take().filter(|mark| !mark.is_old));
            }
            Action::Remove => self.prune(),
            _ => {}
        }
        Ok(Vec::new())
    }
}

impl FakeNodes {
    fn use_repository(
        &self,
        node: &str,
        command: &VolumeCommand,
        restic: &ResticCommand,
    ) -> std::result::Result<ResticProgress, Status> {
        let access = restic.access.clone().unwrap_or_default();
        let opened = self.repository.open();
        let mut content = opened.map_err(|error| Status::failed_precondition(error.to_string()))?;
        let mut disk = self.disk(node);
        let worker_id = worker_of(&access);
        if restic.access.is_some() {
            content.given_passwords.insert((node.to_owned(), access.password.clone()));
        }
        if !worker_id.is_empty() && !content.worker_ids.contains(worker_id) {
            return Err(Status::failed_precondition("there is no repository"));
        }
        let mark = disk.other_marks.get(&command.name).unwrap_or(&disk.mark).clone();

        let incoming = match command.action() {
            Action::Dump => disk.writes,
            Action::Fetch => Some(content.find(&access, &restic.snapshot_id).unwrap().1),
            Action::Save if command.transfer_id != 0 && disk.is_transfer_lost => {
                return Err(Status::unavailable("the transfer is lost"));
            }
            Action::Save if command.transfer_id == 0 && command.expected_mark != mark => {
                return Err(Status::failed_precondition("it has another mark"));
            }
            Action::Save if content.failing == Some("snapshot") => None,
            Action::Save => {
                let is_live = command.transfer_id == 0;
                let writes = if is_live { disk.writes.unwrap_or(0) } else { disk.incoming };
                let snapshot_id = content.add_to(worker_id, &restic.host, &restic.tags, writes);
                let total_bytes = writes << 20;
                return Ok(ResticProgress { snapshot_id, total_bytes, ..Default::default() });
            }
            Action::Drill => {
                let (last, failure) = &mut *self.drill.lock();
                *last = restic.drill.clone().unwrap();
                assert!(last.backups.iter().all(|it| content.find(&access, &it.id).is_some()));
                let is_loaded = !last.loaded_path.is_empty() && failure.is_empty();
                if is_loaded {
                    disk.incoming = content.writes(&last.backups[0].id).unwrap();
                    disk.is_transfer_lost = false;
                }
                let failure = failure.clone();
                let drill = Some(DrillResult { failure, is_loaded, ..Default::default() });
                return Ok(ResticProgress { drill, ..Default::default() });
            }
            _ => None,
        };

        if let Some(writes) = incoming {
            (disk.incoming, disk.is_transfer_lost) = (writes, false);
        }
        Ok(ResticProgress::default())
    }

    pub fn disk(&self, node: &str) -> MappedMutexGuard<'_, Disk> {
        MutexGuard::map(self.disks.lock(), |disks| disks.entry(node.into()).or_default())
    }
}

#[async_trait::async_trait]
impl Nodes for FakeNodes {
    async fn call(
        &self,
        node: &str,
        command: VolumeCommand,
        input: Data,
    ) -> std::result::Result<Data, Status> {
        if self.disk(node).is_silent {
            return Err(Status::unavailable("no link"));
        }
        if !matches!(command.action(), Action::Identify | Action::Mark | Action::FindPaths) {
            pass(1).await;
        }
        let fault = self.fault.lock().clone().filter(|(action, _)| *action == command.action());
        let is_hit = self.fault_name.lock().as_ref().is_none_or(|name| *name == command.name);
        if let Some((_, status)) = fault.filter(|_| is_hit) {
            return status.map_or(Ok(stream::pending().boxed()), Err);
        }
        let input = input.try_collect::<Vec<_>>().await?.concat();
        if let Some(restic) = &command.restic {
            let progress = self.use_repository(node, &command, restic)?;
            return Ok(stream::iter([Ok(progress.encode_length_delimited_to_vec().into())]).boxed());
        }
        if command.name != "data" {
            let answer = self.disk(node).execute_other(command);
            return Ok(stream::iter([Ok(answer.into())]).boxed());
        }
        let answer = self.disk(node).execute(command, &input)?;
        Ok(stream::iter([Ok(answer.into())]).boxed())
    }
}
