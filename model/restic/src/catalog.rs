//! Which snapshots of a repository are backups. Pure.
//!
//! restic also saves a snapshot if it could not read all files, or if the input broke off. So a
//! snapshot counts only when the leader has saved a receipt for it: a second, tiny snapshot, whose
//! tags have the size. Both have the same `attempt` tag, which also survives `restic copy`.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use skep_proto::skep::{Backup, backup::Kind};

use crate::Snapshot;

/// The tag of all snapshots that Skep saves.
pub const TAG: &str = "skep";
/// The file in the snapshot of a dump.
pub const DUMP_FILE: &str = "dump";
/// The file in the snapshot of a swarm's state.
pub const SWARM_FILE: &str = "swarm.backup";
const HOST_PREFIX: &str = "skep-";
const RECEIPT_TAG: &str = "receipt";

/// The backups that replace each other: the kind, the volume and the slot.
pub type Series<'b> = (Kind, &'b str, u64);

/// The series of a backup.
pub fn series(backup: &Backup) -> Series<'_> {
    (backup.kind(), &backup.volume, backup.slot)
}

/// The host of a swarm's snapshots.
pub fn host(swarm: &str) -> String {
    format!("{HOST_PREFIX}{swarm}")
}

/// The tags of the snapshot with the data.
pub fn tags(backup: &Backup, attempt: u64) -> Vec<String> {
    let mut tags = vec![
        TAG.to_owned(),
        tag("attempt", format!("{attempt:x}")),
        tag("kind", backup.kind().word()),
        tag("run", backup.number),
    ];
    if backup.kind() != Kind::Swarm {
        tags.extend([tag("volume", &backup.volume), tag("slot", backup.slot)]);
    }
    tags
}

/// The tags of the receipt. It has no tag `volume`, so that `restic restore latest` ignores it.
pub fn receipt_tags(backup: &Backup, attempt: u64) -> Vec<String> {
    vec![
        TAG.to_owned(),
        RECEIPT_TAG.to_owned(),
        tag("attempt", format!("{attempt:x}")),
        tag("time", backup.created_at),
        tag("bytes", backup.size_bytes),
        tag("files", backup.files),
        tag("shrunk-from", backup.shrunk_from_bytes),
        tag("service", &backup.service_name),
        tag("node", &backup.hostname),
    ]
}

/// The further tag of a receipt, if the service that has made the backup is in a stack.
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
    /// Snapshots without a receipt. They have no time and no size.
    pub unconfirmed: Vec<Backup>,
    /// The ID of each backup's receipt.
    receipts: BTreeMap<String, String>,
    /// The stack of each backup that has one.
    stacks: BTreeMap<String, String>,
}

impl Catalog {
    /// Ignores the snapshots that others have saved.
    pub fn new(snapshots: &[Snapshot]) -> Catalog {
        let is_receipt = |snapshot: &&Snapshot| snapshot.tags.iter().any(|tag| tag == RECEIPT_TAG);
        let (receipts, others): (Vec<_>, Vec<_>) = snapshots.iter().partition(is_receipt);
        let receipts = BTreeMap::from_iter(receipts.into_iter().map(|one| (attempt(one), one)));
        let mut catalog = Catalog::default();
        for snapshot in others {
            let Some(backup) = described(snapshot) else { continue };
            match receipts.get(&attempt(snapshot)) {
                Some(receipt) => {
                    catalog.receipts.insert(backup.id.clone(), receipt.id.clone());
                    if let Some(stack) = value(receipt, "stack") {
                        catalog.stacks.insert(backup.id.clone(), stack.to_owned());
                    }
                    catalog.backups.push(confirmed(backup, receipt));
                }
                None => catalog.unconfirmed.push(backup),
            }
        }
        catalog.backups.sort_by_key(|backup| Reverse((backup.number, backup.created_at)));
        catalog
    }

    /// The backups of a swarm under its present name, and then under its earlier ones.
    pub fn of_lineage<'c>(&'c self, swarms: &'c [String]) -> impl Iterator<Item = &'c Backup> {
        swarms.iter().flat_map(|swarm| self.backups.iter().filter(move |one| one.swarm == *swarm))
    }

    /// The only backup whose ID begins like this.
    pub fn find(&self, id: &str) -> Option<&Backup> {
        let id = id.to_ascii_lowercase();
        let mut found = self.backups.iter().filter(|backup| backup.id.starts_with(&id));
        found.next().filter(|_| found.next().is_none())
    }

    /// The ID of the receipt of a backup.
    pub fn receipt(&self, backup: &Backup) -> Option<&str> {
        self.receipts.get(&backup.id).map(String::as_str)
    }

    /// The stack whose service has made a backup; empty for none.
    pub fn stack(&self, backup: &Backup) -> &str {
        self.stacks.get(&backup.id).map_or("", String::as_str)
    }

    /// Whether a service of this stack has made a backup. An empty name stands for no stack.
    pub fn is_of_stack(&self, backup: &Backup, stack: &str) -> bool {
        self.stack(backup) == plain(stack)
    }

    /// The newest state of each swarm that no restore has succeeded. If there are several, only the
    /// operator knows which one is meant: a restore may have been a drill.
    pub fn newest_states(&self) -> Vec<&Backup> {
        let states = || self.backups.iter().filter(|backup| backup.kind() == Kind::Swarm);
        let mut seen = BTreeSet::new();
        let newest = Vec::from_iter(states().filter(|state| seen.insert(&state.swarm)));
        let is_succeeded = |state: &Backup| {
            let cluster = split(&state.swarm).0;
            let mut restores = newest.iter().map(|other| split(&other.swarm));
            restores.any(|(other, at)| other == cluster && at > state.created_at)
        };
        newest.iter().copied().filter(|state| !is_succeeded(state)).collect()
    }
}

