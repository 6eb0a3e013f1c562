//! Tests of snapshots that are staged while the log continues.

use super::keys::{id, rotated};
use super::*;
use crate::storage::disk::Disk as _;
use crate::storage::sim_disk::Faults;
use crate::{SnapshotContents, StagedSnapshot};

fn with_entries(disk: &SimDisk, last: u64) -> FileLog {
    let mut log = log_on(disk);
    log.create(&identity()).unwrap();
    log.append(&batch(Some((1, last)), (1..=last).map(|n| entry(n, 1, 9)).collect())).unwrap();
    log
}

fn staged(log: &FileLog, snapshot: &Snapshot) -> StagedSnapshot {
    log.snapshot_stage().stage(snapshot.meta.clone(), snapshot.data.clone().into()).unwrap()
}

#[test]
fn a_staged_snapshot_is_valid_only_once_it_is_saved() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let first = snapshot(5, 1, 3 << 20);
    assert!(save(&mut log, &first).unwrap());
    let second = snapshot(8, 1, 3 << 20);
    staged(&log, &second);
    log.append(&batch(Some((1, 10)), vec![entry(10, 1, 9)])).unwrap();
    assert_eq!(log.read_snapshot().unwrap(), Some(first.clone()));

    // A restart at this point loads the older snapshot, and leaves no temporary file.
    let before = found(&disk).unwrap().unwrap();
    assert_eq!((before.snapshot, before.entries.len()), (Some(first), 10));
    assert!(disk.list().unwrap().iter().all(|name| !name.ends_with(".new")));

    let mut log = log_on(&disk);
    log.load().unwrap().unwrap();
    let written = staged(&log, &second);
    assert!(log.save_snapshot(written).unwrap());
    assert_eq!(found(&disk).unwrap().unwrap().snapshot, Some(second));
}

#[test]
fn a_leaders_snapshot_supersedes_a_staged_one() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let written = staged(&log, &snapshot(9, 1, 50_000));
    // The leader's snapshot has the same index and term, but different contents.
    let of_leader = snapshot(9, 1, 40_000);
    let batch = Batch { snapshot: Some(of_leader.clone()), ..Batch::default() };
    log.append(&batch).unwrap();
    assert!(!log.save_snapshot(written).unwrap());
    assert_eq!(log.read_snapshot().unwrap(), Some(of_leader.clone()));
    assert_eq!(found(&disk).unwrap().unwrap().snapshot, Some(of_leader));
}

#[test]
fn a_snapshot_staged_before_a_key_rotation_is_discarded() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let written = staged(&log, &snapshot(5, 1, 9));
    log.rotate(rotated(2, 1)).unwrap();
    assert!(!log.save_snapshot(written).unwrap());
    assert_eq!(log.read_snapshot().unwrap(), None);
    let written = staged(&log, &snapshot(5, 1, 9));
    assert_eq!(written.key, id(2));
    assert!(log.save_snapshot(written).unwrap());
}

#[test]
fn a_snapshot_with_a_wrong_declared_length_is_not_staged() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let stage = log.snapshot_stage();
    for (said, written) in [(10, 9), (10, 11), (0, 1), (3 << 20, 2 << 20), (1 << 20, 1 << 21)] {
        let contents = SnapshotContents::new(said, move |out| out.write_all(&vec![7; written]));
        let outcome = stage.stage(snapshot(5, 1, 0).meta, contents);
        assert!(matches!(outcome, Err(StageError::Contents(_))), "{said} {written}: {outcome:?}");
    }
    let in_vain = SnapshotContents::new(5, |_| Err(std::io::Error::other("cannot be made")));
    let outcome = stage.stage(snapshot(5, 1, 0).meta, in_vain);
    assert!(matches!(outcome, Err(StageError::Contents(_))), "{outcome:?}");
    assert!(disk.list().unwrap().iter().all(|name| !name.ends_with(".new")));

    // The failures do not affect the next snapshot, which is written in pieces of an odd size.
    let data: Vec<u8> = (0..(5 << 19)).map(|n| n as u8).collect();
    let expected = data.clone();
    let contents = SnapshotContents::new(data.len() as u64, move |out| {
        data.chunks(77_777).try_for_each(|piece| out.write_all(piece))
    });
    let written = stage.stage(snapshot(5, 1, 0).meta, contents).unwrap();
    assert!(log.save_snapshot(written).unwrap());
    assert!(log.read_snapshot().unwrap().unwrap().data == expected);
}

#[test]
fn a_disk_failure_while_staging_is_a_final_storage_error() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    disk.set_faults(Faults { power_out_at: Some(disk.changes() + 1), ..Faults::default() });
    let Snapshot { meta, data } = snapshot(5, 1, 3 << 20);
    let outcome = log.snapshot_stage().stage(meta, data.into());
    assert!(matches!(outcome, Err(StageError::Storage(StorageError::Io { .. }))), "{outcome:?}");
    disk.set_faults(Faults::default());
    let next = log.append(&batch(None, vec![entry(10, 1, 9)]));
    assert!(matches!(next, Err(StorageError::Misuse(_))), "nothing more is written: {next:?}");
}

#[test]
fn a_snapshot_that_does_not_fit_on_the_disk_leaves_the_log_usable() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let capacity_bytes = Some(disk.used_bytes() + (1 << 20));
    disk.set_faults(Faults { capacity_bytes, ..Faults::default() });
    let large = snapshot(5, 1, 3 << 20);
    let outcome = log.snapshot_stage().stage(large.meta.clone(), large.data.clone().into());
    assert!(matches!(outcome, Err(StageError::Contents(_))), "{outcome:?}");
    assert!(disk.list().unwrap().iter().all(|name| !name.ends_with(".new")));
    log.append(&batch(None, vec![entry(10, 1, 9)])).unwrap();

    disk.set_faults(Faults::default());
    let written = staged(&log, &large);
    assert!(log.save_snapshot(written).unwrap());
    assert_eq!(found(&disk).unwrap().unwrap().entries.len(), 10);
}

/// A snapshot and a compaction each need another file; the log does not.
#[test]
fn the_log_continues_when_no_file_can_be_opened() {
    let disk = SimDisk::new("state");
    let mut log = with_entries(&disk, 9);
    let none = Faults { no_more_files: true, ..Faults::default() };
    disk.set_faults(none.clone());
    let Snapshot { meta, data } = snapshot(5, 1, 50_000);
    let outcome = log.snapshot_stage().stage(meta, data.into());
    let Err(StageError::Contents(error)) = outcome else { panic!("{outcome:?}") };
    assert!(format!("{error:?}").contains("too many open files"), "{error:?}");
    log.append(&batch(None, vec![entry(10, 1, 9)])).unwrap();

    disk.set_faults(Faults::default());
    assert!(save(&mut log, &snapshot(8, 1, 50_000)).unwrap());
    disk.set_faults(none);
    log.compact(6).unwrap();
    log.append(&batch(None, vec![entry(11, 1, 9)])).unwrap();
    disk.set_faults(Faults::default());
    let left = found(&disk).unwrap().unwrap();
    assert_eq!((left.compacted, left.last()), (6, 11));
    assert_eq!(left.snapshot, Some(snapshot(8, 1, 50_000)));
}
