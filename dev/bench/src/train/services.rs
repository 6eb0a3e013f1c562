//! The services of the training: created, read, updated and removed through Docker's API.

use std::time::Duration;

use anyhow::Context as _;
use hyper::Method;
use serde_json::{Value, json};
use skep_proto::swarmkit::{
    ListServicesRequest, ListTasksRequest, Task, TaskState, task_spec::Runtime,
};
use skep_testkit::{skepd_process::Skepd, wait};

use crate::http::Client;

const SERVICES: usize = 24;
const NETWORK: &str = "backend";
/// How often a manager is asked for everything.
const READS: usize = 6;
/// An instrumented program on a busy machine is slow.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(300);

/// The services of one release.
pub struct Services {
    ids: Vec<String>,
    workers: usize,
    release: usize,
}

impl Services {
    /// Creates the first release.
    pub async fn create(manager: &Skepd, workers: usize) -> anyhow::Result<Services> {
        let mut client = Client::open(&manager.docker_socket()).await?;
        let network = json!({ "Name": NETWORK, "Driver": "overlay", "IPAM": { "Config": [{ "Subnet": "10.64.0.0/12" }] } });
        client.call(Method::POST, "/networks/create", network.to_string()).await?;
        let mut services = Services { ids: Vec::new(), workers, release: 1 };
        for number in 0..SERVICES {
            let spec = services.spec(number).to_string();
            let created = json(&client.call(Method::POST, "/services/create", spec).await?)?;
            services.ids.push(created["ID"].as_str().context("a service has no ID")?.to_owned());
        }
        Ok(services)
    }

    /// Gives each service a new image, and more replicas.
    pub async fn release(mut self, manager: &Skepd) -> anyhow::Result<Services> {
        self.release += 1;
        let mut client = Client::open(&manager.docker_socket()).await?;
        for (number, id) in self.ids.iter().enumerate() {
            let path = format!("/services/{id}");
            let stored = json(&client.call(Method::GET, &path, String::new()).await?)?;
            let path = format!("{path}/update?version={}", stored["Version"]["Index"]);
            client.call(Method::POST, &path, self.spec(number).to_string()).await?;
        }
        Ok(self)
    }

    /// Waits until all tasks of this release run.
    pub async fn wait(&self, manager: &Skepd) -> anyhow::Result<()> {
        let wanted = (0..SERVICES).map(|number| self.replicas(number)).sum::<usize>();
        let image = self.image();
        let all_run = async || {
            let listed = manager.control_client().list_tasks(ListTasksRequest::default()).await;
            let tasks = listed.map_err(|status| status.to_string())?.into_inner().tasks;
            let running = tasks.iter().filter(|task| {
                task.status.as_ref().is_some_and(|status| status.state() == TaskState::Running)
                    && image_of(task) == Some(&image)
            });
            let running = running.count();
            if running == wanted { Ok(()) } else { Err(format!("{running} of {wanted}")) }
        };
        Ok(wait::until("all tasks to run", CONVERGE_TIMEOUT, all_run).await?)
    }

    /// Asks what proxies, monitoring and command lines ask.
    pub async fn read(&self, manager: &Skepd) -> anyhow::Result<()> {
        let mut client = Client::open(&manager.docker_socket()).await?;
        for _ in 0..READS {
            for path in ["/services?status=true", "/networks", "/nodes", "/tasks", "/swarm"] {
                client.get(path).await?;
            }
            for id in &self.ids {
                client.get(&format!("/services/{id}")).await?;
                // {"service":{ID:true}}
                let filters = format!("%7B%22service%22%3A%7B%22{id}%22%3Atrue%7D%7D");
                client.get(&format!("/tasks?filters={filters}")).await?;
            }
            manager.control_client().list_services(ListServicesRequest::default()).await?;
            manager.nodes().await?;
        }
        Ok(())
    }

    /// Removes the services, and waits until their tasks are gone.
    pub async fn remove(self, manager: &Skepd) -> anyhow::Result<()> {
        let mut client = Client::open(&manager.docker_socket()).await?;
        for id in &self.ids {
            client.call(Method::DELETE, &format!("/services/{id}"), String::new()).await?;
        }
        let none_left = async || {
            let listed = manager.control_client().list_tasks(ListTasksRequest::default()).await;
            let left = listed.map_err(|status| status.to_string())?.into_inner().tasks.len();
            if left == 0 { Ok(()) } else { Err(format!("{left} are left")) }
        };
        Ok(wait::until("all tasks to be removed", CONVERGE_TIMEOUT, none_left).await?)
    }

    /// Most services are small, and a few have many tasks on each worker.
    fn replicas(&self, number: usize) -> usize {
        self.release * if number.is_multiple_of(5) { 12 * self.workers } else { number }
    }

    fn image(&self) -> String {
        format!("registry.example.com/shop/app:{}", self.release)
    }

    /// The services differ in their networks, ports, resources, placement and order of updates.
    fn spec(&self, number: usize) -> Value {
        let every = |step: usize| number.is_multiple_of(step);
        let name = format!("shop_app-{number}");
        let stack = json!({ "com.docker.stack.namespace": "shop" });
        let mut spec = json!({
            "Name": name,
            "Labels": stack,
            "Mode": { "Replicated": { "Replicas": self.replicas(number) } },
            "UpdateConfig": {
                "Parallelism": self.replicas(number).div_ceil(8),
                "Monitor": 1_000_000,
                "Order": if every(2) { "start-first" } else { "stop-first" },
            },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": self.image(),
                    "Labels": stack,
                    "Env": ["LOG_LEVEL=info", format!("SERVICE={name}")],
                    "Mounts": [{ "Type": "tmpfs", "Target": "/tmp" }],
                },
                // The managers have no engines.
                "Placement": { "Constraints": ["node.role==worker"] },
            },
        });
        let task = &mut spec["TaskTemplate"];
        if every(2) {
            task["Networks"] = json!([{ "Target": NETWORK }]);
        }
        if every(3) {
            task["Resources"] = json!({ "Reservations": { "MemoryBytes": 64 << 20 } });
            task["ContainerSpec"]["Labels"]["skep.sim"] =
                "prepare=80ms start=40ms jitter=0.5".into();
        }
        if number % 10 == 1 {
            spec["EndpointSpec"] = json!({ "Ports": [{ "TargetPort": 80 }] });
        }
        spec
    }
}

fn json(answer: &[u8]) -> anyhow::Result<Value> {
    serde_json::from_slice(answer).context("the answer is not JSON")
}

fn image_of(task: &Task) -> Option<&String> {
    match &task.spec.as_ref()?.runtime {
        Some(Runtime::Container(container)) => Some(&container.image),
        _ => None,
    }
}
