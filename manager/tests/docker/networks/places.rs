//! Containers from which tests check connections.

use std::{collections::BTreeSet, thread};

use skep_testkit::docker_hosts::DockerHost;
use tokio::task::block_in_place;

use super::operations::{WEB_PORT, addresses_on};
use crate::docker::services::scene::{Scene, running};

/// The label with the task ID on a container.
const TASK_LABEL: &str = "com.docker.swarm.task.id";
/// The DNS server of every container, which is the engine.
const NAME_SERVER: &str = "127.0.0.11";
/// Timeout for an answer: the network between the hosts has no delay.
const ANSWER_SECONDS: u32 = 2;

/// A container on a network.
pub struct Place<'a> {
    pub engine: &'a DockerHost,
    pub container: String,
    /// The answer of its web server: the task ID for containers of services.
    pub says: String,
    pub address: String,
}

impl Scene {
    /// The running containers of a service, each with its address on the network.
    pub async fn places(&self, service: &str, network: &str) -> Vec<Place<'_>> {
        let found = self.wait("a container for every task", async |scene| {
            let tasks = scene.tasks(service).await?;
            running(&tasks)
                .map(|task| match &addresses_on(task, network)[..] {
                    [address] => {
                        let (engine, container) = scene.container_of(&task.id)?;
                        Ok((engine, container, task.id.clone(), address.clone()))
                    }
                    others => Err(format!("task {} has the addresses {others:?} there", task.id)),
                })
                .collect::<Result<Vec<_>, String>>()
        });
        let place = |(engine, container, says, address)| {
            let engine = self.engine(engine);
            Place { engine, container, says, address }
        };
        found.await.into_iter().map(place).collect()
    }

    /// The engine with the container of a task, by its index, and the container.
    fn container_of(&self, task: &str) -> Result<(usize, String), String> {
        let label = format!("{TASK_LABEL}={task}");
        for (place, engine) in self.engines().iter().enumerate() {
            let listed = block_in_place(|| engine.containers(&label, false));
            if let Some(container) = listed.map_err(|error| error.to_string())?.first() {
                return Ok((place, container.id().to_owned()));
            }
        }
        Err(format!("no engine has a container of task {task}"))
    }

    /// Waits until each container in `from` can reach each one in `to`.
    pub async fn wait_reach(&self, from: &[Place<'_>], to: &[Place<'_>]) {
        self.wait("containers to reach each other", async |_| {
            all_at_once(from, |place| {
                for other in to {
                    let answer = place.get(&other.address)?;
                    if answer != other.says {
                        return Err(format!("{} is answered by {answer}", other.address));
                    }
                }
                Ok(())
            })
        })
        .await;
    }

    /// Waits until a name resolves to exactly these addresses in all containers.
    pub async fn wait_name(&self, from: &[Place<'_>], name: &str, addresses: &BTreeSet<String>) {
        self.wait(&format!("'{name}' to stand for {addresses:?}"), async |_| {
            all_at_once(from, |place| match place.look_up(name)? {
                found if found == *addresses => Ok(()),
                found => Err(format!("on {}: {found:?}", place.engine.name())),
            })
        })
        .await;
    }
}

/// Probes all of them at once, because each may wait for seconds for an answer that does not come.
/// Returns the first error.
pub fn all_at_once<T: Sync>(
    items: &[T],
    probe: impl Fn(&T) -> Result<(), String> + Sync,
) -> Result<(), String> {
    let probe = &probe;
    let run = || {
        thread::scope(|scope| {
            let probes = items.iter().map(|item| scope.spawn(move || probe(item)));
            let probes: Vec<_> = probes.collect();
            probes.into_iter().try_for_each(|probe| probe.join().expect("a probe panicked"))
        })
    };
    block_in_place(run)
}

impl Place<'_> {
    /// The answer of the web server at this address.
    pub fn get(&self, address: &str) -> Result<String, String> {
        // The static wget crashes with any argument.
        let request = r"printf 'GET / HTTP/1.0\r\n\r\n'";
        let script = format!("{request} | nc -w {ANSWER_SECONDS} {address} {WEB_PORT}");
        let answer = self.run(&["sh", "-c", &script])?;
        let body = answer.split_once("\r\n\r\n").map(|(_, body)| body.trim_end().to_owned());
        body.ok_or_else(|| format!("{address} answered {answer:?}"))
    }

    /// The addresses of a name, resolved in the container; empty if it is unknown.
    pub fn look_up(&self, name: &str) -> Result<BTreeSet<String>, String> {
        // The engine answers known names at once. For others it would ask an external server, which
        // does not exist.
        let script = format!("nslookup -timeout=1 -retry=1 {name} {NAME_SERVER} || true");
        let answer = self.run(&["sh", "-c", &script])?;
        let named = answer.split_once("Name:").map_or("", |(_, named)| named);
        let lines = named.lines().filter(|line| line.starts_with("Address"));
        Ok(lines.filter_map(|line| line.split_whitespace().last()).map(str::to_owned).collect())
    }

    fn run(&self, words: &[&str]) -> Result<String, String> {
        let all = [&["exec", self.container.as_str()], words].concat();
        self.engine.docker(&all).map_err(|error| error.to_string())
    }
}

/// The addresses of these containers.
pub fn addresses(places: &[Place<'_>]) -> BTreeSet<String> {
    places.iter().map(|place| place.address.clone()).collect()
}
