//! Copies and archives of real folders.

mod archives;
mod replaced;
mod trees;

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::{ffi::OsStrExt as _, fs::FileExt as _},
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, SystemTime},
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rustix::process::{getgid, getuid};
use tempfile::{TempDir, tempdir};

use self::trees::{change, describe};
use crate::{
    archive::{Layout, pack, unpack},
    entry::Entry,
    record::{End, Record},
    *,
};

struct Copy {
    from: TempDir,
    to: TempDir,
    sender: Sender,
    target: Target,
    /// A later time makes the sender trust the times of new files.
    now: SystemTime,
}

impl Copy {
    fn new() -> Copy {
        let (from, to) = (tempdir().unwrap(), tempdir().unwrap());
        let sender = Sender::new(from.path(), &std::env::temp_dir());
        Copy { sender, target: Target::open(to.path()).unwrap(), from, to, now: SystemTime::now() }
    }

    /// Returns the length of the stream.
    fn round(&mut self, round: Round) -> io::Result<usize> {
        let mut stream = Vec::new();
        self.sender.send(round, self.now, &mut stream)?;
        receive(&mut self.target, &mut &*stream).map(|()| stream.len())
    }

    #[track_caller]
    fn assert_equal(&self) {
        assert_eq!(describe(self.from.path()), describe(self.to.path()));
    }
}

fn packed(folder: &Path) -> Vec<u8> {
    let mut archive = Vec::new();
    pack(folder, &mut archive).unwrap();
    archive
}

fn unpacked(archive: &[u8]) -> io::Result<TempDir> {
    unpacked_as(archive, &Layout::WithoutTopFolder)
}

fn unpacked_as(mut archive: &[u8], layout: &Layout) -> io::Result<TempDir> {
    let folder = tempdir()?;
    unpack(&mut archive, &mut Target::open(folder.path())?, layout).map(|()| folder)
}

fn gnu_tar(folder: &Path, arguments: &str) -> Vec<u8> {
    let output =
        Command::new("tar").current_dir(folder).args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

#[test]
fn each_round_makes_the_copy_equal() {
    for seed in 0..20 {
        let (mut copy, mut rng) = (Copy::new(), StdRng::seed_from_u64(seed));
        for round in [Round::Live, Round::Live, Round::Live, Round::Last] {
            change(copy.from.path(), 60, &mut rng);
            copy.round(round).unwrap();
            copy.assert_equal();
        }
    }
}

#[test]
fn changes_during_a_round_are_in_the_next() {
    let (mut copy, is_done) = (Copy::new(), AtomicBool::new(false));
    let (from, mut rng) = (copy.from.path().to_owned(), StdRng::seed_from_u64(0));
    let live = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                change(&from, 1, &mut rng);
            }
        });
        let live = (0..20).try_for_each(|_| copy.round(Round::Live).map(drop));
        is_done.store(true, Relaxed);
        live
    });
    live.and_then(|()| copy.round(Round::Last)).unwrap();
    copy.assert_equal();
}

#[test]
fn only_changed_blocks_are_sent_and_holes_stay() {
    let mut copy = Copy::new();
    copy.now += Duration::from_secs(60);
    fs::write(copy.from.path().join("unchanged"), vec![1; 100_000]).unwrap();
    let file = File::create(copy.from.path().join("file")).unwrap();
    file.write_all_at(&vec![1; 4 << 20], 1 << 30).unwrap();
    assert!(copy.round(Round::Live).unwrap() < 5 << 20);
    file.write_all_at(b"new", 1 << 30).unwrap();
    file.set_len(1 << 40).unwrap();
    assert!((16_384..17_000).contains(&copy.round(Round::Last).unwrap()));
    let restored = unpacked(&packed(copy.to.path())).unwrap();
    for folder in [&copy.to, &restored] {
        assert!(measure(folder.path()).unwrap().bytes < 5 << 20);
        assert_eq!(folder.path().join("file").metadata().unwrap().len(), 1 << 40);
    }
}

