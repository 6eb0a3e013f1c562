//! The only node. Its volumes are real folders, which the product's code merges into, and its tasks
//! note what they find when they start.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use skep_ca::Clock;
use skep_folder_copy::merge::Merge;
use skep_objects::{
    task::containers::is_running,
    volumes::{mounts, service_name},
};
use skep_proto::{
    skep::{
        DataMark, FoundData, NodeReport, ReportedVolume, VolumeCommand, VolumeFacts, VolumeReport,
        volume_command::Action,
    },
    swarmkit::{Task, TaskState, config_reference::Target},
};
use skep_test_swarm::{CRASHES, Workers, image, next_state};
use skep_volumes::{Data, Nodes, Volumes};
use tokio::time::sleep;
use tonic::Status;

use super::project::{self, Files, LICENCE, Version};
use crate::{one_leader::TICK, timeline};

pub const NODE: &str = "node1";
/// The file that `web` writes among its code, and the one with its data.
pub const CACHE: &str = "cache.txt";
pub const ORDERS: &str = "orders.txt";

/// The code and configuration that a task found when it started.
#[derive(Clone, Debug)]
pub struct Start {
    pub service: String,
    pub version: Version,
    pub env: Vec<String>,
    pub lacks_licence: bool,
    /// For the database: the number of its image, which rises with each one that is published.
    pub image_number: u32,
}

#[derive(Default)]
pub struct Machine {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The volumes that exist, by name, each with its data mark.
    volumes: BTreeMap<String, Option<DataMark>>,
    transfers: BTreeMap<u64, Files>,
    /// What each task started with, by task ID.
    tasks: BTreeMap<String, Start>,
    unchecked: Vec<Start>,
}

pub fn folder(volume: &str) -> PathBuf {
    Path::new("volumes").join(volume).join("data")
}

/// Stands for an archive of these files.
pub fn archive(files: &Files) -> Data {
    stream::iter([Ok(serde_json::to_vec(files).expect("they are text").into())]).boxed()
}

impl Machine {
    pub fn start_of(&self, task: &Task) -> Option<Start> {
        self.state.lock().tasks.get(&task.id).cloned()
    }

    /// The starts since the last call, in their order.
    pub fn take_starts(&self) -> Vec<Start> {
        std::mem::take(&mut self.state.lock().unchecked)
    }

    /// The volume of a folder of the project.
    pub fn volume_of(&self, folder: &str) -> String {
        let state = self.state.lock();
        state
            .volumes
            .keys()
            .find(|name| name.starts_with(&format!("shop_{folder}-")))
            .cloned()
            .unwrap_or_default()
    }

    fn execute(&self, command: &VolumeCommand, input: &[u8]) -> Result<Vec<u8>, Status> {
        let (mut state, name) = (self.state.lock(), &command.name);
        let exists = state.volumes.contains_key(name);
        let mark = state.volumes.get(name).cloned().flatten();
        match command.action() {
            Action::Inspect => {
                let facts = VolumeFacts {
                    exists,
                    free_bytes: 1 << 30,
                    free_files: 1000,
                    ..Default::default()
                };
                return Ok(facts.encode_to_vec());
            }
            Action::Identify => {
                return Ok(FoundData { exists, mark, ..Default::default() }.encode_to_vec());
            }
            Action::Mark if mark != command.expected_mark => {
                return Err(Status::unavailable("the mark has changed"));
            }
            Action::Mark => _ = state.volumes.insert(name.clone(), command.mark.clone()),
            Action::Unpack | Action::UnpackPlain => {
                state
                    .transfers
                    .insert(command.transfer_id, serde_json::from_slice(input).unwrap_or_default());
            }
            Action::Commit => {
                // A repeated commit finds its work done.
                if let Some(files) = state.transfers.remove(&command.transfer_id) {
                    let _ = fs::remove_dir_all(folder(name));
                    fs::create_dir_all(folder(name))?;
                    project::write(&folder(name), &files);
                    state.volumes.insert(name.clone(), command.mark.clone().or(mark));
                }
            }
            Action::Merge => {
                let merge = Merge::decode_length_delimited(input)
                    .map_err(|error| Status::internal(error.to_string()))?;
                return Ok(merge
                    .apply(&folder(name), &folder(name).with_file_name("store"))?
                    .encode_to_vec());
            }
            _ => {}
        }
        Ok(Vec::new())
    }

