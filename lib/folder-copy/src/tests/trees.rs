//! Random changes of folders, and a description of folders that does not use the crate's code.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink},
    path::{Path, PathBuf},
};

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use rustix::fs::{
    CWD, FallocateFlags, FileType, Mode, XattrFlags, fallocate, lgetxattr, lremovexattr, lsetxattr,
    mknodat,
};

use crate::blocks::checksum;

/// Gives user 10 access. That number is a line feed.
const ACL: &[u8] =
    b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x02\0\x06\0\x0a\0\0\0\x04\0\x05\0\xff\xff\xff\xff\
                     \x10\0\x07\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
const ATTRIBUTES: [(&str, &[u8]); 4] = [
    ("user.a=b", b"two\nlines\0"),
    ("system.posix_acl_access", ACL),
    ("system.posix_acl_default", ACL),
    ("security.capability", b"\x01\0\0\x02\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
];

/// Tries this many changes. Those fail that do not suit their path, or need root.
pub fn change(root: &Path, count: usize, rng: &mut StdRng) {
    for _ in 0..count {
        let _ = change_one(&random_path(root, rng), &random_path(root, rng), rng);
    }
}

fn random_path(root: &Path, rng: &mut StdRng) -> PathBuf {
    let names = ["a", "b c", "ä\n", &"long".repeat(30)];
    let path = root.join(names.choose(rng).unwrap());
    if path.is_dir() && rng.random_bool(0.8) { random_path(&path, rng) } else { path }
}

fn change_one(path: &Path, other: &Path, rng: &mut StdRng) -> io::Result<()> {
    let open = || File::options().read(true).write(true).create(true).truncate(false).open(path);
    let [offset, length] =
        [0; 2].map(|_| *[0, 1, 4096, 20_000, 262_144, 700_001].choose(rng).unwrap());
    let (name, value) = *ATTRIBUTES.choose(rng).unwrap();
    match rng.random_range(0..20) {
        0..3 => fs::create_dir(path),
        3 => fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)),
        4 => fs::rename(other, path),
        // GNU tar keeps no hard links between pipes.
        5 | 6 if other.is_file() || other.is_symlink() => fs::hard_link(other, path),
        7 => symlink("missing/".repeat(rng.random_range(1..20)), path),
        8 => Ok(mknodat(CWD, path, FileType::Fifo, Mode::RWXU, 0)?),
        9 => lchown(path, Some(rng.random_range(0..5_000_000)), Some(70)),
        10 => {
            fs::set_permissions(path, Permissions::from_mode(rng.random_range(0..0o10000) | 0o700))
        }
        11 | 12 => Ok(lsetxattr(path, name, value, XattrFlags::empty())?),
        13 => Ok(lremovexattr(path, name)?),
        14 => open()?.set_len(length),
        15 => Ok(fallocate(
            open()?,
            FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
            offset,
            length,
        )?),
        _ => open()?.write_all_at(&vec![rng.random_range(0..4); length as usize], offset),
    }
}

/// All that a copy must keep, by path.
pub fn describe(root: &Path) -> BTreeMap<PathBuf, String> {
    let (mut all, mut left) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = left.pop() {
        let meta = path.symlink_metadata().unwrap();
        if meta.is_dir() {
            left.extend(path.read_dir().unwrap().map(|child| child.unwrap().path()));
        }
        let attributes = ATTRIBUTES.map(|(name, _)| {
            let mut value = [0; 100];
            lgetxattr(&path, name, &mut value[..]).ok().map(|length| checksum(&value[..length]))
        });
        let content = meta.is_file().then(|| checksum(&fs::read(&path).unwrap()));
        let facts =
            (meta.mode(), meta.uid(), meta.gid(), meta.nlink(), meta.mtime(), meta.mtime_nsec());
        let text = format!("{facts:?} {content:?} {:?} {attributes:?}", path.read_link().ok());
        all.insert(path.strip_prefix(root).unwrap().to_owned(), text);
    }
    all
}