#[test]
fn the_last_round_notices_a_different_copy_and_a_writer() {
    struct Writer(File);
    impl Write for Writer {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.0.write(b"x").map(|_| data.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut copy = Copy::new();
    fs::write(copy.to.path().join("extra"), "").unwrap();
    assert!(copy.round(Round::Last).unwrap_err().to_string().contains("differ"));
    let mut writer = Writer(File::create(copy.from.path().join("log")).unwrap());
    let error = copy.sender.send(Round::Last, copy.now, &mut writer).unwrap_err();
    assert!(error.to_string().contains("still writes"));
}

#[test]
fn no_stream_changes_anything_outside() {
    let outside = tempdir().unwrap();
    fs::write(outside.path().join("file"), "kept").unwrap();
    let before = describe(outside.path());

    let absolute = format!("{}/file", outside.path().display());
    let relative = format!("../{}/file", outside.path().file_name().unwrap().display());
    let entry = |path: &str, mode, link: &[u8]| Entry {
        path: path.into(),
        mode,
        link: link.into(),
        uid: getuid().as_raw(),
        gid: getgid().as_raw(),
        ..Entry::default()
    };

    for path in [&absolute, &relative, "folder-link/file", "file-link", "folder-link", ""] {
        for record in [
            Record::Entry(entry(path, 0o100777, b"")),
            Record::Entry(entry(path, 0o040777, b"")),
            Record::Entry(Entry { is_patch: true, ..entry(path, 0o100777, b"") }),
            Record::Entry(Entry { is_hard_link: true, ..entry("new", 0o100777, path.as_bytes()) }),
            Record::Remove(path.into()),
        ] {
            let (mut stream, mut copy) = (Vec::new(), Copy::new());
            for record in [
                Record::Entry(entry("folder-link", 0o040777, b"")),
                Record::Entry(entry(
                    "folder-link",
                    0o120777,
                    outside.path().as_os_str().as_bytes(),
                )),
                Record::Entry(entry("file-link", 0o120777, absolute.as_bytes())),
                record,
                Record::End(End::default()),
            ] {
                record.write(&mut stream).unwrap();
            }

            let result = receive(&mut copy.target, &mut &*stream);
            assert_eq!(describe(outside.path()), before, "{path}: {result:?}");
        }
    }
}

#[test]
fn archives_agree_with_gnu_tar() {
    for seed in 0..10 {
        let (folder, scratch) = (tempdir().unwrap(), tempdir().unwrap());
        change(folder.path(), 150, &mut StdRng::seed_from_u64(seed));
        let (expected, ours) = (describe(folder.path()), packed(folder.path()));
        assert_eq!(describe(unpacked(&ours).unwrap().path()), expected);
        let theirs = gnu_tar(folder.path(), "--format=pax --xattrs --sparse -cf - .");
        assert_eq!(describe(unpacked(&theirs).unwrap().path()), expected);

        let file = scratch.path().join("archive");
        let compare = format!("--compare --numeric-owner -f {}", file.display());
        fs::write(&file, ours).unwrap();
        gnu_tar(folder.path(), &compare);
        let old_format = gnu_tar(folder.path(), "--format=gnu --sparse -cf - .");
        fs::write(&file, &old_format).unwrap();
        gnu_tar(unpacked(&old_format).unwrap().path(), &compare);
    }
}

#[test]
fn damaged_archives_are_errors() {
    let folder = tempdir().unwrap();
    File::create(folder.path().join("file")).unwrap().write_all_at(b"data", 1 << 20).unwrap();
    let archive = packed(folder.path());
    for length in (0..=archive.len() - 1024).step_by(256) {
        assert!(unpacked(&archive[..length]).unwrap_err().to_string().contains("cut off"));
    }
    assert!(unpacked(&[0; 10_240]).is_err() && unpacked(&archive.repeat(2)).is_err());
    let mut rng = StdRng::seed_from_u64(0);
    let refused = (0..100).filter(|_| {
        let mut damaged = archive.clone();
        damaged[rng.random_range(0..8) * 512 + rng.random_range(0..30)] = rng.random();
        unpacked(&damaged).is_err()
    });
    assert!(refused.count() > 50);
}