/// The name that a swarm gets when it is restored at this time.
pub fn restored_name(swarm: &str, now: i64) -> String {
    let (cluster, before) = split(swarm);
    format!("{cluster}-{}", now.max(before.saturating_add(1)))
}

/// The ID of the cluster, and the time of the restore or 0.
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
        volume: value(snapshot, "volume").unwrap_or_default().to_owned(),
        slot: number(snapshot, "slot"),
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
        ..backup
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(swarm: &str, created_at: i64) -> Backup {
        Backup {
            id: format!("{swarm}@{created_at}"),
            kind: Kind::Swarm.into(),
            swarm: swarm.into(),
            number: created_at.unsigned_abs(),
            created_at,
            ..Default::default()
        }
    }

    fn saved(backup: &Backup) -> [Snapshot; 2] {
        let snapshot = |id, tags| Snapshot { id, hostname: host(&backup.swarm), tags };
        [
            snapshot(backup.id.clone(), tags(backup, backup.number)),
            snapshot(format!("receipt of {}", backup.id), receipt_tags(backup, backup.number)),
        ]
    }

    #[test]
    fn the_stored_tags_stay_readable() {
        let snapshot = |id: &str, tags: &str| Snapshot {
            id: id.into(),
            hostname: "skep-c1".into(),
            tags: tags.split(' ').map(Into::into).collect(),
        };
        let snapshots = [
            snapshot("a", "skep attempt=7 kind=files run=7 volume=data slot=2"),
            snapshot(
                "receipt of a",
                "skep receipt attempt=7 time=50 bytes=10 files=3 shrunk-from=99 service=db node=n1",
            ),
        ];
        let backups = Catalog::new(&snapshots).backups;
        assert_eq!(saved(&backups[0]), snapshots);
        assert_eq!((series(&backups[0]), backups[0].size_bytes), ((Kind::Files, "data", 2), 10));
    }

    #[test]
    fn a_snapshot_counts_only_with_a_receipt_of_its_swarm() {
        let ([data, _], [_, other_receipt]) = (saved(&state("c1", 5)), saved(&state("c2", 5)));
        let foreign = Snapshot { id: "x".into(), hostname: "laptop".into(), tags: Vec::new() };
        let catalog = Catalog::new(&[data, other_receipt, foreign]);
        assert_eq!((catalog.backups.len(), catalog.unconfirmed.len()), (0, 1));
    }

    #[test]
    fn a_rebuilt_swarm_succeeds_its_original_but_a_drill_does_not() {
        for (states, expected) in [
            (vec![("c1", 1), ("c1", 2)], vec!["c1@2"]),
            (vec![("c1", 2), ("c1-3", 4)], vec!["c1-3@4"]),
            (vec![("c1", 5), ("c1-3", 4)], vec!["c1@5", "c1-3@4"]),
            (vec![("c1", 2), ("c2-3", 4)], vec!["c2-3@4", "c1@2"]),
        ] {
            let snapshots = states.iter().flat_map(|(swarm, at)| saved(&state(swarm, *at)));
            let catalog = Catalog::new(&Vec::from_iter(snapshots));
            let newest = catalog.newest_states().into_iter().map(|state| state.id.as_str());
            assert_eq!(Vec::from_iter(newest), expected);
        }
        assert_eq!(restored_name("c1-9", 4), "c1-10");
    }

    fn catalog(backups: &[Backup]) -> Catalog {
        Catalog::new(&Vec::from_iter(backups.iter().flat_map(saved)))
    }

    #[test]
    fn a_lineage_has_no_backup_of_another_swarm() {
        let catalog = catalog(&["c1", "c2", "c2-3", "c3"].map(|swarm| state(swarm, 1)));
        let swarms = ["c2-3".into(), "c2".into()];
        assert_eq!(
            Vec::from_iter(catalog.of_lineage(&swarms).map(|backup| &backup.id)),
            ["c2-3@1", "c2@1"]
        );
    }

    #[test]
    fn an_ambiguous_id_finds_no_backup() {
        let catalog = catalog(&[state("c1", 1), state("c2", 1)]);
        for (id, expected) in [("C1", Some("c1@1")), ("c", None), ("d", None)] {
            assert_eq!(catalog.find(id).map(|backup| &*backup.id), expected);
        }
    }

    #[test]
    fn a_backup_belongs_only_to_the_stack_of_its_receipt() {
        let stacks = ["", "blog", "shop", "shop2"];
        for stack in stacks {
            let backup = state("c1", 1);
            let [data, mut receipt] = saved(&backup);
            receipt.tags.extend(stack_tag(stack));
            let catalog = Catalog::new(&[data, receipt]);
            for other in stacks {
                assert_eq!(catalog.is_of_stack(&backup, other), other == stack, "{stack} {other}");
            }
        }
    }

    #[test]
    fn a_name_cannot_add_a_tag() {
        assert_eq!(tag("node", "a-1.b,stack=shop"), "node=a-1.b_stack_shop");
    }

    #[test]
    fn a_snapshot_without_an_attempt_is_not_up_for_cleanup() {
        let [mut data, _] = saved(&state("c1", 1));
        data.tags.retain(|tag| !tag.starts_with("attempt"));
        assert_eq!(Catalog::new(&[data]).unconfirmed, []);
    }

    #[test]
    fn a_dump_is_taken_neither_for_files_nor_for_a_state() {
        let dump = Backup { kind: Kind::Dump.into(), ..state("c1", 2) };
        let catalog = catalog(&[dump, state("c1", 1)]);
        assert_eq!(catalog.backups[0].kind(), Kind::Dump);
        assert_eq!(catalog.newest_states(), [&state("c1", 1)]);
    }
}
