//! Which snapshots of a repository are backups. Pure.
//!
//! restic also saves a snapshot if it could not read all files, or if the input broke off. So a
//! snapshot counts only when the leader has saved a receipt for it: a second, tiny snapshot, whose
//! tags have the size. Both have the same `attempt` tag, which also survives `restic copy`.
//! A receipt also says how many snapshots its run has. None of them counts until all have receipts.
//! If a repair of the repository removes one of them later, the others still count.
//!
//! Receipts are in the main repository, which no worker can open. A worker chooses what its own
//! repository has. So the receipt of such a snapshot names the worker, and has a digest of the
//! snapshot's tags.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use aws_lc_rs::digest::{SHA256, digest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use skep_proto::{
    ids::matches_prefix,
    skep::{Backup, BackupStamp, backup::Kind},
};

use crate::{Snapshot, history};

/// The tag of all snapshots that Skep saves.
pub const TAG: &str = "skep";
/// The file in the snapshot of a dump.
pub const DUMP_FILE: &str = "dump";
/// The file in the snapshot of a swarm's state.
pub const SWARM_FILE: &str = "swarm.backup";
const HOST_PREFIX: &str = "skep-";
const RECEIPT_TAG: &str = "receipt";
const PARTIAL_TAG: &str = "partial";
const INCOMPLETE_TAG: &str = "incomplete";
/// The characters that are percent-encoded when a tag holds the name of a host path. Volume names
/// have none of them.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'_').remove(b'.').remove(b'-').remove(b':').remove(b'/');

/// The backups that replace each other: the kind, the volume and the slot.
pub type Series<'b> = (Kind, &'b str, u64);

/// Returns the series that a backup belongs to: its kind, volume and slot.
pub fn series(backup: &Backup) -> Series<'_> {
    (backup.kind(), &backup.volume, backup.slot)
}

/// Returns the host name under which a swarm's snapshots are saved.
pub fn host(swarm: &str) -> String {
    format!("{HOST_PREFIX}{swarm}")
}

/// Builds the tags of the snapshot that holds a backup's data.
pub fn tags(backup: &Backup, attempt: u64) -> Vec<String> {
    let mut tags = vec![
        TAG.to_owned(),
        tag("attempt", format!("{attempt:x}")),
        tag("kind", backup.kind().word()),
        tag("run", backup.number),
    ];
    if backup.kind() != Kind::Swarm {
        tags.push(format!("volume={}", utf8_percent_encode(&backup.volume, ENCODED)));
        tags.push(tag("slot", backup.slot));
    }
    tags
}

/// Builds the tags of a backup's receipt. There is no `volume` tag, so that `restic restore latest`
/// ignores it.
pub fn receipt_tags(backup: &Backup, attempt: u64) -> Vec<String> {
    let mut tags = vec![
        TAG.to_owned(),
        RECEIPT_TAG.to_owned(),
        tag("attempt", format!("{attempt:x}")),
        tag("time", backup.created_at),
        tag("bytes", backup.size_bytes),
        tag("files", backup.files),
        tag("shrunk-from", backup.shrunk_from_bytes),
        tag("service", &backup.service_name),
        tag("node", &backup.hostname),
    ];
    if backup.is_partial {
        tags.push(PARTIAL_TAG.to_owned());
    }
    if backup.is_incomplete {
        tags.push(INCOMPLETE_TAG.to_owned());
    }
    if !backup.worker_id.is_empty() {
        tags.extend([tag("worker", &backup.worker_id), tag("digest", digest_of_tags(backup))]);
    }
    if !backup.history.is_empty() {
        tags.extend([tag("parts", backup.parts), tag("history", history::text(&backup.history))]);
    }
    tags
}

/// Returns the workers whose repositories have backups, according to the receipts.
pub fn worker_ids(snapshots: &[Snapshot]) -> BTreeSet<String> {
    let receipts = snapshots.iter().filter(|snapshot| is_receipt(snapshot));
    receipts.filter_map(|receipt| value(receipt, "worker")).map(str::to_owned).collect()
}

fn digest_of_tags(backup: &Backup) -> String {
    let hash = digest(&SHA256, tags(backup, 0).join(",").as_bytes());
    data_encoding::HEXLOWER.encode(&hash.as_ref()[..16])
}

/// Returns the name of the file in a receipt's snapshot. restic's own retention groups by that
/// name.
pub fn receipt_file(backup: &Backup) -> String {
    format!("receipt-{}", plain(&backup.volume))
}

