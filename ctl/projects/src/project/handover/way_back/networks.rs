//! Turns the networks that the project shares with other projects back into bridges.
//!
//! An adoption has the user replace a shared bridge by an overlay network, on which a container
//! starts only while a manager answers. When the last service leaves that network, its containers
//! move to a bridge of the same name and subnets. None of them restarts.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
    stored::all_done,
};
use skep_ctl_operations::task;
use skep_docker_client as docker;
use skep_docker_client::{Endpoint, optional};
use skep_objects::{labels, network::subnets::is_named, service::networks, task::has_ended};
use skep_proto::swarmkit::{
    IpamConfig, Network, NetworkSpec, Service, Task, list_tasks_request::Filters,
};
use tokio::time::{Instant, sleep};

use super::WayBack;
use crate::project::handover::{
    compose_config::Config, container::ComposeContainer, machine::Machine, refusal,
};

/// The time for the swarm, and then for the engine, to notice that a network has no containers.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// A network that becomes a bridge. The journal has it, because a container that has left the
/// overlay network no longer shows that it was a member.
#[derive(Clone, Deserialize, Serialize)]
pub struct SharedNetwork {
    pub name: String,
    is_internal: bool,
    /// The subnets that the overlay network has asked for, as `IPAM.Config` of Docker's API.
    #[serde(default)]
    subnets: Vec<docker::IpamConfig>,
    /// The ID of the overlay network.
    overlay_id: String,
    /// What each container asks of the network, by the ID of the container.
    members: BTreeMap<String, Endpoint>,
    /// Whether the overlay network stays, because it has got another user since an interruption.
    #[serde(skip)]
    is_kept: bool,
}

/// Why an external network stays a network of the swarm.
#[derive(Debug, PartialEq)]
enum Obstacle {
    Service(String),
    OtherMachine,
    OwnSettings,
    NamedById(String),
}

impl Display for Obstacle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Service(name) => write!(out, "service {name} uses it"),
            Obstacle::OtherMachine => write!(out, "a container on another machine uses it"),
            Obstacle::OwnSettings => write!(out, "it has a stack, IPv6 or options of its own"),
            Obstacle::NamedById(name) => write!(out, "container {name} was created with its ID"),
        }
    }
}

/// Everything that may use a network.
struct Users<'u> {
    /// The services of other stacks.
    services: &'u [Service],
    /// The attachments of plain containers on other machines.
    attachments: &'u [Task],
    containers: &'u [ComposeContainer],
}

impl WayBack {
    /// Chooses the networks that become bridges, and says what happens to each shared network.
    /// `others` has the services of other stacks.
    pub(super) async fn plan_networks(
        &self,
        connection: &Connection,
        config: &Config,
        (networks, others): (&[Network], &[Service]),
    ) -> Result<Vec<SharedNetwork>, Failure> {
        let filters = Filters { runtimes: vec!["attachment".into()], ..Filters::default() };
        let mut attachments = task::list(connection, filters).await?;
        attachments.retain(|task| task.node_id != self.machine.node.id && !has_ended(task));
        let containers = &self.machine.containers;
        let users = Users { services: others, attachments: &attachments, containers };

        let mut planned =
            self.interrupted.as_ref().map(|it| it.networks.clone()).unwrap_or_default();
        for network in networks {
            let name = network.name();
            let Some(spec) = network.spec.as_ref().filter(|spec| spec.attachable) else { continue };
            if config.external("networks").all(|external| external != name) {
                continue;
            }

            let earlier = planned.extract_if(.., |shared| shared.name == name).next();
            let obstacle = users.obstacle(network, spec);
            if let Some(obstacle) = &obstacle {
                note(&format!(
                    "{name} stays a network of the swarm, because {obstacle}; its containers start only while a manager runs"
                ));
            }
            if obstacle.is_none() || earlier.is_some() {
                planned.push(SharedNetwork {
                    name: name.to_owned(),
                    is_internal: spec.internal,
                    subnets: subnets_of(network),
                    overlay_id: network.id.clone(),
                    members: earlier.map(|shared| shared.members).unwrap_or_default(),
                    is_kept: obstacle.is_some(),
                });
            }
        }

        for shared in planned.iter_mut().filter(|shared| !shared.is_kept) {
            shared.add_members(containers);
            shared.announce(containers)?;
        }
        Ok(planned)
    }
}

impl Users<'_> {
    fn obstacle(&self, network: &Network, spec: &NetworkSpec) -> Option<Obstacle> {
        let is_on_it =
            |service: &&Service| networks(service).iter().any(|it| it.target == network.id);
        if let Some(service) = self.services.iter().find(is_on_it) {
            return Some(Obstacle::Service(service.name().to_owned()));
        }
        let specs = self.attachments.iter().filter_map(|task| task.spec.as_deref());
        if specs.flat_map(|spec| &spec.networks).any(|it| it.target == network.id) {
            return Some(Obstacle::OtherMachine);
        }
        if has_own_settings(spec) {
            return Some(Obstacle::OwnSettings);
        }
        let has_id = |one: &&ComposeContainer| one.host_config.network_mode == network.id;
        let container = members(self.containers, network.name()).find(has_id)?;
        Some(Obstacle::NamedById(container.name().to_owned()))
    }
}

