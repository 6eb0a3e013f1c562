//! Asks nodes what they have at some host paths.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_objects::{names::hostname, node::is_lost, volumes::host_paths::HostPath};
use skep_placement::paths::rules::{Answer, Host};
use skep_proto::{
    skep::{FoundPaths, VolumeCommand, volume_command::Action},
    swarmkit::Node,
};
use skep_scheduler::candidates::Candidate;
use tokio::time::timeout;

use crate::{
    Volumes,
    error::{Result, VolumeError},
    nodes::has_skepd,
};

/// The timeout after which a node counts as silent. It is short, because tasks are waiting.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of nodes that are asked concurrently.
const QUESTIONS_MAX: usize = 128;

/// The answers about one list of paths. Each node is asked once.
pub struct Survey {
    volumes: Volumes,
    paths: Vec<String>,
    answers: BTreeMap<String, Answer>,
}

impl Survey {
    pub fn new(volumes: &Volumes, paths: &[HostPath]) -> Survey {
        let paths = paths.iter().map(|needed| needed.path.clone()).collect();
        Survey { volumes: volumes.clone(), paths, answers: BTreeMap::new() }
    }

    /// Asks those of the nodes that have not been asked.
    pub async fn ask(&mut self, mut nodes: Vec<Arc<Node>>) {
        let mut seen = BTreeSet::new();
        nodes.retain(|node| !self.answers.contains_key(&node.id) && seen.insert(node.id.clone()));
        let questions =
            Vec::from_iter(nodes.into_iter().map(|node| ask(&self.volumes, node, &self.paths)));
        let answers: Vec<_> = stream::iter(questions).buffered(QUESTIONS_MAX).collect().await;
        self.answers.extend(answers);
    }

    /// Combines a candidate node with its answer.
    pub fn host(&self, Candidate { node, fits, tasks }: &Candidate) -> Host {
        Host {
            id: node.id.clone(),
            name: hostname(node).to_owned(),
            answer: self.answers.get(&node.id).cloned().unwrap_or(Answer::Silent),
            fits: *fits,
            is_proposed: false,
            tasks: *tasks,
        }
    }

    /// Asks all candidates.
    pub async fn hosts(&mut self, candidates: &[Candidate]) -> Vec<Host> {
        self.ask(candidates.iter().map(|candidate| candidate.node.clone()).collect()).await;
        candidates.iter().map(|candidate| self.host(candidate)).collect()
    }

    /// Creates paths on a node, and asks it again.
    pub async fn create(&mut self, node_id: &str, paths: Vec<String>) -> Result<()> {
        let command = VolumeCommand { paths, ..VolumeCommand::new(Action::CreatePaths, "", 0) };
        self.volumes.ask_at_once(node_id, command).await?;
        self.answers.remove(node_id);
        let node = self.volumes.store.view().get_text::<Node>(node_id).cloned();
        self.ask(Vec::from_iter(node)).await;
        Ok(())
    }
}

async fn ask(volumes: &Volumes, node: Arc<Node>, paths: &[String]) -> (String, Answer) {
    let is_linked = has_skepd(&volumes.store.view(), &node.id)
        || volumes.reports.samples().of_node(&node).is_some();
    let answer = if is_lost(&node) {
        Answer::Silent
    } else if !is_linked {
        Answer::Unknown
    } else {
        let command = VolumeCommand::new(Action::FindPaths, "", 0);
        let command = VolumeCommand { paths: paths.to_vec(), ..command };
        match timeout(ANSWER_TIMEOUT, volumes.ask_at_once(&node.id, command)).await {
            Ok(Ok(answer)) => FoundPaths::decode(&*answer)
                .ok()
                .map(|found| Vec::from_iter(found.states()))
                .filter(|states| states.len() == paths.len())
                .map_or(Answer::Unknown, Answer::Has),
            Err(_) | Ok(Err(VolumeError::Interrupted(_) | VolumeError::OutcomeUnknown(_))) => {
                Answer::Silent
            }
            // Its skepd is too old, or cannot see the host's files.
            Ok(Err(_)) => Answer::Unknown,
        }
    };
    (node.id.clone(), answer)
}
