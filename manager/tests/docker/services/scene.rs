//! Three managers with engines as workers, and operations on services. Each operation waits for its
//! effect.
//!
//! The managers' view and the engines' state are checked separately: [`Scene::tasks`] and
//! [`Scene::containers`].

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use skep_proto::{
    skep::{
        ExplainRequest, ExplainResponse, GossipPort, PlacementExplanation,
        explain_request::Subject, scheduling_client::SchedulingClient,
    },
    swarmkit::{
        CreateServiceRequest, GetServiceRequest, ListTasksRequest, Node, NodeSpec,
        RemoveServiceRequest, Service, Task, TaskState, UpdateClusterRequest, UpdateNodeRequest,
        UpdateServiceRequest, list_tasks_request, node_spec::Availability, node_status::State,
    },
};
use skep_testkit::{docker_hosts::DockerHost, skepd_process::Skepd};
use tokio::task::block_in_place;

use super::spec::{IMAGE, Spec};
use crate::docker::support::{
    self, ENGINE_LIMIT, MANAGERS, PLAIN, Swarm, cluster_object, docker, node_of,
};

/// The label with the service ID on a container.
pub const SERVICE_LABEL: &str = "com.docker.swarm.service.id";

pub struct Scene {
    pub swarm: Swarm,
    /// The index of the manager that gets requests: a follower at first.
    asked: usize,
    /// Removed services that may not be cleaned up yet.
    leaving: Mutex<Vec<String>>,
}

impl Scene {
    /// Starts this many engines as workers, with the test image. `None` if engines cannot run here.
    pub async fn new(engines: usize) -> Option<Scene> {
        Scene::with(&vec![PLAIN; engines]).await
    }

    /// Like [`new`](Self::new), with arguments for each `dockerd`.
    pub async fn with(engines: &[&[&str]]) -> Option<Scene> {
        let scene = Scene::with_none_joined(engines).await?;
        for engine in scene.engines() {
            scene.join(engine).await;
        }
        Some(scene)
    }

    /// Like [`with`](Self::with), without joining the engines.
    pub async fn with_none_joined(engines: &[&[&str]]) -> Option<Scene> {
        let swarm = support::swarm_with(engines).await?;
        let (_, asked) = swarm.leader_and_follower().await;
        Some(Scene { swarm, asked, leaving: Mutex::default() })
    }

    /// Starts machines with an engine and a manager each. The managers have the gossip port before
    /// the engines join.
    pub async fn beside_managers(machines: u8) -> Option<Scene> {
        let swarm = support::swarm_beside(machines).await?;
        let scene = Scene { swarm, asked: 0, leaving: Mutex::default() };
        for manager in &scene.swarm.cluster.managers {
            scene.wait_gossip_port(manager, GossipPort::Manager).await;
        }
        for engine in scene.engines() {
            scene.join(engine).await;
        }
        Some(scene)
    }

    /// Imports the test image into an engine, and joins it as a worker.
    pub async fn join(&self, engine: &DockerHost) -> Node {
        block_in_place(|| engine.import_busybox(IMAGE)).unwrap();
        self.swarm.join(engine, self.manager()).await
    }

    /// Kills the leader, and returns its index.
    pub async fn kill_leader(&mut self) -> usize {
        let leader = self.swarm.cluster.leader().await.unwrap();
        self.swarm.cluster.managers[leader].kill();
        leader
    }

    /// Restarts a manager, and waits until all nodes are ready.
    pub async fn restart_manager(&mut self, manager: usize) {
        self.swarm.cluster.managers[manager].restart().await.unwrap();
        let nodes = MANAGERS + self.engines().len();
        self.manager().wait_until_ready(nodes, MANAGERS).await.unwrap();
    }

    /// A running manager.
    pub fn manager(&self) -> &Skepd {
        let managers = &self.swarm.cluster.managers;
        let from_asked = managers.iter().cycle().skip(self.asked).take(managers.len());
        from_asked.into_iter().find(|manager| manager.pid().is_some()).expect("a manager runs")
    }

    pub fn engines(&self) -> &[DockerHost] {
        self.swarm.engines.hosts()
    }

    pub fn engine(&self, place: usize) -> &DockerHost {
        self.swarm.engine(place)
    }

