//! Which long work excludes which. Pure.
//!
//! Each open record derives its claims, so nothing is stored for them. Work starts only in a
//! transaction in which nothing blocks it:
//!
//! - Started work blocks all that conflicts with it.
//! - Waiting work blocks only work of a later `Rank`, so no two wait for each other.
//! - Started work waits only for its own steps: an image update for its backups, and a backup for
//!   its snapshot. A step is blocked by nothing that waits for its parent.
//!
//! How much work of one kind runs at a time is not decided here, but in the queue of that kind.

#[cfg(test)]
mod tests;

use skep_proto::skep::{
    BackupRun, Deployment, ImageUpdate, MachineStop, RebootRound, VolumeOperation, backup_run,
    image_update, reboot_round, volume_operation,
};
use skep_store::Tables;

use self::Mode::{Exclusive, Immediate, Shared};
use crate::{deployment::is_unfinished, image_updates, list_readable, reboots, runs};

/// What work can claim. Nodes are given by their ID.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Resource {
    /// Each machine. Data passes through the leader, which may be any of them.
    Machines,
    /// One machine. Work on the leader alone has an empty ID.
    Machine(String),
    /// The disk space and the bandwidth that a node has for a copy of volumes.
    Copy(String),
    /// A volume or a host path, by its node and its name.
    Volume(String, String),
    Stack(String),
    Service(String),
    /// All sites behind the proxy. If one fails, it must be clear which update has broken it.
    Sites,
    Repository,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Shared,
    Exclusive,
    /// The claim waits for nothing. For other work it counts as shared.
    Immediate,
}

/// The order in which waiting work has its turn: first what somebody waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A snapshot or an import of a run that has started.
    Step,
    Deployment,
    Restore,
    VolumeOperation,
    Backup,
    ImageUpdate,
    Reboot,
}

/// The claims of one record.
#[derive(Clone, Debug)]
pub struct Work {
    /// Says what the work does, as a reason for other work to wait.
    pub description: String,
    pub has_started: bool,
    rank: Rank,
    claims: Vec<(Resource, Mode)>,
}

impl Work {
    /// A deployment waits for no other kind of work, because it may be the fix.
    fn of_deployment(Deployment { stack, .. }: &Deployment) -> Work {
        Work {
            description: format!("stack {stack} is being deployed"),
            has_started: true,
            rank: Rank::Deployment,
            claims: vec![
                (Resource::Machines, Immediate),
                (Resource::Stack(stack.clone()), Immediate),
            ],
        }
    }

    pub fn of_backup(run: &BackupRun) -> Work {
        use backup_run::{Kind, Phase};
        let mut claims = vec![(Resource::Machine(run.node_id.clone()), Shared)];
        for node_id in [&run.node_id, &run.from_node_id].into_iter().filter(|id| !id.is_empty()) {
            claims.extend(volumes(node_id, &run.names(), Exclusive));
        }
        claims.extend(match (run.kind(), run.phase()) {
            // A local copy can take hours. Its upload then waits for a cleanup that has begun.
            (_, Phase::Copying) => None,
            (Kind::Cleanup, _) => Some((Resource::Repository, Exclusive)),
            (Kind::Restore, _) => Some((Resource::Repository, Immediate)),
            _ => Some((Resource::Repository, Shared)),
        });
        // Like a deployment, a restore may be the fix, so it waits for no update.
        let is_restore = run.kind() == Kind::Restore;
        if is_restore {
            claims.extend(services(&run.stack, &run.stopped_service_names, Immediate));
        }
        let rank = if is_restore { Rank::Restore } else { Rank::Backup };
        let description = format!("{} has not ended", run.title());
        Work { description, has_started: run.started_at > 0, rank, claims }
    }

    pub fn of_operation(operation: &VolumeOperation) -> Work {
        use volume_operation::{Kind, Phase};
        // A step of a backup or a restore has the claims of its run, also after that has ended.
        let [on_machine, on_volume] =
            if operation.is_for_backup { [Immediate; 2] } else { [Shared, Exclusive] };
        let is_copy = matches!(operation.kind(), Kind::Move | Kind::Snapshot);
        let mut claims = Vec::new();
        for node_id in [&operation.node_id, &operation.to_node_id] {
            claims.push((Resource::Machine(node_id.clone()), on_machine));
            claims.extend(volumes(node_id, &operation.volumes, on_volume));
            claims.extend(is_copy.then(|| (Resource::Copy(node_id.clone()), Exclusive)));
        }
        Work {
            description: "a volume is being moved or copied".to_owned(),
            has_started: operation.phase() != Phase::Preparing,
            rank: if operation.is_for_backup { Rank::Step } else { Rank::VolumeOperation },
            claims,
        }
    }

