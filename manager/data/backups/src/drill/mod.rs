//! Proves a backup: a node restores it, and starts the service's image on it.
//!
//! 1. The leader chooses the newest run of the service, as a restore would.
//! 2. The node runs the `container` on temporary volumes, checks it, and removes all of that.
//! 3. The result goes into the status of the drill. A failure also goes into the verdict.
//!
//! After an interruption, it begins again.

pub mod container;

use skep_objects::{quote::bare, task::containers::service};
use skep_proto::skep::{
    Backup, BackupFailure, BackupRun, BackupRuns, BackupStatus, Drill, DrillOptions, ResticCommand,
    StartDrillsRequest,
    backup_run::{Kind, Mode, Phase},
    volume_command::Action,
};
use skep_records::{backups::status_key, get_readable, repair};
use skep_store::{Tables, Tx};
use skep_volumes::{Result, VolumeError, refuse, runner::Steps as _, users::User};

use crate::{
    Backups,
    choice::Choice,
    schedule::Plan,
    sources::{self, Source},
    worker::{Runner, enter},
};

/// The status of a drill remembers this many backups on which it has failed.
const FAILED_BACKUPS_MAX: usize = 100;

/// Returns a drill plan for each task whose data has a backup.
pub fn plans(tables: &Tables, sources: &[Source]) -> Vec<Plan> {
    sources.iter().filter(|source| has_backup(tables, source)).flat_map(plans_of).collect()
}

fn has_backup(tables: &Tables, source: &Source) -> bool {
    source.run.volumes.iter().any(|volume| {
        let key = status_key(Kind::Volumes, &volume.name, volume.slot);
        get_readable::<BackupStatus>(tables, &key).is_some_and(|status| status.last.is_some())
    })
}

fn plans_of(source: &Source) -> impl Iterator<Item = Plan> {
    source.users.iter().filter_map(|user| {
        let policy = user.policy.as_deref()?.clone();
        let drill = Drill {
            slot: source.run.volumes[0].slot,
            options: Some(policy.drill),
            ..Default::default()
        };
        let run = BackupRun {
            kind: Kind::Drill.into(),
            service_name: user.name().to_owned(),
            stack: source.run.stack.clone(),
            node_id: source.run.node_id.clone(),
            hostname: source.run.hostname.clone(),
            timeout_seconds: source.run.timeout_seconds,
            drill: Some(drill),
            ..Default::default()
        };
        Some(Plan { run, schedule: policy.drill_schedule })
    })
}

impl Backups {
    /// Starts drills now.
    pub async fn start_drills(&self, request: &StartDrillsRequest) -> Result<BackupRuns> {
        self.repository()?;

        let view = self.volumes.store.view();
        let sources = sources::all(&view);
        let mut plans = Vec::new();
        let mut unknown = Vec::from_iter(&request.names);
        for source in &sources {
            for plan in plans_of(source) {
                let is_named =
                    |name: &String| *name == plan.run.service_name || source.run.concerns(name);
                unknown.retain(|name| !is_named(name));
                if request.names.is_empty() || request.names.iter().any(is_named) {
                    plans.push(plan);
                }
            }
        }

        if let Some(name) = unknown.first() {
            let what = if service(&view, name).is_some() { "service" } else { "service or volume" };
            return refuse(format!(
                "no {what} {} has backups of its own; see 'skep backup status'",
                bare(name)
            ));
        }
        if plans.is_empty() {
            return refuse("no service has backups; give one the label skep.volume-backup");
        }
        drop(view);

        // Options in the request override those of each planned drill.
        let given = request.options.clone().unwrap_or_default();
        for drill in plans.iter_mut().filter_map(|plan| plan.run.drill.as_mut()) {
            override_options(drill.options.get_or_insert_default(), &given);
        }
        self.start_now(plans, None).await
    }
}

fn override_options(options: &mut DrillOptions, given: &DrillOptions) {
    for (field, given) in [(&mut options.command, &given.command), (&mut options.load, &given.load)]
    {
        if !given.is_empty() {
            field.clone_from(given);
        }
    }
    if given.timeout_seconds > 0 {
        options.timeout_seconds = given.timeout_seconds;
    }
}