    /// Repeats `probe` until it succeeds. Its error describes the current state.
    pub async fn wait<T>(&self, what: &str, probe: impl AsyncFn(&Scene) -> Result<T, String>) -> T {
        let probe = async |_: &Skepd| probe(self).await;
        self.manager().wait_for(what, ENGINE_LIMIT, probe).await.unwrap()
    }

    /// Creates a service, and returns its ID.
    pub async fn create(&self, spec: &Spec) -> String {
        let request = CreateServiceRequest { spec: Some(spec.0.clone()) };
        let created = self.manager().control_client().create_service(request).await.unwrap();
        created.into_inner().service.unwrap().id
    }

    /// Updates a service.
    pub async fn update(&self, service: &str, spec: &Spec) {
        self.wait("the service to be updated", async |scene| {
            let now = scene.service(service).await?;
            let request = UpdateServiceRequest {
                service_id: now.id,
                service_version: now.meta.and_then(|meta| meta.version),
                spec: Some(spec.0.clone()),
                ..Default::default()
            };
            let mut control = scene.manager().control_client();
            control.update_service(request).await.map(drop).map_err(|s| s.to_string())
        })
        .await;
    }

    /// Removes a service, and waits until its tasks and containers are gone.
    pub async fn remove(&self, service: &str) {
        self.remove_all(&[service]).await;
    }

    /// Removes services, and waits until their tasks and containers are gone.
    pub async fn remove_all(&self, services: &[&str]) {
        for service in services {
            self.ask_to_remove(service).await;
        }
        self.wait_none_left(services).await;
    }

    /// Removes a service without waiting.
    pub async fn remove_without_waiting(&self, service: &str) {
        self.ask_to_remove(service).await;
        self.leaving.lock().unwrap().push(service.to_owned());
    }

    /// Waits until the tasks and containers of all services are gone that were removed without
    /// waiting.
    pub async fn wait_gone(&self) {
        let services = std::mem::take(&mut *self.leaving.lock().unwrap());
        self.wait_none_left(&services.iter().map(String::as_str).collect::<Vec<_>>()).await;
    }

    async fn ask_to_remove(&self, service: &str) {
        let request = RemoveServiceRequest { service_id: service.to_owned() };
        self.manager().control_client().remove_service(request).await.unwrap();
    }

    async fn wait_none_left(&self, services: &[&str]) {
        self.wait("services to be gone", async |scene| {
            for service in services {
                let tasks = scene.tasks(service).await?.len();
                let containers: usize = scene.containers_on_each(service)?.iter().sum();
                if tasks + containers > 0 {
                    return Err(format!("{tasks} tasks and {containers} containers are left"));
                }
            }
            Ok(())
        })
        .await;
    }

    pub async fn service(&self, service: &str) -> Result<Service, String> {
        let request = GetServiceRequest { service_id: service.to_owned(), ..Default::default() };
        let got = self.manager().control_client().get_service(request).await;
        let got = got.map_err(|status| status.to_string())?.into_inner();
        got.service.ok_or_else(|| "the reply has no service".to_owned())
    }

    /// All stored tasks of a service, including ended ones.
    pub async fn tasks(&self, service: &str) -> Result<Vec<Task>, String> {
        let service_ids = vec![service.to_owned()];
        let filters = Some(list_tasks_request::Filters { service_ids, ..Default::default() });
        let listed = self.manager().control_client().list_tasks(ListTasksRequest { filters }).await;
        listed.map(|listed| listed.into_inner().tasks).map_err(|status| status.to_string())
    }

    /// The running containers of a service on an engine.
    pub fn containers(&self, engine: &DockerHost, service: &str) -> Result<Vec<String>, String> {
        let label = format!("{SERVICE_LABEL}={service}");
        let listed = block_in_place(|| engine.containers(&label, false));
        let listed = listed.map_err(|error| error.to_string())?;
        Ok(listed.iter().map(|container| container.id().to_owned()).collect())
    }

    /// The number of running containers of a service on each engine; 0 for one that does not
    /// answer.
    pub fn containers_on_each(&self, service: &str) -> Result<Vec<usize>, String> {
        let count = |engine: &DockerHost| {
            if engine.answers() {
                self.containers(engine, service).map(|containers| containers.len())
            } else {
                Ok(0)
            }
        };
        self.engines().iter().map(count).collect()
    }