    pub fn of_update(tables: &Tables, update: &ImageUpdate) -> Work {
        let on_sites = if image_updates::is_of_proxy(tables, update) { Exclusive } else { Shared };
        let mut claims = vec![(Resource::Machines, Shared), (Resource::Sites, on_sites)];
        let names = update.services.iter().map(|service| &service.name);
        claims.extend(services(&update.stack, names, Exclusive));
        Work {
            description: format!("{} is being updated", image_updates::service_names(update)),
            has_started: update.phase() != image_update::Phase::Waiting,
            rank: Rank::ImageUpdate,
            claims,
        }
    }

    /// A round has its claim only during the turn of a machine, so other work runs between two.
    pub fn of_round(round: &RebootRound) -> Work {
        Work::of_restart(Resource::Machines, round.phase() != reboot_round::Phase::Waiting)
    }

    fn of_restart(machines: Resource, has_started: bool) -> Work {
        let description = "a machine is restarting".to_owned();
        Work { description, has_started, rank: Rank::Reboot, claims: vec![(machines, Exclusive)] }
    }

    /// Returns the first of `others` that keeps this work from starting.
    pub fn blocker_among<'w>(&self, others: &'w [Work]) -> Option<&'w Work> {
        let is_blocked = |other: &Work| {
            self.claims.iter().any(|wanted| other.claims.iter().any(|held| conflict(wanted, held)))
        };
        others
            .iter()
            .find(|other| (other.has_started || other.rank < self.rank) && is_blocked(other))
    }

    /// Says why this work must not start now, at a time in Unix seconds.
    pub fn blocker(&self, tables: &Tables, now: i64) -> Option<String> {
        let mut others = open_work(tables, now);
        // A swarm can have thousands of deployments, so only those that can conflict are read.
        for claim in &self.claims {
            let key = match claim {
                (Resource::Machines, Exclusive) => Vec::new(),
                (Resource::Stack(stack), Exclusive) => vec![stack.as_str()],
                _ => continue,
            };
            let unfinished = list_readable::<Deployment>(tables, &key).filter(is_unfinished);
            others.extend(unfinished.map(|deployment| Work::of_deployment(&deployment)));
        }
        self.blocker_among(&others).map(|other| other.description.clone())
    }
}

/// Lists the work that has not ended, apart from deployments. No leader works on a record that it
/// cannot read, so such a record claims nothing.
pub fn open_work(tables: &Tables, now: i64) -> Vec<Work> {
    // A machine that is late or turned off has no claim, because a restore may have to replace it.
    let stops = list_readable::<MachineStop>(tables, &[]);
    let stops = stops.filter(|stop| stop.returned_at == 0 && reboots::is_on_time(stop, now));
    let mut all =
        Vec::from_iter(stops.map(|stop| Work::of_restart(Resource::Machine(stop.node_id), true)));
    all.extend(runs::open(tables).iter().map(Work::of_round));
    all.extend(runs::open(tables).iter().map(Work::of_backup));
    all.extend(runs::open(tables).iter().map(Work::of_operation));
    all.extend(runs::open(tables).iter().map(|update| Work::of_update(tables, update)));
    all
}

/// Claims services by their names, and their stack if they have one.
fn services<'n>(
    stack: &str,
    names: impl IntoIterator<Item = &'n String>,
    mode: Mode,
) -> Vec<(Resource, Mode)> {
    let stack = (!stack.is_empty()).then(|| Resource::Stack(stack.to_owned()));
    let services = names.into_iter().cloned().map(Resource::Service);
    services.chain(stack).map(|resource| (resource, mode)).collect()
}

fn volumes(node_id: &str, names: &[String], mode: Mode) -> Vec<(Resource, Mode)> {
    names.iter().map(|name| (Resource::Volume(node_id.to_owned(), name.clone()), mode)).collect()
}

fn conflict(
    (wanted, wanted_mode): &(Resource, Mode),
    (held, held_mode): &(Resource, Mode),
) -> bool {
    use Resource::{Machine, Machines};
    let overlap =
        wanted == held || matches!((wanted, held), (Machines, Machine(_)) | (Machine(_), Machines));
    overlap && matches!((wanted_mode, held_mode), (Exclusive, _) | (Shared, Exclusive))
}
