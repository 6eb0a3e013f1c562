//! Disk space that a manager holds back, so that it can still warn and remove images when the disk
//! has run full.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use rustix::{fs::FallocateFlags, io::Errno};
use skep_diagnosis::disk::space;

/// The size of the reserve, unless the disk is tiny. It is several times the log of a small swarm,
/// which is rewritten at each start.
const RESERVE_BYTES_MAX: u64 = 64 << 20;
/// The largest share of a disk that is reserved, as a divisor.
const DISK_DIVISOR: u64 = 32;
/// The reserve is released in this many parts, because whatever filled the disk usually takes all
/// released space too.
const PARTS: u64 = 16;
/// The reserve is taken only while this many times its size is free.
const FREE_FACTOR: u64 = 4;

/// Reserved disk space, held as an unlinked file. So copies of the state folder do not include it,
/// and it is freed when the process ends.
pub struct Reserve {
    dir: PathBuf,
    file: Option<File>,
    part_bytes: u64,
    parts: u64,
}

impl Reserve {
    /// Creates an empty reserve on the file system of this folder.
    pub fn new(dir: &Path) -> Reserve {
        Reserve { dir: dir.to_owned(), file: None, part_bytes: 0, parts: 0 }
    }

    /// Refills the reserve, if the disk has enough room.
    pub fn fill(&mut self) -> io::Result<()> {
        if self.parts == PARTS {
            return Ok(());
        }
        let space = space(&self.dir)?;
        let bytes = RESERVE_BYTES_MAX.min(space.total_bytes / DISK_DIVISOR);
        if space.free_bytes >= FREE_FACTOR * bytes {
            let file = tempfile::tempfile_in(&self.dir)?;
            rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
            (self.file, self.part_bytes, self.parts) = (Some(file), bytes / PARTS, PARTS);
        }
        Ok(())
    }

    /// Gives one part back to the file system. Returns false if none is left.
    pub fn release_part(&mut self) -> bool {
        let Some(file) = &self.file else { return false };
        self.parts -= 1;
        if file.set_len(self.parts * self.part_bytes).is_err() || self.parts == 0 {
            (self.file, self.parts) = (None, 0);
        }
        true
    }
}

/// Returns whether an error text contains the system's message for a full disk or an exceeded
/// quota.
pub fn is_disk_full(error: &str) -> bool {
    [Errno::NOSPC, Errno::DQUOT].iter().any(|errno| error.contains(&errno.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_space_counts_as_a_full_disk() {
        let text = |errno| format!("cannot write to raft/log: {}", io::Error::from(errno));
        assert!(is_disk_full(&text(Errno::NOSPC)) && is_disk_full(&text(Errno::DQUOT)));
        assert!(!is_disk_full(&text(Errno::IO)));
    }
}