    /// Waits until exactly `count` tasks are wanted and running, each with one container. Returns
    /// the number on each engine.
    pub async fn wait_running(&self, service: &str, count: usize) -> Vec<usize> {
        self.wait(&format!("{count} tasks to run"), async |scene| {
            let tasks = scene.tasks(service).await?;
            let on_each = scene.containers_on_each(service)?;
            let wanted = tasks.iter().filter(|t| t.desired_state() <= TaskState::Running).count();
            let mut on_node: BTreeMap<&str, usize> = BTreeMap::new();
            running(&tasks).for_each(|task| *on_node.entry(&task.node_id).or_default() += 1);
            let sorted = |counts: &mut dyn Iterator<Item = usize>| {
                let mut counts: Vec<_> = counts.filter(|count| *count > 0).collect();
                counts.sort_unstable();
                counts
            };
            let said = sorted(&mut on_node.into_values());
            let found = sorted(&mut on_each.iter().copied());
            if wanted == count && said.iter().sum::<usize>() == count && said == found {
                Ok(on_each)
            } else {
                Err(format!("{on_each:?} containers; {}", describe(&tasks)))
            }
        })
        .await
    }

    /// Kills a container of a service on an engine, and waits for its replacement there.
    pub async fn kill_one(&self, engine: &DockerHost, service: &str) {
        let before = self.containers(engine, service).unwrap();
        docker(engine, &["kill", &before[0]]).unwrap();
        self.wait("the container to be replaced", async |scene| {
            let now = scene.containers(engine, service)?;
            if now.len() == before.len() && !now.contains(&before[0]) {
                Ok(())
            } else {
                Err(format!("{now:?}; {}", describe(&scene.tasks(service).await?)))
            }
        })
        .await;
    }

    /// Waits until `count` tasks are complete and all others have ended. Returns the complete ones.
    pub async fn wait_complete(&self, job: &str, count: usize) -> Vec<Task> {
        self.wait(&format!("{count} tasks to be complete"), async |scene| {
            let all = scene.tasks(job).await?;
            let is_wanted = |task: &&Task| task.desired_state() <= TaskState::Complete;
            let ended = |task: &&Task| state(task) >= TaskState::Complete;
            let under_way = all.iter().filter(is_wanted).filter(|task| !ended(task)).count();
            let said = describe(&all);
            let is_complete = |task: &Task| state(task) == TaskState::Complete;
            let complete: Vec<Task> = all.into_iter().filter(is_complete).collect();
            assert!(complete.len() <= count, "more than {count} are complete:{said}");
            if complete.len() == count && under_way == 0 { Ok(complete) } else { Err(said) }
        })
        .await
    }

    /// Waits until a condition is true.
    pub async fn wait_until(&self, what: &str, wanted: impl Fn() -> bool) {
        self.wait(what, async |_| if wanted() { Ok(()) } else { Err("not yet".into()) }).await;
    }

    /// Waits until each engine has the expected number of running containers of a service.
    pub async fn wait_containers(&self, service: &str, expected: &[usize]) {
        self.wait("the containers", async |scene| match scene.containers_on_each(service)? {
            found if found == expected => Ok(()),
            found => Err(format!("{found:?}")),
        })
        .await;
    }

    /// Waits until `count` tasks are pending and their status contains all of these texts. Returns
    /// the result of [`Explain`](skep_proto::skep::scheduling_client::SchedulingClient::explain).
    pub async fn wait_waiting(
        &self,
        service: &str,
        count: usize,
        words: &[&str],
    ) -> PlacementExplanation {
        let says = |task: &Task| {
            let err = task.status.as_ref().map_or("", |status| &status.err);
            err.starts_with("no suitable node (") && words.iter().all(|word| err.contains(word))
        };
        self.wait(&format!("{count} tasks to wait, and say {words:?}"), async |scene| {
            let tasks = scene.tasks(service).await?;
            let is_wanted = |task: &&Task| task.desired_state() <= TaskState::Complete;
            let waits = |task: &&Task| state(task) == TaskState::Pending;
            let wait: Vec<&Task> = tasks.iter().filter(is_wanted).filter(waits).collect();
            if wait.len() == count && wait.iter().all(|task| says(task)) {
                Ok(())
            } else {
                Err(describe(&tasks))
            }
        })
        .await;

        let explained = self.explain(service).await;
        let waiting: Vec<_> = explained.tasks.iter().filter(|task| task.placement == 1).collect();
        assert_eq!((waiting.len(), explained.placements.len()), (count, 1), "{explained:?}");
        let placement = explained.placements.into_iter().next().expect("there is one");
        for task in waiting {
            assert_eq!(task.err, placement.summary, "the scheduler and the explanation differ");
            assert!(!task.hints.is_empty(), "nothing is said to help: {task:?}");
        }
        assert_eq!(placement.nodes_suitable, 0, "{placement:?}");
        placement
    }

