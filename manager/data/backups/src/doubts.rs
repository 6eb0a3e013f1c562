//! Data that may be better than the backup that a restore has chosen: kept data, old copies, and
//! the backups of other lines of descent of the swarm. Pure.

use std::collections::BTreeSet;

use skep_diagnosis::finding::shortened;
use skep_objects::{node::is_down_or_removed, service::update_phase::UpdatePhase};
use skep_placement::{copies, pins};
use skep_proto::{
    skep::{Backup, BackupRun, backup::Kind},
    swarmkit::Node,
};
use skep_records::{ReadResult as _, volumes::hostname};
use skep_resource_usage::Samples;
use skep_restic::{
    catalog::{is_of_same_cluster, series},
    history::have_diverged,
    workers,
};
use skep_store::Tables;
use skep_volumes::{kept, users};

use crate::{choice::Choice, restore::former_node};

/// Returns a sentence for each doubt about the backups that a restore uses.
pub fn of_run(tables: &Tables, samples: &Samples, choice: &Choice, run: &BackupRun) -> Vec<String> {
    let mut doubts = BTreeSet::new();
    for backup in run.volumes.iter().filter_map(|volume| volume.backup.as_ref()) {
        doubts.extend(shrunk(backup));
        doubts.extend(failed_drill(tables, backup));
        doubts.extend(other_line(choice, backup));
        doubts.extend(newer_but_gone(choice, backup));
        // A restore under another name replaces nothing.
        if run.concerns(&backup.volume) {
            doubts.extend(kept_data(tables, samples, backup));
            doubts.extend(old_copy(tables, run, backup));
        }
    }
    doubts.extend(lost_node(tables, run));
    doubts.extend(failed_updates(tables, run));
    doubts.into_iter().collect()
}

fn shrunk(backup: &Backup) -> Option<String> {
    if backup.shrunk_from_bytes == 0 {
        return None;
    }
    Some(format!(
        "backup {} is much smaller than an earlier one; see 'skep backup ls {}'",
        backup.short_id(),
        backup.volume
    ))
}

fn newer_but_gone(choice: &Choice, backup: &Backup) -> Option<String> {
    let gone = choice.catalog.newer_but_gone(backup)?;
    let place = match &*gone.worker_id {
        "" => "the repository".to_owned(),
        id => format!("the folder {}, which may be missing", workers::folder(id)),
    };
    Some(format!(
        "{} was also saved at {}, after backup {}, but that backup is gone from {place}",
        gone.service_name,
        jiff::Timestamp::from_second(gone.created_at).unwrap_or_default(),
        backup.short_id()
    ))
}

fn failed_drill(tables: &Tables, backup: &Backup) -> Option<String> {
    let statuses = skep_records::backups::statuses(tables);
    if statuses.iter().any(|status| status.failed_backup_ids.contains(&backup.id)) {
        return Some(format!(
            "the last drill on backup {} has failed; 'skep backup ls {}' shows if another one is proven",
            backup.short_id(),
            backup.volume
        ));
    }

    // A backup that a drill has proven stays proven, also if the drill of another one fails.
    if backup.is_proven {
        return None;
    }
    let failed = skep_objects::backups::backup_verdict::failed_drills(&statuses);
    if !failed.contains(&(backup.volume.clone(), backup.slot)) {
        return None;
    }
    Some(format!(
        "the last drill on a backup of {0} has failed; 'skep backup ls {0}' shows if an earlier one is proven",
        backup.volume
    ))
}

/// Names the newest backup of another line that may be better. Another line is a copy of the swarm,
/// its original, or a swarm that was restored from it.
fn other_line(choice: &Choice, backup: &Backup) -> Option<String> {
    let rivals = choice.catalog.backups.iter().filter(|other| may_be_better(choice, other, backup));
    let other = rivals.max_by_key(|other| other.created_at)?;
    Some(format!(
        "another copy of this swarm, with the machines {}, has saved {} at {}; '--id {}' restores that",
        shortened(&Vec::from_iter(choice.catalog.machines(other))),
        other.volume,
        jiff::Timestamp::from_second(other.created_at).unwrap_or_default(),
        other.short_id()
    ))
}