/// Whether the network differs from one that the commands of an adoption create.
fn has_own_settings(spec: &NetworkSpec) -> bool {
    let driver = spec.driver_config.clone().unwrap_or_default();
    !matches!(driver.name.as_str(), "" | "overlay")
        || !driver.options.is_empty()
        || spec.ipv6_enabled
        || spec.annotations.as_ref().is_some_and(|it| it.labels.contains_key(labels::STACK))
}

/// Returns the subnets that the spec of a network names, in the form of Docker's API.
fn subnets_of(network: &Network) -> Vec<docker::IpamConfig> {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let named = configs.filter(|it| it.subnet.parse().is_ok_and(|net| is_named(network, &net)));
    let config = |it: &IpamConfig| docker::IpamConfig {
        subnet: it.subnet.clone(),
        gateway: it.gateway.clone(),
        ip_range: it.range.clone(),
        auxiliary_addresses: it.reserved.clone(),
    };
    named.map(config).collect()
}

/// Returns the containers on a network that are no tasks, also the stopped ones.
fn members<'c>(
    all: &'c [ComposeContainer],
    network: &'c str,
) -> impl Iterator<Item = &'c ComposeContainer> {
    all.iter().filter(move |one| one.swarm_service().is_none() && one.aliases_on(network).is_some())
}

impl SharedNetwork {
    fn add_members(&mut self, containers: &[ComposeContainer]) {
        for member in members(containers, &self.name) {
            let mut wanted = member.network_settings.networks[&self.name].clone();
            wanted.aliases.retain(|alias| alias != member.short_id());
            wanted.fixed_addresses.take_if(|_| self.subnets.is_empty());
            self.members.insert(member.id.clone(), wanted);
        }
    }

    /// Says which containers move, and refuses if the engine could not move one.
    fn announce(&self, containers: &[ComposeContainer]) -> Result<(), Failure> {
        let name = &self.name;
        let moved =
            Vec::from_iter(containers.iter().filter(|it| self.members.contains_key(&it.id)));
        if let Some(crashing) = moved.iter().find(|one| one.state.restarting) {
            return Err(refusal(format!(
                "{name} must become a bridge, but Docker cannot move {0} while it keeps restarting; first run 'docker stop {0}'",
                crashing.name()
            )));
        }

        let mut line = format!("{name} becomes a bridge, because no other service uses it");
        if !moved.is_empty() {
            let names = Vec::from_iter(moved.iter().map(|one| one.name())).join(", ");
            line += &format!(
                "; these containers move without a restart, and lose it for some seconds: {names}"
            );
        }
        note(&line);
        Ok(())
    }

    /// Replaces the overlay network, and moves its containers. Continues where an earlier call has
    /// ended.
    pub async fn replace(&self, connection: &Connection, machine: &Machine) -> Result<(), Failure> {
        // Containers may have joined while the command has waited for an answer, or copied data.
        let (mut shared, containers) = (self.clone(), machine.read_containers().await?);
        shared.add_members(&containers);

        let replaced = if self.is_kept {
            Ok(())
        } else {
            self.create_bridge(connection, machine, &containers).await
        };
        // If the overlay network has stayed, the containers return to that.
        let connected = shared.connect_members(machine).await;
        replaced.and(connected)
    }

    async fn create_bridge(
        &self,
        connection: &Connection,
        machine: &Machine,
        containers: &[ComposeContainer],
    ) -> Result<(), Failure> {
        let (name, engine) = (&self.name, machine.engine);
        let overlays = Network::list(connection, Selection::default()).await;
        let overlays = overlays.map_err(Failure::call("list networks"))?;
        if overlays.iter().any(|network| network.id == self.overlay_id) {
            for member in members(containers, name) {
                engine.disconnect(name, &member.id, true).await?;
            }
            let remove = async || {
                let removed = Network::remove(connection, &self.overlay_id, false).await;
                removed.map_err(Failure::call(format!("remove network {name}")))
            };
            retry(remove).await?;
        }

        let create = async || {
            if optional(engine.network(name).await)?
                .is_some_and(|it| it.name == *name && it.is_local())
            {
                return Ok(());
            }
            let bridge = docker::Network::bridge(name, self.subnets.clone());
            Ok(engine
                .create_network(&docker::Network { internal: self.is_internal, ..bridge })
                .await?)
        };
        retry(create).await
    }