    async fn explain(&self, service: &str) -> ExplainResponse {
        let subject = Some(Subject::ServiceId(service.to_owned()));
        let mut scheduling = SchedulingClient::new(self.manager().channel());
        scheduling.explain(ExplainRequest { subject }).await.unwrap().into_inner()
    }

    /// Waits until the gossip port of a manager's machine has this user.
    pub async fn wait_gossip_port(&self, manager: &Skepd, wanted: GossipPort) {
        self.wait(&format!("the gossip port to be of {wanted:?}"), async |_| {
            let status = manager.status().await.map_err(|status| status.to_string())?;
            if status.gossip_port() == wanted {
                Ok(())
            } else {
                Err(format!("{:?}", status.gossip_port()))
            }
        })
        .await;
    }

    /// Waits until a node is in this state.
    pub async fn wait_state(&self, engine: &DockerHost, wanted: State) {
        self.wait(&format!("the node to be {wanted:?}"), async |scene| {
            let node = node_of(scene.manager(), engine).await?;
            match support::state(&node) {
                state if state == wanted => Ok(()),
                _ => Err(format!("{:?}", node.status)),
            }
        })
        .await;
    }

    /// Sets the heartbeat interval. A node that misses three heartbeats is down.
    pub async fn set_heartbeat(&self, period: Duration) {
        self.wait("the cluster to be updated", async |scene| {
            let cluster = cluster_object(scene.manager()).await.map_err(|s| s.to_string())?;
            let mut spec = cluster.spec.unwrap_or_default();
            spec.dispatcher.get_or_insert_default().heartbeat_period = period.try_into().ok();
            let request = UpdateClusterRequest {
                cluster_id: cluster.id,
                cluster_version: cluster.meta.and_then(|meta| meta.version),
                spec: Some(spec),
                rotation: None,
            };
            let mut control = scene.manager().control_client();
            control.update_cluster(request).await.map(drop).map_err(|s| s.to_string())
        })
        .await;
    }

    /// Sets the availability of an engine.
    pub async fn set_availability(&self, engine: &DockerHost, availability: Availability) {
        self.update_node(engine, |spec| spec.set_availability(availability)).await;
    }

    /// Adds a label to an engine's node.
    pub async fn label(&self, engine: &DockerHost, label: &str, value: &str) {
        self.update_node(engine, |spec| {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.insert(label.to_owned(), value.to_owned());
        })
        .await;
    }

    /// Updates the spec of an engine's node.
    pub async fn update_node(&self, engine: &DockerHost, change: impl Fn(&mut NodeSpec)) {
        self.wait("the node to be updated", async |scene| {
            let node = node_of(scene.manager(), engine).await?;
            let mut spec = node.spec.unwrap_or_default();
            change(&mut spec);
            let request = UpdateNodeRequest {
                node_id: node.id,
                node_version: node.meta.and_then(|meta| meta.version),
                spec: Some(spec),
            };
            let mut control = scene.manager().control_client();
            control.update_node(request).await.map(drop).map_err(|s| s.to_string())
        })
        .await;
    }
}

/// The reported state of a task.
pub fn state(task: &Task) -> TaskState {
    task.status.as_ref().map_or(TaskState::New, |status| status.state())
}

/// The tasks that are wanted and running.
pub fn running(tasks: &[Task]) -> impl Iterator<Item = &Task> {
    tasks.iter().filter(|task| {
        state(task) == TaskState::Running && task.desired_state() == TaskState::Running
    })
}

/// Tasks as text for messages, one per line.
pub fn describe(tasks: &[Task]) -> String {
    let line = |task: &Task| {
        let err = task.status.as_ref().map_or("", |status| &status.err);
        let (desired, state) = (task.desired_state(), state(task));
        format!(
            "\n  slot {} node '{}': {state:?}, to be {desired:?} {err}",
            task.slot, task.node_id
        )
    };
    tasks.iter().map(line).collect()
}
