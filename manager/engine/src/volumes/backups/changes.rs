//! Whether sizes and modification times show all changes of a folder.
//!
//! restic also compares inodes and change times, but those of a copy are always new. So the
//! original is searched for the changes that only they would show.

use std::{
    fs::Metadata,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// Whether something was changed or renamed since this Unix time, and has a modification time that
/// does not say so.
pub fn has_hidden_change(root: &Path, since: i64) -> io::Result<bool> {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let Some(found) = unless_gone(path.symlink_metadata())? else { continue };
        if is_hidden(&found, since) {
            return Ok(true);
        }
        if found.is_dir() {
            for entry in unless_gone(path.read_dir())?.into_iter().flatten() {
                pending.push(entry?.path());
            }
        }
    }
    Ok(false)
}

fn is_hidden(found: &Metadata, since: i64) -> bool {
    found.ctime() >= since && !(since..=found.ctime()).contains(&found.mtime())
}

/// Treats a missing file as `None`. Tasks may delete files during the walk.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs::{self, File},
        time::{Duration, SystemTime},
    };

    use super::*;

    #[test]
    fn a_write_shows_but_a_modification_time_that_was_set_hides_it() {
        let root = tempfile::tempdir().unwrap();
        let (since, day) = (root.path().metadata().unwrap().ctime(), Duration::from_secs(86_400));
        fs::create_dir(root.path().join("folder")).unwrap();
        let file = File::create(root.path().join("folder/file")).unwrap();
        assert!(!has_hidden_change(root.path(), since).unwrap());
        for time in [SystemTime::now() - day, SystemTime::now() + day] {
            file.set_modified(time).unwrap();
            assert!(has_hidden_change(root.path(), since).unwrap());
            assert!(!has_hidden_change(root.path(), since + 3_600).unwrap());
        }
    }

    #[test]
    fn only_a_missing_path_is_left_out_of_the_search() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        assert!(!has_hidden_change(&path, 1).unwrap());
        File::create(root.path().join("a")).unwrap();
        has_hidden_change(&path, 1).unwrap_err();
    }
}
