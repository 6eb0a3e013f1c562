//! The files of a raft log. Their frames are encrypted, so an input is a list of edits to a valid
//! log.
//!
//! An edit is the file (1 byte), the operation (1), an offset (2) and an argument (8).

use std::{
    fs,
    path::Path,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use skep_raft::{
    Batch, DataKey, Entry, EntryKind, HardState, Identity, Keyring, LogStore as _, Member, RaftId,
    Snapshot, SnapshotMeta,
    storage::{FileLog, FileLogConfig, RealDisk},
};

use crate::scratch;

const EDIT_BYTES: usize = 12;
const SECTOR_BYTES: usize = 512;
/// The log file has room for more frames. Without it a run is faster.
const FILE_BYTES_MAX: usize = 16 * SECTOR_BYTES;
const SNAPSHOT_INDEX: u64 = 3;
const LAST_INDEX: u64 = 8;

/// The names and contents of the valid files.
static FILES: LazyLock<Vec<(String, Vec<u8>)>> = LazyLock::new(|| {
    let folder = scratch::folder();
    let mut log = open(folder.path());
    let own = Member { raft_id: RaftId(1), node_id: "node".into(), addr: "127.0.0.1:1".into() };
    log.create(&Identity { own, peers: Vec::new() }).unwrap();
    log.append(&Batch { snapshot: Some(snapshot()), ..Batch::default() }).unwrap();
    (SNAPSHOT_INDEX + 1..=LAST_INDEX).for_each(|index| log.append(&batch(index)).unwrap());
    let file = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry.unwrap();
        let mut content = fs::read(entry.path()).unwrap();
        content.truncate(FILE_BYTES_MAX);
        (entry.file_name().into_string().unwrap(), content)
    };
    let mut files: Vec<_> = fs::read_dir(folder.path()).unwrap().map(file).collect();
    files.sort();
    files
});

/// A log that opens has only what was written, and can be appended to. It has all of it unless the
/// witness of the last write was changed too.
pub fn run(input: &[u8]) -> bool {
    let mut files = FILES.clone();
    for [file, operation, low, high, argument @ ..] in input.as_chunks::<EDIT_BYTES>().0 {
        let content = &mut files[usize::from(*file) % FILES.len()].1;
        edit(content, *operation, u16::from_le_bytes([*low, *high]).into(), argument);
    }
    let folder = scratch::folder();
    files.iter().for_each(|(name, content)| fs::write(folder.path().join(name), content).unwrap());
    let mut log = open(folder.path());
    let Ok(found) = log.load() else { return false };
    let found = found.expect("a damaged log does not pass for an empty folder");
    assert!(found.snapshot.iter().all(|found| *found == snapshot()));
    let last = SNAPSHOT_INDEX + found.entries.len() as u64;
    assert!(found.entries.iter().cloned().eq((SNAPSHOT_INDEX + 1..=last).map(entry)));
    let has_witness = files.iter().any(|file| file.0 == "witness" && FILES.contains(file));
    assert!(last == LAST_INDEX || !has_witness, "entries after {last} are lost");
    if found.snapshot.is_some() {
        log.append(&batch(last + 1)).unwrap();
        drop(log);
        let again = open(folder.path()).load().unwrap().unwrap();
        assert_eq!(again.entries.last(), Some(&entry(last + 1)));
    }
    true
}

fn edit(content: &mut Vec<u8>, operation: u8, offset: usize, argument: &[u8; 8]) {
    let offset = offset % (content.len() + 1);
    let sector = offset - offset % SECTOR_BYTES;
    let mut write = |at: usize, bytes: &[u8]| {
        content.resize(content.len().max(at + bytes.len()), 0);
        content[at..][..bytes.len()].copy_from_slice(bytes);
    };
    match operation % 5 {
        0 => write(offset, argument),
        1 => write(offset, &argument[..1]),
        2 => write(sector, &[0; SECTOR_BYTES]),
        3 => {
            // A sector from anywhere else.
            let source = &FILES[usize::from(argument[0]) % FILES.len()].1;
            write(sector, source.chunks(SECTOR_BYTES).nth(argument[1].into()).unwrap_or_default());
        }
        _ => content.truncate(offset),
    }
}

fn open(folder: &Path) -> FileLog {
    let keys = Keyring { current: DataKey::new([1; 32]), older: Vec::new() };
    FileLog::new(Arc::new(RealDisk::open(folder).unwrap()), &keys, FileLogConfig::default())
}

fn snapshot() -> Snapshot {
    let meta = SnapshotMeta { index: SNAPSHOT_INDEX, term: 1, voters: vec![RaftId(1)] };
    Snapshot { meta, data: Bytes::from_static(&[7; 700]) }
}

fn entry(index: u64) -> Entry {
    Entry {
        index,
        term: 1,
        kind: EntryKind::Normal,
        data: vec![index as u8; 100 * index as usize].into(),
    }
}

fn batch(index: u64) -> Batch {
    let hard_state = Some(HardState { term: 1, vote: None, commit: index - 1 });
    Batch { snapshot: None, hard_state, entries: vec![entry(index)] }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let log = FILES.iter().position(|(name, _)| name == "log").unwrap() as u8;
    // Each operation, on the unused end of the log.
    let [low, high] = (FILE_BYTES_MAX as u16 - 9).to_le_bytes();
    (0..5).map(|operation| vec![log, operation, low, high, 0, 0, 0, 0, 0, 0, 0, 0]).collect()
}
