//! Turns a dump into the data of a volume, for a restore.
//!
//! The node loads the dump into a new database, in the container that a drill would have. The files
//! of that database then replace the volume's, like those of any other backup. So no application
//! sees an empty or half-loaded database, and a load that fails changes nothing.

use skep_objects::{
    backups::data_names,
    service::update_phase::UpdatePhase,
    settings::ServiceSettings,
    task::{containers::tasks_of, is_wanted},
    volumes,
};
use skep_proto::skep::{Backup, BackupRun, DrillCommand, ResticCommand, volume_command::Action};
use skep_records::image_updates::{image_of, may_have_migrated};
use skep_store::Tables;
use skep_volumes::{Result, VolumeError, refuse, runner::Steps as _, users::User};

use crate::{drill::container, sources, worker::Runner};

/// Builds the command that loads the dump. `load` overrides the shell command in the service's
/// label.
pub fn command(tables: &Tables, dump: &Backup, load: &str) -> Result<DrillCommand> {
    let sources = sources::all(tables);
    let source = sources.iter().find(|source| source.has(&dump.volume, dump.slot));
    let Some(users) = source.map(|source| &source.users) else {
        return Err(by_hand(dump, "no service makes backups of it any more"));
    };
    // The files of a stopped service may be saved together with those of others.
    let user = users.iter().find(|user| user.name() == dump.service_name).unwrap_or(&users[0]);

    check_one_image(tables, user)?;
    let loaded_path = loaded_path(user, dump)?;
    let mut options = user.policy.as_ref().map(|policy| policy.drill.clone()).unwrap_or_default();
    if !load.is_empty() {
        options.load = load.to_owned();
    }
    let command = container::on_backups(tables, user, vec![dump.clone()], options)?;
    Ok(DrillCommand { loaded_path, ..command })
}

/// Refuses a load if a task with another image than the service's could start on its result. That
/// image may be another major version, which cannot read the files.
fn check_one_image(tables: &Tables, user: &User) -> Result<()> {
    let (service, name) = (&*user.service, user.name());
    let phase = UpdatePhase::of(service);
    let is_updating = phase != UpdatePhase::None && !phase.has_ended() && !phase.has_failed();
    let may_return = phase.has_failed()
        && ServiceSettings::of_service(service).restores_last_good()
        && !may_have_migrated(tables, service);

    let image = image_of(service.task_spec());
    let mut others = tasks_of(tables, service)
        .filter(|task| task.slot == user.task.slot && image_of(task.spec.as_deref()) != image);
    if others.any(|task| is_wanted(task) || is_updating || may_return) {
        return refuse(format!(
            "an update of {name} has not ended, so a dump could be loaded with one image and \
             started with another; wait for it, or run 'skep service rollback {name}'"
        ));
    }
    Ok(())
}

/// Interrupts a restore if a service has got another image since its dump was loaded.
pub fn check_images(tables: &Tables, run: &BackupRun) -> Result<()> {
    for volume in &run.volumes {
        let (Some(image), Some(dump)) = (run.loading_images.get(&volume.name), &volume.backup)
        else {
            continue;
        };
        let container = command(tables, dump, &run.command)?.container.unwrap_or_default();
        if container.image != *image {
            let why = format!("{} has got another image during the load", dump.service_name);
            return Err(VolumeError::Interrupted(why));
        }
    }
    Ok(())
}

/// Returns the path at which the service mounts the volume that the dump is loaded into.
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
         it, and you load it by hand, after 'skep volume accept --empty {name}' if the volume is lost"
    ))
}

impl Runner {
    /// Gives the run's transfer for the volume `name` the data of the loaded dump. The node
    /// must be allowed to open the dump's repository.
    pub(crate) async fn load(&mut self, name: &str, dump: &Backup) -> Result<()> {
        let mut command = command(&self.store().view(), dump, &self.run.command)?;
        command.may_be_incomplete = self.run.may_be_incomplete;
        let files = command.files.clone();
        let image = command.container.as_ref().map(|it| it.image.clone()).unwrap_or_default();

        let part = ResticCommand { drill: Some(command), ..Default::default() };
        let command = self.command(Action::Drill, name, &dump.worker_id, part).await?;
        let mut result = self.transfer(command).await?.drill.unwrap_or_default();
        for text in result.warnings.iter_mut().chain([&mut result.failure]) {
            container::hide_secrets(text, &files);
        }

        if !result.is_loaded {
            let advice =
                if result.is_incomplete { "; add --incomplete to accept that" } else { "" };
            return refuse(format!("{name} was not changed, because {}{advice}", result.failure));
        }
        self.set(|run| {
            run.loading_images.insert(name.to_owned(), image);
            run.warnings.extend(result.warnings.iter().map(|text| format!("{name}: {text}")));
        })
        .await
    }
}
