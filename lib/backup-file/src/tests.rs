//! Damage, and files in their place.

use std::{io::Write as _, num::NonZeroU32, os::unix::fs::PermissionsExt as _};

use skep_proto::skep::BackupFacts;

use crate::{BackupError, NewFile, Passphrase, Reader, Writer, block::BLOCK_BYTES};

/// The derivation is slow on purpose; what is tested does not depend on it.
const CHEAP: NonZeroU32 = NonZeroU32::new(1).unwrap();

fn facts(content: &[u8]) -> BackupFacts {
    let content_bytes = content.len() as u64;
    BackupFacts { cluster_id: "cluster".into(), content_bytes, ..BackupFacts::default() }
}

fn written(content: &[u8], passphrase: Option<&Passphrase>) -> Vec<u8> {
    let mut writer = Writer::with_cost(Vec::new(), &facts(content), passphrase, CHEAP).unwrap();
    writer.write_all(content).unwrap();
    writer.finish().unwrap()
}

fn read(file: &[u8], passphrase: Option<&Passphrase>) -> Result<Vec<u8>, BackupError> {
    Reader::open(file, passphrase)?.into_content().map(|(_, content)| content)
}

fn both() -> [Option<Passphrase>; 2] {
    [None, Passphrase::new("open sesame")]
}

#[test]
fn what_is_written_is_read() {
    let long: Vec<u8> = (0..2 * BLOCK_BYTES + 7).map(|at| (at / 5) as u8).collect();
    for passphrase in both() {
        for content in [&[][..], b"short", &long[..BLOCK_BYTES], &long] {
            let file = written(content, passphrase.as_ref());
            assert!(read(&file, passphrase.as_ref()).unwrap() == content);
        }
    }
}

#[test]
fn every_damaged_byte_and_every_cut_is_refused_by_name() {
    let content = b"a secret, a secret, a secret".repeat(4);
    for passphrase in both() {
        let file = written(&content, passphrase.as_ref());
        for place in 0..file.len() {
            for flip in [0x01, 0x80] {
                let mut damaged = file.clone();
                damaged[place] ^= flip;
                match read(&damaged, passphrase.as_ref()) {
                    Err(BackupError::NotABackup) => assert!(place < 8, "byte {place}"),
                    Err(BackupError::Damaged(_)) => assert!(place >= 8, "byte {place}"),
                    other => panic!("byte {place}: {other:?}"),
                }
            }
            let cut = read(&file[..place], passphrase.as_ref());
            assert!(
                matches!(
                    (place, &cut),
                    (0, Err(BackupError::Empty)) | (1.., Err(BackupError::CutOff(_)))
                ),
                "cut at {place}: {cut:?}"
            );
        }
        let longer = read(&[&file[..], b"\0"].concat(), passphrase.as_ref());
        assert!(matches!(longer, Err(BackupError::TrailingData)), "{longer:?}");
        let twice = read(&file.repeat(2), passphrase.as_ref());
        assert!(matches!(twice, Err(BackupError::TrailingData)), "{twice:?}");
    }
}

#[test]
fn blocks_cannot_be_left_out_or_swapped() {
    let content: Vec<u8> = (0..3 * BLOCK_BYTES).map(|at| (at / BLOCK_BYTES) as u8).collect();
    let file = written(&content, None);
    // Blocks of one repeated byte have the same length.
    let header = crate::header::HEADER_BYTES;
    let block = |from: usize| {
        let len = u32::from_le_bytes(file[from..from + 4].try_into().unwrap()) & !(1 << 31);
        from..from + 8 + len as usize
    };
    let first = block(block(header).end);
    let second = block(first.end);
    assert_eq!(first.len(), second.len());
    let parts = |order: &[std::ops::Range<usize>]| {
        let mut changed = file[..first.start].to_vec();
        order.iter().for_each(|part| changed.extend(&file[part.clone()]));
        changed.extend(&file[second.end..]);
        read(&changed, None)
    };
    assert!(parts(&[first.clone(), second.clone()]).is_ok());
    let wrong = [vec![second.clone(), first.clone()], vec![first.clone()], vec![second.clone()]];
    for order in wrong {
        assert!(matches!(parts(&order), Err(BackupError::Damaged(_))));
    }
}

#[test]
fn a_newer_version_is_named() {
    let mut file = written(b"content", None);
    file[8] = 2;
    let sum = crate::header::checksum(&file[..12]);
    file[12..16].copy_from_slice(&sum);
    let error = read(&file, None).unwrap_err().to_string();
    assert!(error.starts_with("format version 2 is not supported"), "{error}");
}

#[test]
fn a_sealed_file_needs_its_passphrase_and_shows_nothing() {
    let passphrase = Passphrase::new("open sesame");
    let content = b"cluster and other words".repeat(9);
    let file = written(&content, passphrase.as_ref());
    assert!(!file.windows(7).any(|part| part == b"cluster"));
    assert!(matches!(read(&file, None), Err(BackupError::NeedsPassphrase)));
    let wrong = Passphrase::new("open says me");
    assert!(matches!(read(&file, wrong.as_ref()), Err(BackupError::WrongPassphrase)));
    let open = written(&content, None);
    assert!(matches!(read(&open, wrong.as_ref()), Err(BackupError::NotSealed)));
}

#[test]
fn content_that_is_not_as_announced_is_no_backup() {
    let mut writer = Writer::with_cost(Vec::new(), &facts(b"12345"), None, CHEAP).unwrap();
    writer.write_all(b"1234").unwrap();
    assert!(writer.write_all(b"56").is_err());
    let mut writer = Writer::with_cost(Vec::new(), &facts(b"12345"), None, CHEAP).unwrap();
    writer.write_all(b"1234").unwrap();
    assert!(matches!(writer.finish(), Err(BackupError::Content(_))));
}

#[test]
fn a_file_is_in_its_place_only_when_it_is_whole() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("swarm.backup");
    let files = || std::fs::read_dir(folder.path()).unwrap().count();
    let write = |content: &[u8], replace| {
        let new = NewFile::create(&path, replace)?;
        let mode = new.file().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        new.file().write_all(content).unwrap();
        new.keep(None)
    };
    assert!(matches!(write(b"skepback", false), Err(BackupError::CutOff(_))));
    assert_eq!(files(), 0, "nothing is left of it");
    let file = written(b"content", None);
    let (facts, bytes) = write(&file, false).unwrap();
    assert_eq!((facts.cluster_id.as_str(), bytes), ("cluster", file.len() as u64));
    assert!(matches!(write(&file, false), Err(BackupError::Exists)));
    assert!(write(b"", true).is_err());
    assert_eq!(std::fs::read(&path).unwrap(), file, "the old one stays");
    write(&written(b"other", None), true).unwrap();
    assert_eq!(files(), 1);
    std::fs::create_dir(folder.path().join("folder")).unwrap();
    let no_file = NewFile::create(&folder.path().join("folder"), true);
    assert!(matches!(no_file, Err(BackupError::Exists)), "only files are replaced");
}