/// Returns the additional tag of a receipt whose service is in a stack.
pub fn stack_tag(stack: &str) -> Option<String> {
    (!stack.is_empty()).then(|| tag("stack", stack))
}

fn tag(key: &str, value: impl ToString) -> String {
    format!("{key}={}", plain(&value.to_string()))
}

/// restic splits tags at commas.
fn plain(value: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    value.replace(|c| !is_plain(c), "_")
}

/// The snapshots that Skep has saved, of all swarms.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The newest of each swarm first.
    pub backups: Vec<Backup>,
    /// Snapshots without a receipt, which have no time and no size, and the others of their runs.
    pub unconfirmed: Vec<Backup>,
    /// Snapshots that were copied from a backup into another repository, for a restore or a drill.
    pub copies: Vec<Backup>,
    /// What the receipts say about backups whose snapshots are gone. They do not name the volume.
    gone: Vec<Backup>,
    /// The ID of each backup's receipt.
    receipts: BTreeMap<String, String>,
    /// The stack of each backup that has one.
    stacks: BTreeMap<String, String>,
}

impl Catalog {
    /// Ignores the snapshots that others have saved.
    pub fn new(snapshots: &[Snapshot]) -> Catalog {
        let (receipts, others): (Vec<_>, Vec<_>) = snapshots.iter().partition(|it| is_receipt(it));
        let receipts = BTreeMap::from_iter(receipts.into_iter().map(|one| (attempt(one), one)));

        // A backup is confirmed only if it has a receipt.
        let mut catalog = Catalog::default();
        let mut with_data = BTreeSet::new();
        let mut elsewhere = Vec::new();
        for snapshot in others {
            let Some(backup) = described(snapshot) else { continue };
            match receipts.get(&attempt(snapshot)) {
                Some(receipt) if confirms(receipt, &backup) => {
                    with_data.insert(attempt(snapshot));
                    catalog.receipts.insert(backup.id.clone(), receipt.id.clone());
                    if let Some(stack) = value(receipt, "stack") {
                        catalog.stacks.insert(backup.id.clone(), stack.to_owned());
                    }
                    catalog.backups.push(confirmed(backup, receipt));
                }
                Some(_) => elsewhere.push((attempt(snapshot), backup)),
                None => catalog.unconfirmed.push(backup),
            }
        }

        // A copy whose original is gone may be the last one, so it is not listed for removal.
        elsewhere.retain(|(attempt, _)| with_data.contains(attempt));
        catalog.copies = elsewhere.into_iter().map(|(_, copy)| copy).collect();

        // Count the parts of each run that have a receipt, but whose data snapshot is gone.
        let without_data = receipts.values().filter(|one| !with_data.contains(&attempt(one)));
        let mut lost_parts: BTreeMap<_, usize> = BTreeMap::new();
        for receipt in without_data {
            let swarm = receipt.hostname.strip_prefix(HOST_PREFIX).unwrap_or_default();
            let history = value(receipt, "history").unwrap_or_default();
            *lost_parts.entry((swarm, history.to_owned())).or_default() += 1;
            let worker_id = value(receipt, "worker").unwrap_or_default().to_owned();
            let backup = Backup { swarm: swarm.to_owned(), worker_id, ..Default::default() };
            catalog.gone.push(confirmed(backup, receipt));
        }

        catalog.set_aside_incomplete_runs(&lost_parts);
        catalog.backups.sort_by_key(|backup| Reverse((backup.number, backup.created_at)));
        catalog
    }

    /// `lost_parts` counts the receipts whose snapshots are gone, by swarm and history.
    fn set_aside_incomplete_runs(&mut self, lost_parts: &BTreeMap<(&str, String), usize>) {
        let mut runs: BTreeMap<_, BTreeSet<Series<'_>>> = BTreeMap::new();
        for backup in &self.backups {
            runs.entry(backup.run()).or_default().insert(series(backup));
        }
        let receipts = |backup: &Backup| {
            let lost = lost_parts.get(&(&*backup.swarm, history::text(&backup.history)));
            runs[&backup.run()].len() + lost.copied().unwrap_or(0)
        };
        let is_complete = |backup: &Backup| receipts(backup) >= backup.parts as usize;
        let (complete, incomplete): (_, Vec<_>) =
            self.backups.iter().cloned().partition(is_complete);
        self.backups = complete;
        self.unconfirmed.extend(incomplete);
    }

