//! A restic repository for quick tests.
//!
//! With a key of `restic init`, each command spends half a second in scrypt. This key has the
//! lowest cost instead (N = 2, r = 1, p = 1).

use std::{
    fs,
    path::{Path, PathBuf},
};

use skep_proto::skep::ResticAccess;

use crate::requirements::{missing_programs, skipped};

/// The SHA-256 of the key's file.
const KEY_ID: &str = "e38f77a071ab09fac1799e6081d7749d21e0125060931aaa2f7bd4957098e310";

/// Creates an empty repository in this folder. `None` if the test is skipped for lack of restic.
pub fn repository(folder: &Path) -> Option<ResticAccess> {
    if skipped(missing_programs("tests of repositories", &["restic"])) {
        return None;
    }
    for name in ["data", "index", "keys", "locks", "snapshots"] {
        fs::create_dir_all(folder.join(name)).unwrap();
    }
    fs::write(folder.join("config"), include_bytes!("../restic/config")).unwrap();
    fs::write(folder.join("keys").join(KEY_ID), include_bytes!("../restic/key")).unwrap();
    let url = folder.display().to_string();
    Some(ResticAccess { url, password: "secret".into(), ..Default::default() })
}

/// Flips a bit in the largest pack of the repository in this folder.
pub fn damage_largest_pack(folder: &Path) {
    let entries = |folder: PathBuf| folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let packs = entries(folder.join("data")).flat_map(entries);
    let pack = packs.max_by_key(|pack| pack.metadata().unwrap().len()).unwrap();
    let mut content = fs::read(&pack).unwrap();
    content[20] ^= 1;
    // The pack file is read-only, so it has to be replaced.
    fs::remove_file(&pack).unwrap();
    fs::write(pack, content).unwrap();
}
