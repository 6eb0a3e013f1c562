//! Finds existing objects on the engine with the names that a stack is about to use.

use serde_json::{Value, json};
use skep_objects::labels::COMPOSE_PROJECT;
use skep_proto::skep::{Leftovers, VolumeCommand};
use tonic::Status;

use super::Volumes;
use crate::docker::LocalVolume as _;

/// A label of the containers that Compose starts.
const CONTAINER_NUMBER: &str = "com.docker.compose.container-number";
const IPV6_ADDRESSES: &str = "/proc/self/net/if_inet6";

impl Volumes {
    pub(super) async fn leftovers(&self, command: &VolumeCommand) -> Result<Leftovers, Status> {
        let mut found = Leftovers::default();
        for volume in self.docker.volumes(&Value::Null).await? {
            let project = volume.labels.get(COMPOSE_PROJECT);
            found.has_project |= project == Some(&command.project);
            if !volume.is_local() || !command.volume_names.contains(&volume.name) {
                continue;
            }
            let containers = self.users_of(&volume.name).await?;
            if let Some(other) = containers.iter().find(|one| one.is_running() && !one.is_task()) {
                found.containers.insert(volume.name.clone(), other.name().to_owned());
            }
            found.volume_names.push(volume.name);
        }
        let networks = self.docker.networks(&Value::Null).await?.into_iter();
        found.network_names = networks.filter(|it| it.is_local()).map(|it| it.name).collect();
        found.network_names.retain(|name| command.network_names.contains(name));

        let filters = json!({ "label": [format!("{COMPOSE_PROJECT}={}", command.project)] });
        let mut containers = self.docker.containers(&filters).await?;
        // The images that Compose builds have its labels, and pass them to any container.
        containers.retain(|container| {
            container.label(CONTAINER_NUMBER).is_some() && !container.is_task()
        });
        found.has_project |= !containers.is_empty();
        let running = containers.iter().find(|container| container.is_running());
        found.project_container = running.map_or("", |container| container.name()).to_owned();
        for name in &command.image_names {
            if let Some((digest, volumes)) = self.image(name).await? {
                found.image_digests.insert(name.clone(), digest);
                found.image_volumes.insert(name.clone(), volumes);
            }
        }
        let addresses = tokio::fs::read_to_string(IPV6_ADDRESSES).await.unwrap_or_default();
        found.has_ipv6 = has_public_address(&addresses);
        Ok(found)
    }
}

/// Returns whether the kernel's list of IPv6 addresses has a public one, in 2000::/3. Each line
/// begins with an address in hexadecimal digits.
fn has_public_address(addresses: &str) -> bool {
    addresses.lines().any(|line| line.starts_with(['2', '3']))
}
