//! Runs the command of a backup in a task of its service.

use skep_access::entry::{self, Entry};
use skep_objects::{
    backups::data_names,
    task::{
        containers::{is_running, service, tasks_of},
        is_wanted,
    },
    volumes::{mounts_any, of_task},
};
use skep_proto::{
    skep::{BackupRun, ResticCommand, VolumeCommand, volume_command::Action},
    swarmkit::{Task, task_status::RuntimeStatus},
};
use skep_store::Tables;
use skep_volumes::{Result, VolumeError, refuse_if_wrong, runner::Steps as _};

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
        let (name, transfer_id) = (&self.run.volumes[0].name, self.run.transfer_id);
        let dump = VolumeCommand {
            restic: Some(command),
            ..VolumeCommand::new(Action::Dump, name, transfer_id)
        };
        let dumped = match self.transfer(dump).await {
            Err(error) if stays_in_stack => return Err(self.for_deployers(error)),
            result => result?,
        };
        self.set(|run| run.missing = dumped.missing).await
    }

    pub(crate) fn dump_target(&mut self) -> Result<Target> {
        target(&self.store().view(), &self.run).map_err(|error| self.for_deployers(error))
    }
}

fn target(tables: &Tables, run: &BackupRun) -> Result<Target> {
    let is_meant = |task: &&Task| is_wanted(task) && is_running(task) && is_dumped_by(run, task);
    // The task may be restarting, so this counts as an interruption.
    let mut error = VolumeError::Interrupted(format!(
        "{} has no running task on {} for the command",
        run.service_name, run.hostname
    ));
    for task in tasks(tables, run).filter(is_meant) {
        let status = task.status.as_ref().and_then(|status| status.runtime_status.as_ref());
        let Some(RuntimeStatus::Container(container)) = status else { continue };
        if let Err(refusal) = entry::check(tables, task, Entry::Dump { command: &run.command }) {
            error = VolumeError::Denied(refusal.to_string());
            continue;
        }
        // The dump of a database without its data would look like a good one.
        for volume in of_task(task).iter().filter(|volume| !volume.is_read_only) {
            refuse_if_wrong(tables, &volume.name, &run.node_id)?;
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

fn tasks<'t>(tables: &'t Tables, run: &'t BackupRun) -> impl Iterator<Item = &'t Task> {
    let all = service(tables, &run.service_name).into_iter();
    all.flat_map(|service| tasks_of(tables, service)).filter(|task| task.node_id == run.node_id)
}

/// Replicas on one node can have a volume each.
fn is_dumped_by(run: &BackupRun, task: &Task) -> bool {
    run.volumes.first().is_some_and(|dump| {
        let is_apart = dump.name == data_names::of_dump(&run.service_name);
        mounts_any(task, std::slice::from_ref(&dump.name)) || is_apart && task.slot == dump.slot
    })
}

/// Says what the dump of a run lacks, and what to do. Returns `None` if it is whole.
pub fn explain_missing(run: &BackupRun) -> Option<String> {
    (!run.missing.is_empty()).then(|| {
        format!(
            "the dump lacks {}, which its command cannot read; set skep.volume-backup=pause on {}",
            run.missing, run.service_name
        )
    })
}