    /// Connects each member that still exists, and is not on the network of this name.
    async fn connect_members(&self, machine: &Machine) -> Result<(), Failure> {
        let (name, mut failures) = (&self.name, Vec::new());
        for container in machine.read_containers().await? {
            let Some(endpoint) = self.members.get(&container.id) else { continue };
            if container.aliases_on(name).is_none() {
                let joined = machine.engine.connect(name, &container.id, endpoint).await;
                failures.extend(joined.err().map(Failure::from).map(|failure| {
                    refusal(format!("cannot connect {} to {name}: {failure}", container.name()))
                }));
            }
        }
        all_done(failures)
    }
}

/// Repeats a step that fails until the overlay network has been released.
async fn retry(step: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
    let began_at = Instant::now();
    loop {
        match step().await {
            Err(_) if began_at.elapsed() < RELEASE_TIMEOUT => sleep(RELEASE_INTERVAL).await,
            result => return result,
        }
    }
}

fn note(text: &str) {
    eprintln!("Note: {}", one_line(text));
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use skep_proto::swarmkit::{
        Annotations, Driver, NetworkAttachmentConfig, ServiceSpec, TaskSpec,
    };

    use super::*;

    fn named(name: &str) -> Option<Annotations> {
        Some(Annotations { name: name.into(), ..Default::default() })
    }

    fn on_network(id: &str) -> TaskSpec {
        let networks = vec![NetworkAttachmentConfig { target: id.into(), ..Default::default() }];
        TaskSpec { networks, ..Default::default() }
    }

    fn container(mode: &str, is_restarting: bool) -> ComposeContainer {
        ComposeContainer(typed(&json!({
            "Id": "0123456789abcdef",
            "Name": "/edge",
            "State": { "Restarting": is_restarting },
            "HostConfig": { "NetworkMode": mode },
            "NetworkSettings": { "Networks": { "proxy": { "Aliases": ["0123456789ab", "www"] } } },
        })))
    }

    fn obstacle(users: &Users, change: fn(&mut NetworkSpec)) -> Option<Obstacle> {
        let mut spec = NetworkSpec { annotations: named("proxy"), ..Default::default() };
        change(&mut spec);
        let network = Network { id: "id".into(), spec: Some(spec.clone()), ..Default::default() };
        users.obstacle(&network, &spec)
    }

    const NOBODY: Users = Users { services: &[], attachments: &[], containers: &[] };

    #[test]
    fn an_overlay_network_stays_while_anything_needs_it() {
        for (id, is_used) in [("id", true), ("other", false)] {
            let task = Some(on_network(id).into());
            let spec = ServiceSpec { annotations: named("wiki"), task, ..Default::default() };
            let services = [Service { spec: Some(spec), ..Default::default() }];
            let found = obstacle(&Users { services: &services, ..NOBODY }, |_| {});
            assert_eq!(found, is_used.then(|| Obstacle::Service("wiki".into())));

            let attachments = [Task { spec: Some(on_network(id).into()), ..Default::default() }];
            let found = obstacle(&Users { attachments: &attachments, ..NOBODY }, |_| {});
            assert_eq!(found, is_used.then_some(Obstacle::OtherMachine));

            let found = obstacle(&Users { containers: &[container(id, false)], ..NOBODY }, |_| {});
            assert_eq!(found, is_used.then(|| Obstacle::NamedById("edge".into())));
        }
    }

    #[test]
    fn a_network_with_settings_of_its_own_was_no_bridge() {
        let changes: [fn(&mut NetworkSpec); 4] = [
            |spec| spec.ipv6_enabled = true,
            |spec| {
                spec.driver_config = Some(Driver { name: "macvlan".into(), ..Driver::default() })
            },
            |spec| {
                let options = [("encrypted".to_owned(), String::new())].into();
                spec.driver_config = Some(Driver { name: "overlay".into(), options });
            },
            |spec| {
                let stack = [(labels::STACK.to_owned(), "edge".to_owned())];
                spec.annotations.get_or_insert_default().labels.extend(stack);
            },
        ];
        for change in changes {
            assert_eq!(obstacle(&NOBODY, change), Some(Obstacle::OwnSettings));
        }
        assert_eq!(obstacle(&NOBODY, |spec| spec.internal = true), None);
    }

    #[test]
    fn a_member_keeps_its_aliases_and_must_not_be_restarting() {
        for is_restarting in [false, true] {
            let containers = [container("proxy", is_restarting)];
            let mut shared = SharedNetwork {
                name: "proxy".into(),
                is_internal: false,
                subnets: Vec::new(),
                overlay_id: "id".into(),
                members: BTreeMap::new(),
                is_kept: false,
            };

            shared.add_members(&containers);

            assert_eq!(shared.members[&containers[0].id].aliases, ["www"]);
            assert_eq!(shared.announce(&containers).is_err(), is_restarting);
        }
    }
}
