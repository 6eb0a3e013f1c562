//! Volumes that bind a host path are saved as that path. Only the node knows whether they do.

use skep_objects::backups::{all_data, data_names};
use skep_proto::skep::{VolumeCommand, volume_command::Action};
use skep_volumes::{Result, users};

use crate::worker::Runner;

impl Runner {
    /// Fails if a spec says that a volume binds this host path, but the volume has its data
    /// elsewhere. A backup or a restore of the path would then miss that data.
    pub(crate) async fn check_bound_volumes(&self, name: &str) -> Result<()> {
        let mut command = VolumeCommand::new(Action::FindPaths, "", 0);
        for user in users::of_volumes(&self.store().view(), &[name.to_owned()], &self.run.node_id) {
            for data in all_data(user.task.spec.as_deref(), user.name(), user.task.slot) {
                let path = data_names::path(&data.name).filter(|it| data_names::contains(name, it));
                if let Some((volume, path)) = data.volume.zip(path) {
                    command.volume_names.push(volume);
                    command.paths.push(path.display().to_string());
                }
            }
        }
        if command.paths.is_empty() {
            return Ok(());
        }
        self.backups.volumes.ask(&self.run.node_id, command).await.map(drop)
    }
}
