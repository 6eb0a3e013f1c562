//! What the engine has under the names that a stack is about to use.

use skep_proto::skep::{Leftovers, VolumeCommand};
use tonic::Status;

use super::Volumes;

impl Volumes {
    pub(super) async fn leftovers(&self, command: &VolumeCommand) -> Result<Leftovers, Status> {
        let mut found = Leftovers::default();
        for volume in self.docker.volumes().await? {
            if !volume.is_local() || !command.volume_names.contains(&volume.name) {
                continue;
            }
            let containers = self.docker.containers(&volume.name).await?;
            if let Some(other) = containers.iter().find(|one| one.is_running() && !one.is_task()) {
                found.containers.insert(volume.name.clone(), other.name().to_owned());
            }
            found.volume_names.push(volume.name);
        }
        found.network_names = self.docker.local_networks().await?;
        found.network_names.retain(|name| command.network_names.contains(name));
        Ok(found)
    }
}
