//! The files of the audit log: `NAME.log`, and the older `NAME.log.1` to `NAME.log.9`.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use super::Record;

/// The size at which a file is rotated.
const FILE_BYTES_MAX: u64 = 10 << 20;

/// The maximum number of files in a series.
const FILES_MAX: usize = 10;

pub(super) fn create_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Describes the records that a read could not return.
#[derive(Default)]
pub(super) struct Unread {
    pub damaged_lines: usize,
    /// The time of the oldest record, if the reader has reached it and older ones may have been
    /// deleted.
    pub rotated_before: Option<String>,
}

/// Rotated files of one kind of records.
pub(super) struct Series {
    path: PathBuf,
    file_bytes_max: u64,
}

impl Series {
    /// Returns the series for calls that were authorized.
    pub fn changes(folder: &Path) -> Series {
        Series { path: folder.join("changes.log"), file_bytes_max: FILE_BYTES_MAX }
    }

    /// Returns the series for refused calls. They have their own files, so that nobody can push
    /// changes out of the log with them.
    pub fn refusals(folder: &Path) -> Series {
        Series { path: folder.join("refusals.log"), file_bytes_max: FILE_BYTES_MAX }
    }

    fn file(&self, age: usize) -> PathBuf {
        if age == 0 { self.path.clone() } else { self.path.with_extension(format!("log.{age}")) }
    }

    /// Appends whole lines. The file is opened each time, so that others may move or delete it.
    pub fn append(&self, lines: &[u8]) -> io::Result<()> {
        if fs::metadata(&self.path).is_ok_and(|file| file.len() >= self.file_bytes_max) {
            for age in (1..FILES_MAX).rev().filter(|age| self.file(age - 1).exists()) {
                fs::rename(self.file(age - 1), self.file(age))?;
            }
        }
        let mut file = self.open()?;
        let (length, mut last) = (file.metadata()?.len(), *b"\n");
        if length > 0 {
            file.read_exact_at(&mut last, length - 1)?;
        }
        // A crash may have cut the last line.
        let written = file
            .write_all(if last == *b"\n" { b"" } else { b"\n" })
            .and_then(|()| file.write_all(lines));
        written.inspect_err(|_| drop(file.set_len(length)))
    }

    fn open(&self) -> io::Result<File> {
        let open =
            || OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(&self.path);
        open().or_else(|_| {
            create_folder(self.path.parent().unwrap_or(&self.path))?;
            open()
        })
    }

    /// Waits until the newest file is on the disk.
    pub fn sync(&self) -> io::Result<()> {
        if self.path.exists() { File::open(&self.path)?.sync_data() } else { Ok(()) }
    }

    /// Passes the records to `take`, the newest first, until it returns false.
    pub fn read(&self, mut take: impl FnMut(Record) -> bool) -> io::Result<Unread> {
        let (mut unread, mut oldest) = (Unread::default(), String::new());
        // Open all files first, so that a rotation during the read cannot repeat records.
        let opened = (0..FILES_MAX).map(|age| File::open(self.file(age)));
        let files = opened.filter(|file| {
            !file.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        });
        for mut file in files.collect::<io::Result<Vec<_>>>()? {
            let mut text = Vec::new();
            io::Read::read_to_end(&mut file, &mut text)?;
            // The last line may still be being written.
            for line in text.rsplit(|byte| *byte == b'\n').skip(1).filter(|line| !line.is_empty()) {
                let Ok(record) = serde_json::from_slice::<Record>(line) else {
                    unread.damaged_lines += 1;
                    continue;
                };
                oldest.clone_from(&record.time);
                if !take(record) {
                    return Ok(unread);
                }
            }
        }
        unread.rotated_before = self.file(FILES_MAX - 1).exists().then_some(oldest);
        Ok(unread)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_are_dropped_and_a_truncated_line_loses_no_other_record() {
        let folder = tempfile::tempdir().unwrap();
        let series = Series { file_bytes_max: 10, ..Series::changes(&folder.path().join("audit")) };
        let append = |number: usize| {
            series.append(format!("{{\"user\":\"{number}\"}}\n").as_bytes()).unwrap()
        };
        (0..12).for_each(append);
        series.append(b"{\"us").unwrap();
        append(12);
        let mut users = Vec::new();
        series
            .read(|record| {
                users.push(record.user);
                true
            })
            .unwrap();
        assert_eq!(users, ["12", "11", "10", "9", "8", "7", "6", "5", "4", "3"]);
    }
}