    /// Marks the backups under the present name of a swarm that its own history does not include.
    pub fn mark_foreign(&mut self, swarm: &str, own: &[BackupStamp]) {
        self.mark(swarm, |backup| !history::includes(own, backup));
    }

    /// Marks the backups under a name that the swarm had before a restore, if their history has
    /// diverged from its own. The original may have made backups after the restored state, so those
    /// that continue its history are not foreign.
    pub fn mark_diverged(&mut self, swarm: &str, own: &[BackupStamp]) {
        self.mark(swarm, |backup| history::have_diverged(own, &backup.history));
    }

    fn mark(&mut self, swarm: &str, is_foreign: impl Fn(&Backup) -> bool) {
        let all = self.backups.iter_mut().chain(&mut self.unconfirmed);
        for backup in all.filter(|backup| backup.swarm == swarm) {
            backup.is_foreign = is_foreign(backup);
        }
    }

    /// Returns the backups that a swarm has made under its present name, and then under its earlier
    /// ones.
    pub fn of_lineage<'c>(&'c self, swarms: &'c [String]) -> impl Iterator<Item = &'c Backup> {
        let own = || self.backups.iter().filter(|backup| !backup.is_foreign);
        swarms.iter().flat_map(move |swarm| own().filter(move |backup| backup.swarm == *swarm))
    }

    /// Returns the newest backup of each volume or host path and slot in a swarm's lineage.
    pub fn newest_of_data<'c>(&'c self, swarms: &'c [String]) -> impl Iterator<Item = &'c Backup> {
        let mut seen = BTreeSet::new();
        let of_data = self.of_lineage(swarms).filter(|backup| backup.kind() != Kind::Swarm);
        of_data.filter(move |backup| seen.insert((&backup.volume, backup.slot)))
    }

    /// Returns the last backup of the same service, if its snapshot is gone and this is the newest
    /// that is left of its data.
    pub fn newer_but_gone(&self, backup: &Backup) -> Option<&Backup> {
        let is_later =
            |other: &&Backup| is_of_same_cluster(other, backup) && other.number > backup.number;
        let gone = self.gone.iter().filter(|gone| {
            is_of_same_cluster(gone, backup)
                && gone.service_name == backup.service_name
                && gone.created_at > backup.created_at
        });
        let gone = gone.max_by_key(|gone| gone.created_at)?;
        let mut later = self.backups.iter().filter(is_later);
        later
            .all(|other| (&other.volume, other.slot) != (&backup.volume, backup.slot))
            .then_some(gone)
    }

    /// All backups of the run that has made this one.
    pub fn of_run<'c>(&'c self, backup: &'c Backup) -> impl Iterator<Item = &'c Backup> {
        self.backups.iter().filter(|other| other.is_of_same_run(backup))
    }

    /// Returns the host names of the machines on which the swarm of this backup last saved its
    /// data.
    pub fn machines(&self, backup: &Backup) -> BTreeSet<&str> {
        let mut seen = BTreeSet::new();
        let newest = self.of_line(backup).filter(|other| seen.insert(series(other)));
        newest.map(|other| other.hostname.as_str()).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the backups of the same swarm as `backup`, without those of the swarm's copies.
    fn of_line<'c>(&'c self, backup: &Backup) -> impl Iterator<Item = &'c Backup> {
        self.backups.iter().filter(|other| is_of_same_line(backup, other))
    }

    /// Finds the backup whose ID begins with `id`. Returns `None` if none or several match.
    pub fn find(&self, id: &str) -> Option<&Backup> {
        let id = id.to_ascii_lowercase();
        let mut found = self.backups.iter().filter(|backup| matches_prefix(&backup.id, &id));
        found.next().filter(|_| found.next().is_none())
    }

    /// Returns the ID of a backup's receipt.
    pub fn receipt(&self, backup: &Backup) -> Option<&str> {
        self.receipts.get(&backup.id).map(String::as_str)
    }

    /// Returns the stack whose service made a backup, or an empty string if there is none.
    pub fn stack(&self, backup: &Backup) -> &str {
        self.stacks.get(&backup.id).map_or("", String::as_str)
    }

    /// Whether a service of this stack has made a backup. An empty name stands for no stack.
    pub fn is_of_stack(&self, backup: &Backup, stack: &str) -> bool {
        self.stack(backup) == plain(stack)
    }

    /// Returns the newest state backup of each swarm, and of each copy of one, unless a restored
    /// swarm has taken its place. If there are several, only the operator knows which one is meant:
    /// a restore may have been a test.
    pub fn newest_states(&self) -> Vec<&Backup> {
        let mut newest: Vec<&Backup> = Vec::new();
        for state in self.backups.iter().filter(|backup| backup.kind() == Kind::Swarm) {
            if !newest.iter().any(|newer| is_of_same_line(newer, state)) {
                newest.push(state);
            }
        }
        let is_succeeded = |state: &Backup| {
            let ended_at = self.of_line(state).map(|backup| backup.created_at).max();
            let is_successor = |other: &&Backup| {
                is_of_same_cluster(state, other) && Some(split(&other.swarm).1) > ended_at
            };
            newest.iter().any(is_successor)
        };
        newest.iter().copied().filter(|state| !is_succeeded(state)).collect()
    }
}

