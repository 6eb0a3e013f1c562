//! Packs local files for a container.

use std::{
    collections::HashMap,
    fs::{self, File, Metadata},
    io::{self, Read, Take, Write},
    os::unix::{
        ffi::OsStrExt as _,
        fs::{FileTypeExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
};

use rustix::fs::{lgetxattr, major, minor};
use tar::{Builder, EntryType, Header};

use super::at;

/// The only extended attribute that `docker cp` copies.
const CAPABILITIES: &str = "security.capability";

/// Writes an archive of `source`, which is called `name` in it. Sockets are left out.
pub fn pack(source: &Path, name: &Path, archive: impl Write) -> io::Result<()> {
    let mut packer = Packer { builder: Builder::new(archive), first_names: HashMap::new() };
    packer.append_tree(source, name)?;
    packer.builder.into_inner()?.flush()
}

struct Packer<W: Write> {
    builder: Builder<W>,
    /// The first archived name of each file with hard links, by device and inode.
    first_names: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    fn append_tree(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let file = fs::symlink_metadata(path).map_err(at(path))?;
        // The folder that receives the contents keeps its owner and mode.
        if !file.file_type().is_socket() && name != Path::new(".") {
            self.append(path, name, &file).map_err(at(path))?;
        }
        if file.is_dir() {
            for entry in fs::read_dir(path).map_err(at(path))? {
                let entry = entry?;
                self.append_tree(&entry.path(), &name.join(entry.file_name()))?;
            }
        }
        Ok(())
    }

    fn append(&mut self, path: &Path, name: &Path, file: &Metadata) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_metadata(file);
        let mut value = [0; 64];
        if let Ok(length) = lgetxattr(path, CAPABILITIES, &mut value) {
            let key = format!("SCHILY.xattr.{CAPABILITIES}");
            self.builder.append_pax_extensions([(key.as_str(), &value[..length])])?;
        }
        if !file.is_dir() && file.nlink() > 1 {
            let first = self.first_names.entry((file.dev(), file.ino())).or_insert(name.to_owned());
            if first != name {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.builder.append_link(&mut header, name, first);
            }
        }
        if file.is_file() {
            let content = Content(File::open(path)?.take(file.len()));
            return self.builder.append_data(&mut header, name, content);
        }
        if file.is_symlink() {
            let target = fs::read_link(path)?;
            // The builder would normalize a target that fits into the header.
            if header.set_link_name_literal(target.as_os_str().as_bytes()).is_err() {
                return self.builder.append_link(&mut header, name, target);
            }
        }
        header.set_device_major(major(file.rdev() as _))?;
        header.set_device_minor(minor(file.rdev() as _))?;
        self.builder.append_data(&mut header, name, io::empty())
    }
}

/// Exactly the bytes that the header has announced, also if the file grows.
struct Content(Take<File>);

impl Read for Content {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 => Err(io::Error::other("it got shorter while it was copied")),
            length => Ok(length),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_grow_while_it_is_packed_but_not_shrink() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "four").unwrap();
        let before = fs::metadata(&file).unwrap();
        let pack_with = |content: &str| {
            fs::write(&file, content)?;
            let mut packer =
                Packer { builder: Builder::new(Vec::new()), first_names: HashMap::new() };
            packer.append(file.path(), Path::new("log"), &before)?;
            packer.builder.into_inner()
        };
        assert_eq!(pack_with("four and more").unwrap(), pack_with("four").unwrap());
        assert!(pack_with("f").is_err());
    }
}
