//! The description of a file, a folder or a link.

use std::collections::HashMap;

use rustix::fs::{FileType, Stat};

#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// Relative to the top folder, whose own path is empty.
    #[prost(bytes, tag = "1")]
    pub path: Vec<u8>,
    /// The type and the permissions.
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    #[prost(uint32, tag = "3")]
    pub uid: u32,
    #[prost(uint32, tag = "4")]
    pub gid: u32,
    #[prost(int64, tag = "5")]
    pub modified_seconds: i64,
    #[prost(uint32, tag = "6")]
    pub modified_nanos: u32,
    #[prost(uint64, tag = "7")]
    pub size: u64,
    #[prost(uint64, tag = "8")]
    pub device: u64,
    /// The text of a symbolic link, or the earlier path of a hard link.
    #[prost(bytes, tag = "9")]
    pub link: Vec<u8>,
    #[prost(bool, tag = "10")]
    pub is_hard_link: bool,
    /// Whether the file has holes. Then its zeros are not written.
    #[prost(bool, tag = "11")]
    pub is_sparse: bool,
    /// Whether the target has an earlier version of the file, and gets only the changes.
    #[prost(bool, tag = "12")]
    pub is_patch: bool,
    #[prost(message, repeated, tag = "13")]
    pub attributes: Vec<Attribute>,
}

/// An extended attribute. ACLs and file capabilities are such attributes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Attribute {
    #[prost(bytes, tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub value: Vec<u8>,
}

impl Entry {
    /// Builds an entry from a file's `stat`, without its link target and its extended attributes.
    pub fn of(path: &[u8], stat: &Stat) -> Entry {
        let is_file = kind(stat) == FileType::RegularFile;
        Entry {
            path: path.to_vec(),
            mode: mode(stat),
            uid: stat.st_uid,
            gid: stat.st_gid,
            modified_seconds: stat.st_mtime,
            modified_nanos: stat.st_mtime_nsec as u32,
            size: if is_file { stat.st_size as u64 } else { 0 },
            device: stat.st_rdev as _,
            // On macOS, a compressed file also takes less space than its size.
            is_sparse: cfg!(target_os = "linux")
                && is_file
                && allocated_bytes(stat) < stat.st_size as u64,
            ..Entry::default()
        }
    }

    pub fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode as _)
    }
}

pub fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

/// Returns the file type and permission bits as a `u32`. macOS uses a smaller type for them.
pub fn mode(stat: &Stat) -> u32 {
    stat.st_mode as _
}

pub fn allocated_bytes(stat: &Stat) -> u64 {
    (stat.st_blocks as u64).saturating_mul(512)
}

/// The first path of each file that has several, by its device and inode.
#[derive(Default)]
pub struct HardLinks(HashMap<[u64; 2], Vec<u8>>);

impl HardLinks {
    /// Returns a hard link entry if `path` is another name of a file that was added before.
    pub fn find(&self, path: &[u8], stat: &Stat) -> Option<Entry> {
        let link = self.0.get(&Self::key(stat)?)?.clone();
        Some(Entry { link, is_hard_link: true, size: 0, is_sparse: false, ..Entry::of(path, stat) })
    }

    pub fn add(&mut self, path: &[u8], stat: &Stat) {
        if let Some(key) = Self::key(stat) {
            self.0.entry(key).or_insert_with(|| path.to_vec());
        }
    }

    fn key(stat: &Stat) -> Option<[u64; 2]> {
        (stat.st_nlink > 1 && kind(stat) != FileType::Directory)
            .then_some([stat.st_dev as _, stat.st_ino])
    }
}
