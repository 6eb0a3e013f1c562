//! Records the changes that a move has made, so that a second command can continue or undo it after
//! an interruption. A journal is a label of an empty volume, which exists only during the move.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use skep_ctl_base::{errors::Failure, stored::all_done};

use super::{
    container::{Container, text},
    machine::Machine,
};

const LABEL: &str = "org.skep.journal";
/// The restart policies with which an engine may start a stopped container after a reboot.
const RETURNING_POLICIES: [&str; 2] = ["always", "on-failure"];

/// The state of a project before its adoption.
#[derive(Deserialize, Serialize)]
pub struct Journal {
    /// The record of the project has the same ID once the deployment is submitted.
    pub id: u64,
    /// The state of each container before the adoption, by container ID.
    containers: BTreeMap<String, Earlier>,
    networks: Vec<Value>,
}

#[derive(Deserialize, Serialize)]
struct Earlier {
    was_running: bool,
    restart_policy: Value,
}

impl Journal {
    /// Reads the journal of an interrupted adoption of these same containers.
    pub async fn read(
        machine: &Machine,
        stack: &str,
        containers: &[Container],
    ) -> Result<Option<Journal>, Failure> {
        let journal = read::<Journal>(machine, stack).await?;
        Ok(journal.filter(|it| containers.iter().all(|one| it.containers.contains_key(one.id()))))
    }

    /// Describes the project as it is, or as it was before an `interrupted` adoption.
    pub fn new(
        containers: &[Container],
        networks: Vec<Value>,
        interrupted: Option<Journal>,
    ) -> Journal {
        let mut journal = Journal { id: rand::random(), containers: BTreeMap::new(), networks };
        if let Some(interrupted) = interrupted {
            journal.containers = interrupted.containers;
            for network in interrupted.networks {
                if journal.networks.iter().all(|present| present["Name"] != network["Name"]) {
                    journal.networks.push(network);
                }
            }
        }
        for container in containers {
            let restart_policy = container.restart_policy().clone();
            let earlier = journal.containers.entry(container.id().to_owned());
            let earlier = earlier.or_insert(Earlier { was_running: false, restart_policy });
            earlier.was_running |= container.is_running();
        }
        journal
    }

    pub fn was_running(&self, container: &Container) -> bool {
        self.containers.get(container.id()).is_some_and(|earlier| earlier.was_running)
    }

    /// Stores the journal, stops the containers, and removes their networks, whose names the stack
    /// needs.
    pub async fn stop(
        &self,
        machine: &Machine,
        stack: &str,
        containers: &[Container],
    ) -> Result<(), Failure> {
        write(machine, stack, self).await?;
        for container in containers.iter().rev() {
            // If this command is killed, a reboot must not start a second writer on the data.
            if RETURNING_POLICIES.contains(&text(&container.restart_policy()["Name"])) {
                set_restart_policy(machine, container, &json!({ "Name": "unless-stopped" }))
                    .await?;
            }
            machine
                .engine
                .post(&format!("containers/{}/stop", container.id()), &Value::Null)
                .await?;
        }
        machine.remove_networks(stack).await
    }

    /// Undoes [`Journal::stop`].
    pub async fn start(
        &self,
        machine: &Machine,
        stack: &str,
        containers: &[Container],
    ) -> Result<(), Failure> {
        machine.wait_for_free_names(stack).await;
        let present = machine.networks(stack).await?;
        for network in &self.networks {
            if present.iter().all(|other| other["Name"] != network["Name"]) {
                create_again(machine, network, containers).await?;
            }
        }

        let mut failures = Vec::new();
        for container in containers {
            failures.extend(self.start_container(machine, container).await.err());
        }
        all_done(failures)?;
        remove(machine, stack).await
    }

    async fn start_container(
        &self,
        machine: &Machine,
        container: &Container,
    ) -> Result<(), Failure> {
        let Some(earlier) = self.containers.get(container.id()) else { return Ok(()) };
        set_restart_policy(machine, container, &earlier.restart_policy).await?;
        if !earlier.was_running {
            return Ok(());
        }
        machine.engine.post(&format!("containers/{}/start", container.id()), &Value::Null).await
    }
}

/// The state of a stack before its way back.
#[derive(Deserialize, Serialize)]
pub struct ReturnJournal {
    pub service_ids: Vec<String>,
    /// The profiles that Compose gets.
    pub profiles: Vec<String>,
    /// The keys of the services whose containers are created, and not started.
    #[serde(default)]
    pub unstarted: Vec<String>,
    /// The shared networks that become bridges.
    #[serde(default)]
    pub networks: Vec<super::way_back::SharedNetwork>,
}

/// Reads the journal of a stack; `None` if there is none, or only one of the other direction.
pub async fn read<T: DeserializeOwned>(
    machine: &Machine,
    stack: &str,
) -> Result<Option<T>, Failure> {
    let volume = machine.volume(&volume_name(stack)).await?.unwrap_or_default();
    Ok(serde_json::from_str(text(&volume["Labels"][LABEL])).ok())
}

/// Replaces the journal of a stack.
pub async fn write(
    machine: &Machine,
    stack: &str,
    journal: &impl Serialize,
) -> Result<(), Failure> {
    remove(machine, stack).await?;
    let labels = json!({ LABEL: json!(journal).to_string() });
    machine
        .engine
        .post("volumes/create", &json!({ "Name": volume_name(stack), "Labels": labels }))
        .await
}

/// Removes the journal of a stack, if there is one.
pub async fn remove(machine: &Machine, stack: &str) -> Result<(), Failure> {
    machine.engine.delete(&format!("volumes/{}?force=1", volume_name(stack))).await
}

fn volume_name(stack: &str) -> String {
    format!("skep-journal-{stack}")
}

async fn create_again(
    machine: &Machine,
    network: &Value,
    containers: &[Container],
) -> Result<(), Failure> {
    let engine = machine.engine;
    let fields =
        ["Name", "Driver", "Internal", "Attachable", "EnableIPv6", "IPAM", "Options", "Labels"];
    let settings = Value::from_iter(fields.map(|field| (field, network[field].clone())));
    engine.post("networks/create", &settings).await?;

    // The containers still refer to the ID of the removed network.
    let name = text(&network["Name"]);
    for container in containers {
        let Some((_, endpoint)) = container.endpoints().find(|(joined, _)| *joined == name) else {
            continue;
        };
        let leave = json!({ "Container": container.id(), "Force": true });
        engine.post(&format!("networks/{name}/disconnect"), &leave).await?;
        let join = json!({ "Container": container.id(), "EndpointConfig": endpoint });
        engine.post(&format!("networks/{name}/connect"), &join).await?;
    }
    Ok(())
}

async fn set_restart_policy(
    machine: &Machine,
    container: &Container,
    policy: &Value,
) -> Result<(), Failure> {
    let path = format!("containers/{}/update", container.id());
    machine.engine.post(&path, &json!({ "RestartPolicy": policy })).await
}
