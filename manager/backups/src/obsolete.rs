//! What a cleanup removes. Pure.
//!
//! A run expires only as a whole, when the retention keeps none of its parts. The newest proven run
//! of a service stays, and so do all its runs while its last drill has failed.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::{backup_verdict::failed_drills, backups::Retention};
use skep_proto::skep::{Backup, BackupStatus, backup_run::Kind};
use skep_resources::{backups::statuses, list};
use skep_restic::catalog::{Catalog, Series, series};
use skep_store::Tables;
use skep_volumes::Result;

use crate::{retention, sources, stored_repository, swarm_name};

/// Only backups that this swarm has made under its present name.
pub struct Obsolete<'c> {
    pub expired: Vec<&'c Backup>,
    /// Of failed runs that a complete one has followed.
    pub incomplete: Vec<&'c Backup>,
}

pub fn obsolete<'c>(tables: &Tables, catalog: &'c Catalog, now: i64) -> Result<Obsolete<'c>> {
    let swarm = swarm_name(tables)?;
    let is_own = |backup: &&'c Backup| backup.swarm == swarm && !backup.is_foreign;
    let mut all: BTreeMap<Series<'c>, Vec<&Backup>> = BTreeMap::new();
    for backup in catalog.backups.iter().filter(is_own) {
        all.entry(series(backup)).or_default().push(backup);
    }
    let drills: Vec<BackupStatus> =
        list(tables, &[Kind::Drill.word()]).collect::<std::result::Result<_, _>>()?;
    let mut rules = rules(tables)?;
    for volume in failed_drills(&drills) {
        rules.remove(&volume);
    }

    let mut expired = Vec::new();
    for ((_, volume, slot), backups) in &all {
        if let Some((keep, stack)) = rules.get(&((*volume).to_owned(), *slot)) {
            // A stack that takes the name of a removed stack's volume must not delete its backups.
            let mut of_stack = backups.clone();
            of_stack.retain(|backup| catalog.is_of_stack(backup, stack));
            expired.extend(retention::expired(&of_stack, *keep, now));
        }
    }
    let expired_ids = BTreeSet::from_iter(expired.iter().map(|backup| &backup.id));
    let kept = catalog.backups.iter().filter(|backup| !expired_ids.contains(&backup.id));
    let statuses = statuses(tables);
    let last_or_proven = statuses.iter().filter_map(|status| status.last.as_ref());
    let kept_runs = BTreeSet::from_iter(kept.chain(last_or_proven).map(Backup::run));
    expired.retain(|backup| !kept_runs.contains(&backup.run()));

    let is_followed = |snapshot: &&'c Backup| {
        let newest = all.get(&series(snapshot)).and_then(|backups| backups.first());
        newest.is_some_and(|newest| newest.number >= snapshot.number)
    };
    let incomplete = catalog.unconfirmed.iter().filter(is_own).filter(is_followed).collect();
    Ok(Obsolete { expired, incomplete })
}

/// The retention and the stack for each volume and slot that has a label, and for the state.
fn rules(tables: &Tables) -> Result<BTreeMap<(String, u64), (Retention, String)>> {
    let settings = stored_repository(tables)?.settings.unwrap_or_default();
    let mut rules = BTreeMap::new();
    if let Ok(keep) = Retention::parse(&settings.keep) {
        rules.insert((String::new(), 0), (keep, String::new()));
    }
    for source in sources::all(tables) {
        for volume in source.run.volumes {
            rules.insert((volume.name, volume.slot), (source.keep, source.run.stack.clone()));
        }
    }
    Ok(rules)
}
