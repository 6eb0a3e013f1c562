//! Turns a dump into the data of a volume, for a restore.
//!
//! The node loads the dump into a new database, in the container that a drill would have. The files
//! of that database then replace the volume's, like those of any other backup. So no application
//! sees an empty or half-loaded database, and a load that fails changes nothing.

use skep_objects::{data_names, volumes};
use skep_proto::skep::{Backup, DrillCommand, ResticCommand, volume_command::Action};
use skep_store::Tables;
use skep_volumes::{Result, VolumeError, refuse, users::User};

use crate::{drill::container, sources, worker::Runner};

/// The command that loads the dump. `load` replaces the shell command of the service's label.
pub fn command(tables: &Tables, dump: &Backup, load: &str) -> Result<DrillCommand> {
    let sources = sources::all(tables);
    let source = sources.iter().find(|source| source.has(&dump.volume, dump.slot));
    let Some(user) = source.and_then(|source| source.users.first()) else {
        return Err(by_hand(dump, "no service makes backups of it any more"));
    };
    let loaded_path = loaded_path(user, dump)?;
    let mut options = user.policy.as_ref().map(|policy| policy.drill.clone()).unwrap_or_default();
    if !load.is_empty() {
        options.load = load.to_owned();
    }
    let command = container::on_backups(tables, user, vec![dump.clone()], options)?;
    Ok(DrillCommand { loaded_path, ..command })
}

/// Where the service mounts the volume that the dump fills.
fn loaded_path(user: &User, dump: &Backup) -> Result<String> {
    // With another mount, the loaded data could be in that one, and would be thrown away.
    let covered = user.selection().map(|selection| selection.dumped).unwrap_or_default();
    if covered != [dump.volume.as_str()] || !data_names::is_volume(&dump.volume) {
        return Err(by_hand(dump, "it does not cover exactly one volume"));
    }
    let task = user.service.spec.as_ref().and_then(|spec| spec.task.as_deref());
    let mut mounts = volumes::mounts(task).iter().filter(|mount| {
        volumes::name(mount, user.name(), user.task.slot).as_ref() == Some(&dump.volume)
    });
    let (Some(mount), None) = (mounts.next(), mounts.next()) else {
        return Err(by_hand(dump, "its volume is mounted several times"));
    };
    if mount.volume_options.as_ref().is_some_and(|options| !options.subpath.is_empty()) {
        return Err(by_hand(dump, "only a part of its volume is mounted"));
    }
    Ok(mount.target.clone())
}

fn by_hand(dump: &Backup, why: &str) -> VolumeError {
    let (id, name) = (dump.short_id(), &dump.volume);
    VolumeError::Refused(format!(
        "backup {id} of {name} is a dump, and {why}; 'skep volume restore --id {id} {name}' prints \
         it, and you load it by hand"
    ))
}

impl Runner {
    /// Gives the run's transfer for the volume `name` the data of the loaded dump.
    pub(crate) async fn load(&mut self, name: &str, dump: &Backup) -> Result<()> {
        let command = command(&self.store().view(), dump, &self.run.command)?;
        let files = command.files.clone();
        let part = ResticCommand { drill: Some(command), ..Default::default() };
        let command = self.command(Action::Drill, name, part).await?;
        let mut result = self.transfer(command).await?.drill.unwrap_or_default();
        if result.is_loaded {
            return Ok(());
        }
        container::hide_secrets(&mut result.failure, &files);
        refuse(format!("{name} keeps its data, because {}", result.failure))
    }
}
