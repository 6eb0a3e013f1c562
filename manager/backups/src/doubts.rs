//! Data that may be better than the backup that a restore has chosen: kept data, old copies, and
//! the backups of other lines of descent of the swarm. Pure.

use std::collections::BTreeSet;

use skep_diagnosis::finding::shortened;
use skep_objects::node::is_down_or_removed;
use skep_placement::{copies, pins};
use skep_proto::{
    skep::{Backup, BackupRun},
    swarmkit::Node,
};
use skep_resources::{ReadResult as _, volumes::hostname};
use skep_restic::{
    catalog::{is_of_same_cluster, series},
    history::have_diverged,
};
use skep_store::Tables;
use skep_usage::Samples;
use skep_volumes::kept;

use crate::{choice::Choice, restore::former_node};

/// A sentence for each doubt about a restore.
pub fn of_run(tables: &Tables, samples: &Samples, choice: &Choice, run: &BackupRun) -> Vec<String> {
    let mut doubts = BTreeSet::new();
    for backup in run.volumes.iter().filter_map(|volume| volume.backup.as_ref()) {
        doubts.extend(shrunk(backup));
        doubts.extend(failed_drill(tables, backup));
        doubts.extend(other_line(choice, backup));
        // A restore under another name replaces nothing.
        if run.concerns(&backup.volume) {
            doubts.extend(kept_data(tables, samples, backup));
            doubts.extend(old_copy(tables, run, backup));
        }
    }
    doubts.extend(lost_node(tables, run));
    doubts.into_iter().collect()
}

fn shrunk(backup: &Backup) -> Option<String> {
    (backup.shrunk_from_bytes > 0).then(|| {
        format!(
            "backup {} is much smaller than an earlier one; see 'skep backup ls {}'",
            backup.short_id(),
            backup.volume
        )
    })
}

fn failed_drill(tables: &Tables, backup: &Backup) -> Option<String> {
    let statuses = skep_resources::backups::statuses(tables);
    let failed = skep_objects::backup_verdict::failed_drills(&statuses);
    (!backup.is_proven && failed.contains(&(backup.volume.clone(), backup.slot))).then(|| {
        format!(
            "the last drill on a backup of {0} has failed; 'skep backup ls {0}' shows if an earlier one is proven",
            backup.volume
        )
    })
}

/// The newest backup that a copy of the swarm, its original, or a swarm that was restored from it,
/// has made later. After a restore of the swarm, an older one counts too if it is from a copy that
/// the restored state does not know of.
fn other_line(choice: &Choice, backup: &Backup) -> Option<String> {
    let is_from_before = choice.swarms.first() != Some(&backup.swarm);
    let is_rival = |other: &&Backup| {
        let is_of_copy = other.swarm == backup.swarm
            && (other.is_foreign != backup.is_foreign
                || have_diverged(&other.history, &backup.history));
        let is_newer = other.created_at >= backup.created_at;
        let is_own = choice.swarms.first() == Some(&other.swarm) && !other.is_foreign;
        !is_own
            && series(other) == series(backup)
            && is_of_same_cluster(other, backup)
            && (is_newer && (is_of_copy || other.swarm != backup.swarm)
                || is_from_before && is_of_copy && !other.is_foreign)
    };
    let rivals = choice.catalog.backups.iter().filter(is_rival);
    let other = rivals.max_by_key(|other| other.created_at)?;
    Some(format!(
        "another line of this swarm, with the machines {}, has saved {} at {}; '--id {}' restores that",
        shortened(&Vec::from_iter(choice.catalog.machines(other))),
        other.volume,
        jiff::Timestamp::from_second(other.created_at).unwrap_or_default(),
        other.short_id()
    ))
}

fn kept_data(tables: &Tables, samples: &Samples, backup: &Backup) -> Option<String> {
    let name = &backup.volume;
    let mut kept = kept::list(tables, samples, std::slice::from_ref(name));
    kept.retain(|kept| backup.created_at <= kept.kept_at.unwrap_or_default().seconds);
    let how = if kept.iter().any(|kept| kept.is_removed) { "removed" } else { "replaced" };
    (!kept.is_empty()).then(|| {
        format!(
            "volume {name} was {how} after this backup, and its data is still kept; \
             'skep volume restore --kept {name}' brings that back"
        )
    })
}

/// A generation is at least the time at which the data has left its former node.
fn old_copy(tables: &Tables, run: &BackupRun, backup: &Backup) -> Option<String> {
    let name = &backup.volume;
    let pin = pins::get(tables, name, former_node(run).unwrap_or(&run.node_id));
    let moved_at = pin.unreadable_as_absent()?.data?.generation;
    let is_old = |[volume, node_id]: &[String; 2]| {
        volume == name
            && tables.get_text::<Node>(node_id).is_some()
            && copies::is_old(tables, name, node_id) == Ok(true)
    };
    let [_, node_id] = copies::keys(tables).find(is_old)?;
    (moved_at.cast_signed() > backup.created_at).then(|| {
        format!(
            "{} has an old copy of volume {name}, which may be newer than this backup; \
             see 'skep volume ls {name}'",
            hostname(tables, &node_id)
        )
    })
}

fn lost_node(tables: &Tables, run: &BackupRun) -> Option<String> {
    let node_id = former_node(run)?;
    (is_down_or_removed(tables, node_id) && tables.get_text::<Node>(node_id).is_some()).then(|| {
        format!(
            "{} is down, and may have newer data of {}; if it returns, that is an old copy",
            run.from_hostname,
            run.names().join(", ")
        )
    })
}
