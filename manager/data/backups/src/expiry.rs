//! Decides which backups a cleanup removes. This module does no I/O.
//!
//! A backup expires only if all of this holds:
//!
//! 1. This swarm has made it, under its present name.
//! 2. A service of the stack that has made it still backs its volume up. The state needs none.
//! 3. No drill has found its volume unusable, unless a later one has passed or that was accepted.
//! 4. The `retention` does not keep it.
//! 5. All other backups of its run expire too.
//! 6. Its run is neither the last one of a volume, nor the last one that a drill has proven.
//!
//! The cleanup removes nothing while the repository has damage or unaccepted foreign backups.

use std::collections::{BTreeMap, BTreeSet};

use skep_objects::backups::{Retention, backup_verdict::failed_drills};
use skep_proto::skep::{Backup, BackupStatus, backup_run::Kind};
use skep_records::{backups::statuses, list};
use skep_restic::catalog::{Catalog, Series, series};
use skep_store::Tables;
use skep_volumes::Result;

use crate::{retention, sources, stored_repository, swarm_name};

/// What a cleanup removes. It has only backups that this swarm made under its current name.
pub struct Obsolete<'c> {
    pub expired: Vec<&'c Backup>,
    /// The snapshots of failed runs that a complete run has followed.
    pub incomplete: Vec<&'c Backup>,
    /// The copies that restores and drills have left. Their originals may be of any swarm.
    pub copies: Vec<&'c Backup>,
}

/// The expiry rule for the backups of one volume and slot.
struct Rule {
    keep: Retention,
    /// The stack that backs the volume up now.
    stack: String,
}

pub fn obsolete<'c>(tables: &Tables, catalog: &'c Catalog, now: i64) -> Result<Obsolete<'c>> {
    let swarm = swarm_name(tables)?;
    // The backups of other swarms and of copies of this one may have the data that matters.
    let is_own = |backup: &&'c Backup| backup.swarm == swarm && !backup.is_foreign;
    let mut by_series: BTreeMap<Series<'c>, Vec<&Backup>> = BTreeMap::new();
    for backup in catalog.backups.iter().filter(is_own) {
        by_series.entry(series(backup)).or_default().push(backup);
    }
    let drills: Vec<BackupStatus> =
        list(tables, &[Kind::Drill.word()]).collect::<std::result::Result<_, _>>()?;
    let mut rules = rules(tables)?;
    // After a failed drill, an old backup may be the only one that works.
    for volume in failed_drills(&drills) {
        rules.remove(&volume);
    }

    let mut expired = Vec::new();
    for ((_, volume, slot), backups) in &by_series {
        // Without a rule, all backups of the volume stay.
        let Some(rule) = rules.get(&((*volume).to_owned(), *slot)) else { continue };
        // A stack that takes the name of a removed stack's volume must not delete its backups.
        let mut of_stack = backups.clone();
        of_stack.retain(|backup| catalog.is_of_stack(backup, &rule.stack));
        expired.extend(retention::not_kept(&of_stack, rule.keep, now));
    }
    spare_needed_runs(tables, catalog, &mut expired);

    let mut incomplete = Vec::new();
    for snapshot in catalog.unconfirmed.iter().filter(is_own) {
        // An incomplete snapshot stays as long as it is newer than each backup of its volume.
        let newest = by_series.get(&series(snapshot)).and_then(|backups| backups.first());
        if newest.is_some_and(|newest| newest.number >= snapshot.number) {
            incomplete.push(snapshot);
        }
    }

    // Another swarm may be restoring from a copy in the repository of its worker.
    let worker_ids = BTreeSet::from_iter(stored_repository(tables)?.worker_ids);
    let is_here =
        |copy: &&Backup| copy.worker_id.is_empty() || worker_ids.contains(&copy.worker_id);
    let copies = catalog.copies.iter().filter(is_here).collect();
    Ok(Obsolete { expired, incomplete, copies })
}

/// Takes the backups out of `expired` whose run is still needed. The volumes of a run are restored
/// together, so a run expires only as a whole.
fn spare_needed_runs(tables: &Tables, catalog: &Catalog, expired: &mut Vec<&Backup>) {
    let expired_ids: BTreeSet<_> = expired.iter().map(|backup| &backup.id).collect();
    let kept = catalog.backups.iter().filter(|backup| !expired_ids.contains(&backup.id));
    // The status of a volume has its last backup, and the status of a drill the last proven one.
    let statuses = statuses(tables);
    let last_or_proven = statuses.iter().filter_map(|status| status.last.as_ref());
    let needed_runs: BTreeSet<_> = kept.chain(last_or_proven).map(Backup::run).collect();
    expired.retain(|backup| !needed_runs.contains(&backup.run()));
}

/// Returns the expiry rule for each volume and slot that has a backup label, and for the swarm's
/// state.
fn rules(tables: &Tables) -> Result<BTreeMap<(String, u64), Rule>> {
    let settings = stored_repository(tables)?.settings.unwrap_or_default();
    let mut rules = BTreeMap::new();
    // The backups of the state have no volume, no slot and no stack.
    if let Ok(keep) = Retention::parse(&settings.keep) {
        rules.insert((String::new(), 0), Rule { keep, stack: String::new() });
    }
    for source in sources::all(tables) {
        for volume in source.run.volumes {
            let rule = Rule { keep: source.keep, stack: source.run.stack.clone() };
            rules.insert((volume.name, volume.slot), rule);
        }
    }
    Ok(rules)
}