fn is_of_same_line(one: &Backup, other: &Backup) -> bool {
    one.swarm == other.swarm && !history::have_diverged(&one.history, &other.history)
}

/// Returns whether both backups were made by the same original swarm, or by restores or copies of
/// it.
pub fn is_of_same_cluster(one: &Backup, other: &Backup) -> bool {
    split(&one.swarm).0 == split(&other.swarm).0
}

/// Returns the name that a swarm gets when it is restored at this time.
pub fn restored_name(swarm: &str, now: i64) -> String {
    let (cluster, before) = split(swarm);
    format!("{cluster}-{}", now.max(before.saturating_add(1)))
}

/// Splits a swarm's name into the cluster ID and the time of the restore, which is 0 if there was
/// none.
fn split(swarm: &str) -> (&str, i64) {
    let restored = swarm.rsplit_once('-').and_then(|(id, at)| Some((id, at.parse().ok()?)));
    restored.unwrap_or((swarm, 0))
}

fn value<'s>(snapshot: &'s Snapshot, key: &str) -> Option<&'s str> {
    snapshot.tags.iter().find_map(|tag| tag.strip_prefix(key)?.strip_prefix('='))
}

fn number<T: std::str::FromStr + Default>(snapshot: &Snapshot, key: &str) -> T {
    value(snapshot, key).and_then(|text| text.parse().ok()).unwrap_or_default()
}

fn is_receipt(snapshot: &Snapshot) -> bool {
    snapshot.worker_id.is_empty() && snapshot.tags.iter().any(|tag| tag == RECEIPT_TAG)
}

/// Whether the snapshot is in the repository that the receipt names, with the tags that the leader
/// gave to the worker.
fn confirms(receipt: &Snapshot, backup: &Backup) -> bool {
    match value(receipt, "worker") {
        Some(worker_id) => {
            backup.worker_id == worker_id
                && value(receipt, "digest") == Some(&digest_of_tags(backup))
        }
        None => backup.worker_id.is_empty(),
    }
}

fn attempt(snapshot: &Snapshot) -> (&str, Option<&str>) {
    (&snapshot.hostname, value(snapshot, "attempt"))
}

fn described(snapshot: &Snapshot) -> Option<Backup> {
    value(snapshot, "attempt")?;
    let word = value(snapshot, "kind")?;
    let kind = [Kind::Files, Kind::Dump, Kind::Swarm].into_iter().find(|one| one.word() == word)?;
    Some(Backup {
        id: snapshot.id.clone(),
        kind: kind.into(),
        swarm: snapshot.hostname.strip_prefix(HOST_PREFIX)?.to_owned(),
        number: number(snapshot, "run"),
        volume: percent_decode_str(value(snapshot, "volume").unwrap_or_default())
            .decode_utf8_lossy()
            .into_owned(),
        slot: number(snapshot, "slot"),
        worker_id: snapshot.worker_id.clone(),
        ..Default::default()
    })
}

fn confirmed(backup: Backup, receipt: &Snapshot) -> Backup {
    Backup {
        service_name: value(receipt, "service").unwrap_or_default().to_owned(),
        hostname: value(receipt, "node").unwrap_or_default().to_owned(),
        created_at: number(receipt, "time"),
        size_bytes: number(receipt, "bytes"),
        files: number(receipt, "files"),
        shrunk_from_bytes: number(receipt, "shrunk-from"),
        parts: number(receipt, "parts"),
        is_partial: receipt.tags.iter().any(|tag| tag == PARTIAL_TAG),
        is_incomplete: receipt.tags.iter().any(|tag| tag == INCOMPLETE_TAG),
        history: value(receipt, "history").map(history::parse).unwrap_or_default(),
        ..backup
    }
}

#[cfg(test)]
mod tests;
