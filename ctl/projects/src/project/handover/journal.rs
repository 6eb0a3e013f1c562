//! Records the changes that a move has made, so that a second command can continue or undo it after
//! an interruption. A journal is a label of an empty volume, which exists only during the move.
//!
//! A label cannot change. So a new journal is a further volume with a higher number, and the older
//! one is removed afterwards. The highest number counts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use skep_ctl_base::{errors::Failure, stored::all_done};
use skep_docker_client::{Labels, Network, RestartPolicy, Volume};
use skep_proto::skep::project_record::adoption::Subnet;

use super::{container::ComposeContainer, machine::Machine, refusal, subnets};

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
    networks: Vec<Network>,
}

#[derive(Deserialize, Serialize)]
struct Earlier {
    was_running: bool,
    restart_policy: RestartPolicy,
}

impl Journal {
    /// Reads the journal of an interrupted adoption of these same containers.
    pub async fn read(
        machine: &Machine,
        stack: &str,
        containers: &[ComposeContainer],
    ) -> Result<Option<Journal>, Failure> {
        let journal = read::<Journal>(machine, stack).await?;
        Ok(journal.filter(|it| containers.iter().all(|one| it.has(one))))
    }

    /// Describes the project as it is, or as it was before an `interrupted` adoption.
    pub fn new(
        containers: &[ComposeContainer],
        networks: Vec<Network>,
        interrupted: Option<Journal>,
    ) -> Journal {
        let mut journal = Journal { id: rand::random(), containers: BTreeMap::new(), networks };
        if let Some(interrupted) = interrupted {
            journal.containers = interrupted.containers;
            journal.containers.retain(|id, _| containers.iter().any(|it| it.id.as_str() == id));
            for network in interrupted.networks {
                if journal.networks.iter().all(|present| present.name != network.name) {
                    journal.networks.push(network);
                }
            }
        }
        for container in containers {
            let restart_policy = container.host_config.restart_policy.clone();
            let earlier = journal.containers.entry(container.id.clone());
            let earlier = earlier.or_insert(Earlier { was_running: false, restart_policy });
            earlier.was_running |= container.is_running();
        }
        journal
    }

    /// Whether each container that it describes is among these.
    pub fn has_only(&self, containers: &[ComposeContainer]) -> bool {
        self.containers.keys().all(|id| containers.iter().any(|it| it.id.as_str() == id))
    }

    /// Returns the subnets of the project's bridges.
    pub fn subnets(&self) -> Vec<Subnet> {
        let bridges = self.networks.iter().filter(|network| network.driver == "bridge");
        bridges.flat_map(subnets::of_bridge).collect()
    }

    pub fn has(&self, container: &ComposeContainer) -> bool {
        self.containers.contains_key(&container.id)
    }

    pub fn was_running(&self, container: &ComposeContainer) -> bool {
        self.containers.get(&container.id).is_some_and(|earlier| earlier.was_running)
    }

    /// Stores the journal, stops the containers, and removes their networks, whose names and
    /// subnets the stack needs.
    pub async fn stop(
        &self,
        machine: &Machine,
        stack: &str,
        containers: &[ComposeContainer],
    ) -> Result<(), Failure> {
        write(machine, stack, self).await?;
        for container in containers.iter().rev() {
            // If this command is killed, a reboot must not start a second writer on the data.
            if RETURNING_POLICIES.contains(&container.host_config.restart_policy.name.as_str()) {
                let policy =
                    RestartPolicy { name: "unless-stopped".into(), maximum_retry_count: 0 };
                set_restart_policy(machine, container, &policy).await?;
            }
            machine.engine.act(&container.id, "stop").await?;
        }
        machine.remove_networks(stack).await
    }