    fn start(&self, task: &Task) {
        let mut state = self.state.lock();
        let mut folders = BTreeMap::new();
        for mount in mounts(task.spec.as_deref()).iter().filter(|mount| !mount.source.is_empty()) {
            fs::create_dir_all(folder(&mount.source))
                .expect("the folder of the history is writable");
            state.volumes.entry(mount.source.clone()).or_default();
            folders.insert(mount.target.as_str(), folder(&mount.source));
        }

        let container = task.container().cloned().unwrap_or_default();
        let service = service_name(task).trim_start_matches("shop_").replace("-run-once", "");
        let text = match service.as_str() {
            "web" => {
                project::write(&folders["/app"], &[(CACHE.to_owned(), "cache".to_owned())].into());
                project::write(
                    &folders["/data"],
                    &[(ORDERS.to_owned(), "orders".to_owned())].into(),
                );
                project::read(&folders["/app"]).remove("main.py").unwrap_or_default()
            }
            "worker" => container.image.rsplit(':').next().unwrap_or_default().to_owned(),
            _ => container.args.concat(),
        };

        let mut targets = container.configs.iter().filter_map(|config| config.target.as_ref());
        let start = Start {
            version: Version::parse(&text).unwrap_or(Version { number: 0, crashes: true }),
            lacks_licence: service == "worker"
                && !targets.any(
                    |target| matches!(target, Target::File(file) if file.name.ends_with(LICENCE)),
                ),
            image_number: container
                .image
                .rsplit_once("@sha256:")
                .and_then(|(_, digest)| digest.parse().ok())
                .unwrap_or(0),
            env: container.env,
            service,
        };

        timeline::record(
            "task",
            format_args!("{} starts {text}, image {}", start.service, start.image_number),
        );
        state.tasks.insert(task.id.clone(), start.clone());
        state.unchecked.push(start);
    }
}

#[tonic::async_trait]
impl Nodes for Machine {
    async fn call(&self, _: &str, command: VolumeCommand, input: Data) -> Result<Data, Status> {
        // A leader can end before a command has arrived, or before its answer has.
        sleep(Duration::from_millis(100)).await;
        let answer = self.execute(&command, &input.try_collect::<Vec<_>>().await?.concat())?;
        sleep(Duration::from_millis(100)).await;
        Ok(stream::iter([Ok(answer.into())]).boxed())
    }
}

pub struct Engine {
    pub machine: Arc<Machine>,
    pub volumes: Volumes,
}

impl Workers for Engine {
    fn step(&mut self, task: &Task, _: SystemTime) -> Option<(TaskState, String)> {
        let crashes = is_running(task)
            && self.machine.start_of(task).is_some_and(|start| start.version.crashes);
        let next = next_state(task, if crashes { CRASHES } else { image(task) })?;
        if next == TaskState::Running {
            self.machine.start(task);
        }
        Some((next, if next == TaskState::Failed { "exit status 1" } else { "" }.to_owned()))
    }

    fn report(&self) {
        let state = self.machine.state.lock();
        let reported = state.volumes.iter().map(|(name, mark)| ReportedVolume {
            name: name.clone(),
            size_bytes: Some(1),
            can_have_mark: true,
            mark: mark.clone(),
        });
        let volumes = Some(VolumeReport { volumes: reported.collect(), ..Default::default() });
        self.volumes.reports.put(NODE.into(), NodeReport { volumes, ..Default::default() });
    }

    fn interval(&self) -> Duration {
        TICK
    }

    /// The history advances the clock.
    fn advance(&self, _: &Clock) {}
}
