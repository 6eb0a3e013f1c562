//! The calls that only Linux has. Folders are written only on nodes, so elsewhere these fail. A
//! client on macOS only reads folders.

pub use self::calls::*;

#[cfg(target_os = "linux")]
mod calls {
    use std::{fs::File, io, num::NonZeroU64, os::fd::AsFd};

    use rustix::fs::{self, Advice, FallocateFlags, FileType, Mode};

    /// Writes all changes of the file system with this file to its disk.
    pub fn sync_file_system(file: impl AsFd) -> io::Result<()> {
        Ok(fs::syncfs(file)?)
    }

    /// Creates a pipe or a device that nobody may open yet.
    pub fn create_special(
        parent: impl AsFd,
        name: &[u8],
        kind: FileType,
        device: u64,
    ) -> io::Result<()> {
        Ok(fs::mknodat(parent, name, kind, Mode::empty(), device)?)
    }

    pub fn punch_hole(file: &File, offset: u64, length: u64) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fs::fallocate(file, flags, offset, length)?)
    }

    /// Asks the kernel to start writing this range to the disk. It is only a hint, so a failure is
    /// ignored.
    pub fn start_writeback(file: &File, offset: u64, length: u64) {
        let _ = fs::fadvise(file, offset, NonZeroU64::new(length), Advice::DontNeed);
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use std::{fs::File, io, os::fd::AsFd};

    use rustix::fs::FileType;

    pub fn sync_file_system(_: impl AsFd) -> io::Result<()> {
        Err(unsupported())
    }

    /// Fails on this system.
    pub fn create_special(_: impl AsFd, _: &[u8], _: FileType, _: u64) -> io::Result<()> {
        Err(unsupported())
    }

    pub fn punch_hole(_: &File, _: u64, _: u64) -> io::Result<()> {
        Err(unsupported())
    }

    pub fn start_writeback(_: &File, _: u64, _: u64) {}

    fn unsupported() -> io::Error {
        io::Error::new(io::ErrorKind::Unsupported, "this works only on Linux")
    }
}