    /// Undoes [`Journal::stop`].
    pub async fn start(
        &self,
        machine: &Machine,
        stack: &str,
        containers: &[ComposeContainer],
    ) -> Result<(), Failure> {
        machine.wait_for_free_names(stack).await;
        let present = machine.networks(stack).await?;
        for network in &self.networks {
            if present.iter().all(|other| other.name != network.name) {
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
        container: &ComposeContainer,
    ) -> Result<(), Failure> {
        let Some(earlier) = self.containers.get(&container.id) else { return Ok(()) };
        set_restart_policy(machine, container, &earlier.restart_policy).await?;
        if !earlier.was_running {
            return Ok(());
        }
        Ok(machine.engine.act(&container.id, "start").await?)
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

/// A volume that has a journal.
struct Stored {
    number: u64,
    name: String,
    text: String,
}

/// Reads the journal of a stack; `None` if there is none, or only one of the other direction.
pub async fn read<T: DeserializeOwned>(
    machine: &Machine,
    stack: &str,
) -> Result<Option<T>, Failure> {
    let all = list(machine, stack).await?;
    let Some(Stored { text, .. }) = all.last() else { return Ok(None) };
    let error = match serde_json::from_str(text) {
        Ok(journal) => return Ok(Some(journal)),
        Err(error) => error,
    };
    if serde_json::from_str::<Journal>(text).is_ok()
        || serde_json::from_str::<ReturnJournal>(text).is_ok()
    {
        return Ok(None);
    }

    let names = Vec::from_iter(all.iter().map(|stored| stored.name.as_str())).join(" ");
    Err(refusal(format!(
        "a move of {stack} between Compose and Skep was interrupted, and its journal cannot be read: {error}. Repeat the move with the version of skep that began it. Or run 'docker volume rm {names}', which deletes only the journal, and repeat this command; Skep then does not know which containers ran, and with which restart policies"
    )))
}

/// Replaces the journal of a stack. At each moment, the old or the new one can be read.
pub async fn write(
    machine: &Machine,
    stack: &str,
    journal: &impl Serialize,
) -> Result<(), Failure> {
    let older = list(machine, stack).await?;
    let name = match older.last() {
        Some(last) => format!("{}.{}", first_name(stack), last.number.saturating_add(1)),
        None => first_name(stack),
    };
    let labels = Labels::from([(LABEL.into(), json!(journal).to_string())]);
    machine.engine.create_volume(&name, &labels).await?;
    remove_volumes(machine, &older).await
}

/// Removes the journal of a stack, if there is one.
pub async fn remove(machine: &Machine, stack: &str) -> Result<(), Failure> {
    remove_volumes(machine, &list(machine, stack).await?).await
}

/// Removes the oldest first, so that an interruption does not make an older journal count again.
async fn remove_volumes(machine: &Machine, all: &[Stored]) -> Result<(), Failure> {
    for Stored { name, .. } in all {
        machine.engine.delete(&format!("/volumes/{name}?force=1")).await?;
    }
    Ok(())
}

/// Lists the journals of a stack, the oldest first.
async fn list(machine: &Machine, stack: &str) -> Result<Vec<Stored>, Failure> {
    let first = first_name(stack);
    let found = machine.engine.volumes(&json!({ "name": [first] })).await?;
    let stored = |Volume { name, mut labels, .. }| {
        let number = match name.strip_prefix(&first)? {
            "" => 0,
            rest => rest.strip_prefix('.')?.parse().ok()?,
        };
        Some(Stored { number, name, text: labels.remove(LABEL).unwrap_or_default() })
    };
    let mut all = Vec::from_iter(found.into_iter().filter_map(stored));
    all.sort_by_key(|stored| stored.number);
    Ok(all)
}

/// Returns the name of the first volume. Later ones add a dot, which no project's name has.
fn first_name(stack: &str) -> String {
    format!("skep-journal-{stack}")
}

async fn create_again(
    machine: &Machine,
    network: &Network,
    containers: &[ComposeContainer],
) -> Result<(), Failure> {
    let (engine, name) = (machine.engine, &network.name);
    engine.create_network(network).await?;

    // The containers still refer to the ID of the removed network.
    for container in containers {
        if let Some(endpoint) = container.network_settings.networks.get(name) {
            engine.disconnect(name, &container.id, true).await?;
            engine.connect(name, &container.id, endpoint).await?;
        }
    }
    Ok(())
}

async fn set_restart_policy(
    machine: &Machine,
    container: &ComposeContainer,
    policy: &RestartPolicy,
) -> Result<(), Failure> {
    let path = format!("/containers/{}/update", container.id);
    Ok(machine.engine.post(&path, &json!({ "RestartPolicy": policy })).await?)
}
