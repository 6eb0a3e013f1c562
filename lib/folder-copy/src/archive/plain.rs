//! Unpacks the archive of a user who is not root on this machine.

use std::io::{self, Read};

use rustix::fs::{FileType, stat};

use super::{Layout, layout::normalized, unpack::unpack_with};
use crate::{entry::Entry, error::invalid, target::Target};

const SETUID_AND_SETGID: u32 = 0o6000;

/// Unpacks an archive like [`unpack`](super::unpack()), but the folder gets nothing that grants
/// privileges: a device is an error, and files lose their setuid and setgid bits and their
/// capabilities. Also creates the empty `folders`, unless the archive has something at their paths.
pub fn unpack_plain(
    input: &mut dyn Read,
    target: &mut Target,
    folders: &[String],
) -> io::Result<()> {
    let root = stat(target.path())?;
    for folder in folders {
        let path = normalized(folder.as_bytes());
        let ends = (0..=path.len()).filter(|end| path.get(*end).is_none_or(|byte| *byte == b'/'));
        for end in ends {
            target.add(Entry::of(&path[..end], &root))?;
        }
    }
    unpack_with(input, target, &Layout::AsIs, without_privileges)
}

fn without_privileges(mut entry: Entry) -> io::Result<Entry> {
    match entry.kind() {
        FileType::CharacterDevice | FileType::BlockDevice => {
            return Err(invalid(&format!("{} is a device; remove it", entry.path.escape_ascii())));
        }
        // On a folder, these bits only choose the owner of new files.
        FileType::Directory => {}
        _ => entry.mode &= !SETUID_AND_SETGID,
    }
    let harmless: [&[u8]; 2] = [b"user.", b"system.posix_acl_"];
    entry.attributes.retain(|one| harmless.iter().any(|prefix| one.name.starts_with(prefix)));
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

    use tar::{Builder, EntryType, Header};

    use super::*;

    fn unpack(kind: EntryType, folders: &[&str], into: &Path) -> io::Result<()> {
        let (mut header, owner) = (Header::new_gnu(), fs::metadata(into)?);
        header.set_entry_type(kind);
        header.set_mode(0o6755);
        header.set_uid(owner.uid().into());
        header.set_gid(owner.gid().into());
        header.set_size(0);
        header.set_device_major(1)?;
        header.set_device_minor(1)?;
        let mut builder = Builder::new(Vec::new());
        builder.append_data(&mut header, "entry", io::empty())?;
        let folders = Vec::from_iter(folders.iter().map(|folder| (*folder).to_owned()));
        unpack_plain(&mut &*builder.into_inner()?, &mut Target::open(into)?, &folders)
    }

    #[test]
    fn an_archive_of_a_user_grants_no_privileges() {
        let root = tempfile::tempdir().unwrap();
        unpack(EntryType::Regular, &["a/b", "entry"], root.path()).unwrap();
        assert_eq!(fs::metadata(root.path().join("entry")).unwrap().mode(), 0o100_755);
        assert!(root.path().join("a/b").is_dir());

        let error = unpack(EntryType::Char, &[], root.path()).unwrap_err();
        assert!(error.to_string().contains("is a device"), "{error}");
        assert!(unpack(EntryType::Regular, &["../out"], root.path()).is_err());
    }
}
