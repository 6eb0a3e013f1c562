//! Runs the command of a backup in a task of its service.

use skep_access::entry::{self, Entry};
use skep_objects::{containers::is_running, task::is_wanted, volumes::service_name};
use skep_proto::{
    skep::{BackupRun, ResticCommand, volume_command::Action},
    swarmkit::{Task, task_status::RuntimeStatus},
};
use skep_store::Tables;
use skep_volumes::{Result, VolumeError, tasks_on};

use crate::worker::Runner;

/// A container in which the command may run.
pub struct Target {
    command: ResticCommand,
    /// Whether a deployer could run the command too, and so may read its errors.
    stays_in_stack: bool,
}

impl Runner {
    /// Puts the output of the command into a temporary volume.
    pub(crate) async fn dump(&mut self) -> Result<()> {
        let Target { command, stays_in_stack } = self.dump_target()?;
        let dump = self.command(Action::Dump, &self.run.names().concat(), command).await?;
        match self.transfer(dump).await {
            Err(error) if stays_in_stack => Err(self.for_deployers(error)),
            result => result.map(drop),
        }
    }

    pub(crate) fn dump_target(&mut self) -> Result<Target> {
        target(&self.store().view(), &self.run).map_err(|error| self.for_deployers(error))
    }
}

fn target(tables: &Tables, run: &BackupRun) -> Result<Target> {
    let names = run.names();
    let is_meant = |task: &&Task| {
        is_wanted(task) && is_running(task) && service_name(task) == run.service_name
    };
    // It may be restarting.
    let mut error = VolumeError::Interrupted(format!(
        "{} has no running task on {} for the command",
        run.service_name, run.hostname
    ));
    for task in tasks_on(tables, &names, &run.node_id).filter(is_meant) {
        let status = task.status.as_ref().and_then(|status| status.runtime_status.as_ref());
        let Some(RuntimeStatus::Container(container)) = status else { continue };
        if let Err(refusal) = entry::check(tables, task, Entry::Dump { command: &run.command }) {
            error = VolumeError::Denied(refusal.to_string());
            continue;
        }
        let command = ResticCommand {
            command: run.command.clone(),
            task_id: task.id.clone(),
            container_id: container.container_id.clone(),
            ..Default::default()
        };
        return Ok(Target { command, stays_in_stack: entry::stays_in_stack(tables, task) });
    }
    Err(error)
}