impl Runner {
    pub(crate) async fn drill(&mut self) -> Result<()> {
        self.backups.volumes.check_node(&self.run.node_id)?;
        let catalog = self.backups.catalog().await?;
        let choice = Choice::new(&self.store().view(), catalog)?;
        let (source, user) = subject(&choice.sources, &self.run)?;
        let left_out = container::oversized(&choice, source, self.room_beside_dump(source).await?);
        let view = self.store().view();
        let backups = container::backups(&choice, source, user, &left_out)?;
        let options = self.run.drill.as_ref().and_then(|drill| drill.options.clone());
        let mut command =
            container::command(&view, user, backups.clone(), options.unwrap_or_default())?;
        drop(view);

        let transfer_id = self.new_id();
        self.begin(|_, run| {
            run.transfer_id = transfer_id;
            run.drill.get_or_insert_default().backups = backups;
            enter(run, Phase::Running);
            Ok(())
        })
        .await?;
        let worker_id = self.make_readable(&mut command.backups).await?;
        let files = command.files.clone();
        let part = ResticCommand { drill: Some(command), ..Default::default() };
        let command = self.command(Action::Drill, &self.drill_name(), &worker_id, part).await?;
        let Some(mut result) = self.transfer(command).await?.drill else {
            return refuse(format!("node {} has sent no result", self.run.hostname));
        };
        for text in [&mut result.failure, &mut result.proof] {
            container::hide_secrets(text, &files);
        }
        let without = format!(
            "without {}, which the last backup lacks or the node has no room for",
            left_out.join(", ")
        );
        if !left_out.is_empty() {
            result.proof = format!("{}; it has run {without}", result.proof);
        }
        let failure = result.failure.clone();
        self.set(|run| run.drill.get_or_insert_default().result = Some(result)).await?;
        if failure.is_empty() {
            return Ok(());
        }
        // Data was left out of the container, so the failure cannot be blamed on the backup.
        if !left_out.is_empty() {
            return refuse(format!("{without}, {failure}; see 'skep backup status'"));
        }
        let id = tried(&self.run).next().map_or("", Backup::short_id);
        Err(VolumeError::Backup(BackupFailure::Unusable, format!("on backup {id}, {failure}")))
    }

    /// Returns the free bytes on the node if the source has both a dump and files. Otherwise
    /// returns `u64::MAX` without asking the node.
    async fn room_beside_dump(&self, source: &Source) -> Result<u64> {
        match source.files().first() {
            Some(files) if source.run.mode() == Mode::Command => {
                let disk = self.backups.volumes.inspect(&self.run.node_id, &files.name).await?;
                Ok(disk.free_bytes.saturating_sub(disk.kept_bytes))
            }
            _ => Ok(u64::MAX),
        }
    }

    /// Returns the name of the drill's transfer on the node. The name is unique, so that the drill
    /// does not abort the transfer of a backup or a move.
    pub(crate) fn drill_name(&self) -> String {
        format!("skep-drill-{}", self.run.number)
    }
}

/// Returns the data that the drill tests, and the task that uses that data.
fn subject<'s>(sources: &'s [Source], run: &BackupRun) -> Result<(&'s Source, &'s User)> {
    for source in sources.iter().filter(|source| source.run.volumes[0].slot == run.drill_slot()) {
        if let Some(user) = source.users.iter().find(|user| user.name() == run.service_name) {
            return Ok((source, user));
        }
    }
    refuse(format!("{} no longer has backups", run.service_name))
}

/// Returns the backups that the drill tests. Backups from other runs only complete the container's
/// data.
fn tried(run: &BackupRun) -> impl Iterator<Item = &Backup> {
    let backups = run.drill.as_ref().map_or(&[][..], |drill| &drill.backups);
    backups.iter().filter(|backup| backup.is_of_same_run(&backups[0]))
}

/// Stores which backup a drill has proven or has failed on, also without a schedule.
pub fn record(tx: &mut Tx, run: &BackupRun) -> Result<()> {
    // A drill that could not be run says nothing about the backup.
    if run.phase() != Phase::Done && run.failure() != BackupFailure::Unusable {
        return Ok(());
    }
    let key = status_key(Kind::Drill, &run.service_name, run.drill_slot());
    let mut status = BackupStatus {
        kind: Kind::Drill.into(),
        service_name: run.service_name.clone(),
        slot: run.drill_slot(),
        drilled_volumes: tried(run).map(|backup| backup.volume.clone()).collect(),
        ..get_readable(tx, &key).unwrap_or_default()
    };

    let ids = Vec::from_iter(tried(run).map(|backup| backup.id.clone()));
    status.failed_backup_ids.retain(|id| !ids.contains(id));
    if run.phase() != Phase::Done {
        status.last.take_if(|proven| ids.contains(&proven.id));
        status.failed_backup_ids.extend(ids);
        let excess = status.failed_backup_ids.len().saturating_sub(FAILED_BACKUPS_MAX);
        status.failed_backup_ids.drain(..excess);
    } else {
        let result = run.drill.as_ref().and_then(|drill| drill.result.as_ref());
        status.restore_millis = result.map_or(0, |result| result.restore_millis);
        // A backup is proven only if the service has run on it. Cleanups keep the last proven one.
        let is_files_only = result.is_some_and(|result| result.is_files_only);
        if !is_files_only {
            status.last = tried(run).next().cloned();
        }
    }
    Ok(repair(tx, &status)?.apply(tx)?)
}
