//! Finds what `docker compose` has left on the nodes, before a project is deployed as a stack.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_objects::{
    labels::{self, STACK},
    names::hostname,
    node::machines,
    task::is_on_worker,
};
use skep_placement::copies;
use skep_proto::{
    skep::{
        ImageVolumes, Leftovers, ListStackObstaclesRequest, ListStackObstaclesResponse,
        VolumeCommand, volume_command::Action,
    },
    swarmkit::{Node, Service},
};
use skep_records::backups::repository;

use super::QUESTIONS_MAX;
use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    inventory,
    nodes::check_reachable,
    operation::tasks_on,
};

/// The maximum number of nodes to ask. Those that have one of the volumes come first.
const NODES_MAX: usize = 100;
const NAMES_MAX: usize = 1_000;
const OBSTACLES_MAX: usize = 10;

impl Volumes {
    /// Returns a sentence for each obstacle to a stack's deployment. A node that does not answer
    /// contributes none.
    pub async fn obstacles(
        &self,
        request: &ListStackObstaclesRequest,
    ) -> Result<ListStackObstaclesResponse> {
        let ListStackObstaclesRequest { stack, volume_names, network_names, image_names, .. } =
            request;
        let external_names = &request.saved_external_names;
        match volume_names.len() + network_names.len() + image_names.len() + external_names.len() {
            0 => return Ok(ListStackObstaclesResponse::default()),
            1..=NAMES_MAX => {}
            _ => return refuse(format!("a stack may have {NAMES_MAX} volumes and networks")),
        }
        let asked = self.nodes_to_ask(volume_names).into_iter();
        let asked = Vec::from_iter(asked.map(|node| self.leftovers(node, request)));
        let answers: Vec<_> = stream::iter(asked).buffered(QUESTIONS_MAX).collect().await;

        let (mut obstacles, mut copies) = (Vec::new(), Vec::new());
        let answers = Vec::from_iter(answers.into_iter().flatten());
        let image_digests = images_of_compose(request, &answers);
        let image_volumes = volumes_of_images(request, &answers);
        let with_ipv6 = answers.iter().filter(|(_, found)| found.has_ipv6);
        let ipv6_hostnames = with_ipv6.map(|(node, _)| hostname(node).to_owned()).collect();
        let view = self.store.view();
        let mut specs = view.all::<Service>().filter_map(|service| service.spec.as_ref());
        let is_new = !specs.any(|spec| labels::text(spec, STACK) == Some(stack));
        drop(specs);
        for (node, found) in answers {
            let host = hostname(&node);
            let known = obstacles.len();
            for name in volume_names.iter().filter(|name| found.volume_names.contains(name)) {
                copies.push([name.clone(), node.id.clone()]);
                // Beside running tasks, such a container is the operator's, such as a backup.
                let has_tasks =
                    tasks_on(&view, std::slice::from_ref(name), &node.id).any(is_on_worker);
                if let Some(container) = found.containers.get(name).filter(|_| !has_tasks) {
                    obstacles.push(format!(
                        "container {container:.100} on {host} uses volume {name}, and is not a task"
                    ));
                }
            }
            let networks = network_names.iter().filter(|name| found.network_names.contains(name));
            obstacles
                .extend(networks.map(|name| format!("{host} has a network {name} of its own")));
            // A project with only paths and external networks leaves no other trace.
            let container = &found.project_container;
            if is_new && obstacles.len() == known && !container.is_empty() {
                obstacles.push(format!("container {container:.100} on {host} runs this project"));
            }
        }
        drop(view);
        // The plan must know these volumes, and the inventory may be seconds behind.
        self.store.batch(&copies, inventory::add).await;
        obstacles.truncate(OBSTACLES_MAX);
        Ok(ListStackObstaclesResponse {
            obstacles,
            image_digests,
            ipv6_hostnames,
            image_volumes,
            unsupported_names: self.unsupported(external_names).await,
        })
    }

    /// Returns those of the volumes whose files a node cannot save, because they have a driver or
    /// options there. Without a repository, nobody expects backups.
    async fn unsupported(&self, names: &[String]) -> Vec<String> {
        if names.is_empty() || !matches!(repository(&self.store.view()), Ok(Some(_))) {
            return Vec::new();
        }
        let nodes = self.nodes_to_ask(names);
        let pairs = names.iter().flat_map(|name| nodes.iter().map(move |node| (name, node)));
        let asked = Vec::from_iter(pairs.map(|(name, node)| async move {
            let found = self.identify(&node.id, name).await;
            matches!(found, Err(VolumeError::Refused(_))).then(|| name.clone())
        }));
        let answers: Vec<_> = stream::iter(asked).buffered(QUESTIONS_MAX).collect().await;
        Vec::from_iter(BTreeSet::from_iter(answers.into_iter().flatten()))
    }

    fn nodes_to_ask(&self, volume_names: &[String]) -> Vec<Arc<Node>> {
        let (view, samples) = (self.store.view(), self.reports.samples());
        let with_volume = volume_names.iter().flat_map(|name| copies::keepers(&view, name));
        let mut seen = BTreeSet::new();
        with_volume
            .chain(machines(&view))
            .filter(|node| check_reachable(&samples, node).is_ok() && seen.insert(node.id.clone()))
            .filter_map(|node| view.get_text::<Node>(&node.id).cloned())
            .take(NODES_MAX)
            .collect()
    }

    async fn leftovers(
        &self,
        node: Arc<Node>,
        request: &ListStackObstaclesRequest,
    ) -> Option<(Arc<Node>, Leftovers)> {
        let command = VolumeCommand {
            volume_names: request.volume_names.clone(),
            network_names: request.network_names.clone(),
            project: request.stack.clone(),
            image_names: request.image_names.clone(),
            ..VolumeCommand::new(Action::FindLeftovers, "", 0)
        };
        let answer = self.ask_at_once(&node.id, command).await.ok()?;
        Some((node, Leftovers::decode(&*answer).ok()?))
    }
}

/// Returns the image digests from the nodes on which the Compose project has run. Nodes that show
/// traces of the project take precedence.
fn images_of_compose(
    request: &ListStackObstaclesRequest,
    answers: &[(Arc<Node>, Leftovers)],
) -> BTreeMap<String, String> {
    let all = || answers.iter().map(|(_, found)| found);
    let is_shown = all().any(|found| found.has_project);
    let hosts = all().filter(|found| found.has_project || request.has_run && !is_shown);
    let images = hosts.flat_map(|found| found.image_digests.clone());
    images.filter(|(name, _)| request.image_names.contains(name)).collect()
}

/// Nodes can have different images under one name, so the paths of all count.
fn volumes_of_images(
    request: &ListStackObstaclesRequest,
    answers: &[(Arc<Node>, Leftovers)],
) -> BTreeMap<String, ImageVolumes> {
    let mut all = BTreeMap::<&String, BTreeSet<&String>>::new();
    for (name, volumes) in answers.iter().flat_map(|(_, found)| &found.image_volumes) {
        all.entry(name).or_default().extend(&volumes.paths);
    }
    all.retain(|name, _| request.image_names.contains(name));
    let entry = |(name, paths): (&String, BTreeSet<&String>)| {
        (name.clone(), ImageVolumes { paths: paths.into_iter().cloned().collect() })
    };
    all.into_iter().map(entry).collect()
}