/// Whether `other` is from another line of the swarm, and may have writes that `chosen` lacks.
fn may_be_better(choice: &Choice, other: &Backup, chosen: &Backup) -> bool {
    let has_present_name = |backup: &Backup| choice.swarms.first() == Some(&backup.swarm);
    // This swarm has made it, so it is from no other line.
    if has_present_name(other) && !other.is_foreign {
        return false;
    }
    // A backup of another volume, or of an unrelated swarm, has different data.
    if series(other) != series(chosen) || !is_of_same_cluster(other, chosen) {
        return false;
    }
    // A copy of a machine keeps the name of the swarm. A restored swarm gets a new name.
    let has_same_name = other.swarm == chosen.swarm;
    let is_of_copy = has_same_name
        && (other.is_foreign != chosen.is_foreign
            || have_diverged(&other.history, &chosen.history));
    if other.created_at >= chosen.created_at {
        return is_of_copy || !has_same_name;
    }
    // After a restore of the swarm, an older backup counts too. It must be from a copy that the
    // restored state does not know of, and so has not marked as foreign.
    let was_restored_since = !has_present_name(chosen);
    was_restored_since && is_of_copy && !other.is_foreign
}

fn kept_data(tables: &Tables, samples: &Samples, backup: &Backup) -> Option<String> {
    let name = &backup.volume;
    let mut kept = kept::list(tables, samples, std::slice::from_ref(name));
    kept.retain(|kept| backup.created_at <= kept.kept_at.unwrap_or_default().seconds);
    if kept.is_empty() {
        return None;
    }
    let how = if kept.iter().any(|kept| kept.is_removed) { "removed" } else { "replaced" };
    Some(format!(
        "volume {name} was {how} after this backup, and its data is still kept; \
         'skep volume restore --kept {name}' brings that back"
    ))
}

/// Names a node that still has the volume from before a move, if the move came after the backup.
fn old_copy(tables: &Tables, run: &BackupRun, backup: &Backup) -> Option<String> {
    let name = &backup.volume;
    let pin = pins::get(tables, name, former_node(run).unwrap_or(&run.node_id));
    // A generation is at least the time at which the data has left its former node.
    let moved_at = pin.unreadable_as_absent()?.data?.generation;
    if moved_at.cast_signed() <= backup.created_at {
        return None;
    }
    let [_, node_id] = copies::keys(tables).find(|[volume, node_id]| {
        volume == name
            && tables.get_text::<Node>(node_id).is_some()
            && copies::is_old(tables, name, node_id) == Ok(true)
    })?;
    Some(format!(
        "{} has an old copy of volume {name}, which may be newer than this backup; \
         see 'skep volume ls {name}'",
        hostname(tables, &node_id)
    ))
}

fn lost_node(tables: &Tables, run: &BackupRun) -> Option<String> {
    let node_id = former_node(run)?;
    // Only a node that is still in the swarm can return with its data.
    let is_removed = tables.get_text::<Node>(node_id).is_none();
    if is_removed || !is_down_or_removed(tables, node_id) {
        return None;
    }
    Some(format!(
        "{} is down, and may have newer data of {}; if it returns, that is an old copy",
        run.from_hostname,
        run.names().join(", ")
    ))
}

/// Names the services whose failed image may start on restored files, and migrate them again. A
/// dump is checked with the image that starts.
fn failed_updates(tables: &Tables, run: &BackupRun) -> Vec<String> {
    let backups = run.volumes.iter().filter_map(|volume| Some((volume, volume.backup.as_ref()?)));
    let files = backups.filter(|(_, backup)| backup.kind() == Kind::Files);
    let names = Vec::from_iter(files.map(|(volume, _)| volume.name.clone()));

    let mut users = users::of_volumes(tables, &names, former_node(run).unwrap_or(&run.node_id));
    users.retain(|user| UpdatePhase::of(&user.service).has_failed());
    let describe = |user: &users::User| {
        format!(
            "the update of {} has failed, and its new image may start on the restored data; to prevent that, first roll it back",
            user.name()
        )
    };
    users.iter().map(describe).collect()
}
