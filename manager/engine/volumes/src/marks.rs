//! The mark that says which data a volume has. It is a file beside the volume's folder, so no
//! container sees it, and the engine deletes it with the volume.

use std::{
    fs::File,
    io::{self, ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use skep_proto::skep::{DataMark, FoundData, VolumeCommand};
use tonic::Status;

use super::{Volumes, streams::blocking};
use crate::docker::LocalVolume as _;

const FILE_NAME: &str = "skep-identity";
/// The maximum number of bytes to read from a mark file. A mark has about 80.
const BYTES_MAX: u64 = 1_024;

/// Makes the comparison and the write of a mark one step.
static WRITING: Mutex<()> = Mutex::new(());

#[derive(Serialize, Deserialize)]
struct MarkFile {
    id: String,
    generation: u64,
    old: bool,
}

impl Volumes {
    pub(super) async fn identify(&self, name: &str) -> Result<FoundData, Status> {
        let Some(volume) = self.docker.volume(name).await? else {
            return Ok(FoundData::default());
        };
        let folder = volume.folder()?.to_owned();
        let (mark, is_empty) =
            blocking(move || Ok((read(&folder)?, folder.read_dir()?.next().is_none()))).await?;
        let is_in_use = mark.as_ref().is_some_and(|mark| mark.is_old)
            && self.users_of(name).await?.iter().any(|container| container.is_running());
        Ok(FoundData { exists: true, mark, is_empty, is_in_use })
    }

    pub(super) async fn mark(&self, command: &VolumeCommand) -> Result<(), Status> {
        let VolumeCommand { name, mark, expected_mark, .. } = command.clone();
        let mark = mark.ok_or_else(|| Status::invalid_argument("the command has no mark"))?;
        let folder = self.folder(&name).await?;
        if blocking(move || replace(&folder, expected_mark.as_ref(), &mark)).await? {
            Ok(())
        } else {
            Err(Status::unavailable(format!("the mark of volume {name} has changed meanwhile")))
        }
    }
}

/// Reads the mark of the data in this folder. A damaged mark is treated like a missing one.
pub fn read(folder: &Path) -> io::Result<Option<DataMark>> {
    let mut text = Vec::new();
    match File::open(path(folder)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?.take(BYTES_MAX).read_to_end(&mut text)?,
    };
    let file = serde_json::from_slice::<MarkFile>(&text).ok();
    Ok(file.map(|MarkFile { id, generation, old }| DataMark { id, generation, is_old: old }))
}

/// Marks a volume that is about to get the data of a transfer. A move brings a mark. Without one,
/// the volume keeps its identity, but is no old copy any more.
pub fn before_commit(folder: &Path, mark: Option<&DataMark>) -> io::Result<()> {
    let _writing = WRITING.lock();
    match mark {
        Some(mark) => write(folder, mark),
        None if read(folder)?.is_some_and(|mark| mark.is_old) => std::fs::remove_file(path(folder)),
        None => Ok(()),
    }
}

/// Returns whether the mark was the expected one. So the delayed command of a former leader changes
/// nothing.
fn replace(folder: &Path, expected: Option<&DataMark>, mark: &DataMark) -> io::Result<bool> {
    let _writing = WRITING.lock();
    if read(folder)?.as_ref() != expected {
        return Ok(false);
    }
    write(folder, mark).map(|()| true)
}

fn write(folder: &Path, mark: &DataMark) -> io::Result<()> {
    let (path, DataMark { id, generation, is_old }) = (path(folder), mark.clone());
    let content = serde_json::to_vec(&MarkFile { id, generation, old: is_old })?;
    skep_host::replace_file(&path, &content, 0o644)?;
    // The engine does not sync the folder of a new volume.
    path.ancestors().nth(2).map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

fn path(folder: &Path) -> PathBuf {
    folder.with_file_name(FILE_NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume() -> (tempfile::TempDir, PathBuf) {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("data/_data");
        std::fs::create_dir_all(&folder).unwrap();
        (root, folder)
    }

    fn mark(generation: u64, is_old: bool) -> DataMark {
        DataMark { id: "a".into(), generation, is_old }
    }

    #[test]
    fn a_mark_replaces_only_the_expected_one_and_is_not_among_the_data() {
        let (_root, folder) = volume();
        assert!(replace(&folder, None, &mark(1, false)).unwrap());
        assert!(!replace(&folder, None, &mark(2, false)).unwrap());
        assert!(!replace(&folder, Some(&mark(1, true)), &mark(2, false)).unwrap());
        assert_eq!(read(&folder).unwrap(), Some(mark(1, false)));
        assert!(replace(&folder, Some(&mark(1, false)), &mark(2, true)).unwrap());
        assert_eq!(read(&folder).unwrap(), Some(mark(2, true)));
        assert_eq!(folder.read_dir().unwrap().count(), 0);
    }

    #[test]
    fn the_format_of_a_mark_stays_readable_and_a_damaged_one_can_be_replaced() {
        let (_root, folder) = volume();
        std::fs::write(path(&folder), r#"{"id":"a","generation":7,"old":true,"new":1}"#).unwrap();
        assert_eq!(read(&folder).unwrap(), Some(mark(7, true)));
        std::fs::write(path(&folder), "\0\0\0").unwrap();
        assert!(replace(&folder, None, &mark(8, false)).unwrap());
    }

    #[test]
    fn a_commit_without_a_mark_keeps_only_a_current_one() {
        let (_root, folder) = volume();
        for (before, after) in [(mark(1, false), Some(mark(1, false))), (mark(1, true), None)] {
            before_commit(&folder, Some(&before)).unwrap();
            before_commit(&folder, None).unwrap();
            assert_eq!(read(&folder).unwrap(), after);
        }
    }
}
