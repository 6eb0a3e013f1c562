//! Packs local files for a container, and unpacks what a container sends without trusting it.

use std::{
    ffi::OsStr,
    fs,
    io::{self, Read, Write},
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::Path,
};

use skep_ctl_base::errors::one_line;
use tar::EntryType;

/// Writes an archive of `source`, which is called `name` in it. Links stay links, and sockets are
/// left out.
pub fn pack(source: &Path, name: &Path, archive: impl Write) -> io::Result<()> {
    let mut builder = tar::Builder::new(archive);
    builder.follow_symlinks(false);
    builder.sparse(false);
    append(&mut builder, source, name)?;
    builder.into_inner()?.flush()
}

fn append(builder: &mut tar::Builder<impl Write>, path: &Path, name: &Path) -> io::Result<()> {
    let kind = fs::symlink_metadata(path).map_err(at(path))?.file_type();
    // The folder that receives the contents keeps its owner and mode.
    if !kind.is_socket() && name != Path::new(".") {
        builder.append_path_with_name(path, name).map_err(at(path))?;
    }
    if kind.is_dir() {
        for entry in fs::read_dir(path).map_err(at(path))? {
            let entry = entry?;
            append(builder, &entry.path(), &name.join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// Makes the entry `root` of an archive the file or folder `target`; without a root, the whole
/// archive.
///
/// The archive is unpacked into a new, empty folder, which no entry can leave. Only when it is
/// complete is the root moved into place, and no link is followed for that. So an archive reaches
/// nothing beside the target, and a broken one changes nothing.
pub fn unpack(mut archive: impl Read, root: Option<&OsStr>, target: &Path) -> io::Result<()> {
    let is_folder = |path: &Path| fs::symlink_metadata(path).is_ok_and(|found| found.is_dir());
    let parent =
        target.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Within the target's file system, which may be a mount of its own.
    let home = if is_folder(target) { target } else { parent };
    if !home.is_dir() {
        return Err(at(home)(io::Error::other("there is no such folder; create it first")));
    }
    let staging = tempfile::Builder::new().prefix(".skep-cp-").tempdir_in(home);
    let staging = staging.map_err(|error| at(home)(error.kind().into()))?;
    let unpacked = staging.path().join("files");
    fs::create_dir(&unpacked)?;
    let result = unpack_entries(&mut archive, &unpacked);
    make_folders_writable(&unpacked)?;
    result?;
    io::copy(&mut archive, &mut io::sink())?;
    let source = root.map_or(unpacked.clone(), |root| unpacked.join(root));
    fs::symlink_metadata(&source)
        .map_err(|_| io::Error::other("the archive lacks what was asked for"))?;
    move_into_place(&source, target)
}

/// Folders get their modes last, which may forbid writing.
fn unpack_entries(archive: impl Read, into: &Path) -> io::Result<()> {
    let (mut archive, mut folders) = (tar::Archive::new(archive), Vec::new());
    for entry in archive.entries()? {
        let mut entry = entry?;
        match entry.header().entry_type() {
            EntryType::Directory => folders.push(entry),
            EntryType::Fifo | EntryType::Char | EntryType::Block => {
                eprintln!(
                    "Warning: {} is a pipe or a device, and is not copied",
                    one_line(&entry.path()?.to_string_lossy())
                );
            }
            _ => {
                entry.unpack_in(into)?;
            }
        }
    }
    folders.into_iter().rev().try_for_each(|mut folder| folder.unpack_in(into).map(drop))
}

/// Otherwise only root could move them, or remove them after a failure.
fn make_folders_writable(path: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if !found.is_dir() {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(found.permissions().mode() | 0o700))?;
    fs::read_dir(path)?.try_for_each(|entry| make_folders_writable(&entry?.path()))
}

fn move_into_place(source: &Path, target: &Path) -> io::Result<()> {
    let existing = fs::symlink_metadata(target).ok().map(|found| found.file_type());
    let refused = |why: &str| Err(at(target)(io::Error::other(why.to_owned())));
    match (fs::symlink_metadata(source)?.is_dir(), existing) {
        (true, Some(existing)) if existing.is_dir() => {
            fs::read_dir(source)?.try_for_each(|entry| {
                let entry = entry?;
                move_into_place(&entry.path(), &target.join(entry.file_name()))
            })
        }
        (true, Some(_)) => refused("it is no folder, and is not replaced by one"),
        (false, Some(existing)) if !existing.is_file() && !existing.is_symlink() => {
            refused("it is no regular file, and is not replaced by one")
        }
        _ => fs::rename(source, target).map_err(at(target)),
    }
}

/// Adds the path to an error.
fn at(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use tar::EntryType::{Directory, Link, Regular, Symlink};

    use super::*;

    /// Names are written as they are, which the builder would refuse.
    fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (kind, name, link) in entries {
            let (mut header, data) =
                (tar::Header::new_old(), if *kind == Regular { "new" } else { "" });
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
            header.set_entry_type(*kind);
            header.set_mode(0o4555);
            header.set_size(data.len() as u64);
            header.set_cksum();
            builder.append(&header, data.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn no_archive_writes_outside_of_the_target() {
        let dir = tempfile::tempdir().unwrap();
        let (outside, target) = (dir.path().join("outside"), dir.path().join("target"));
        let (absolute, file) = (outside.to_str().unwrap(), outside.join("file"));
        fs::create_dir(&outside).unwrap();
        fs::write(&file, "old").unwrap();
        let cases: [&[_]; 8] = [
            &[(Regular, "data/../../../../outside/file", "")],
            &[(Regular, file.to_str().unwrap(), "")],
            &[(Regular, "outside/file", "")],
            &[(Symlink, "data/link", absolute), (Regular, "data/link/file", "")],
            &[(Symlink, "data/link", file.to_str().unwrap()), (Regular, "data/link", "")],
            &[(Link, "data/link", file.to_str().unwrap()), (Regular, "data/link", "")],
            // Links that an earlier copy has left in the target.
            &[(Regular, "data/to-folder/file", "")],
            &[(Regular, "data/to-file", "")],
        ];
        for entries in cases {
            fs::create_dir(&target).unwrap();
            std::os::unix::fs::symlink(&outside, target.join("to-folder")).unwrap();
            std::os::unix::fs::symlink(&file, target.join("to-file")).unwrap();
            let _ = unpack(
                &*archive(&[&[(Directory, "data", "")], entries].concat()),
                Some("data".as_ref()),
                &target,
            );
            assert_eq!(fs::read_to_string(&file).unwrap(), "old", "{entries:?}");
            assert_eq!(
                [names(dir.path()), names(&outside)].concat(),
                ["outside", "target", "file"],
                "{entries:?}"
            );
            fs::remove_dir_all(&target).unwrap();
        }
    }

    #[test]
    fn folders_are_writable_and_pipes_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let (target, entries) = (
            dir.path().join("copy"),
            [
                (Directory, "data", ""),
                (EntryType::Fifo, "data/pipe", ""),
                (Regular, "data/file", ""),
            ],
        );
        unpack(&*archive(&entries), Some("data".as_ref()), &target).unwrap();
        assert_eq!(
            (names(&target), fs::metadata(&target).unwrap().permissions().mode() & 0o777),
            (vec!["file".into()], 0o755)
        );
    }

    #[test]
    fn a_broken_archive_changes_nothing_and_a_whole_one_has_no_setuid_files() {
        let dir = tempfile::tempdir().unwrap();
        let (target, whole) = (dir.path().join("copy"), archive(&[(Regular, "file", "")]));
        fs::write(&target, "old").unwrap();
        unpack(&whole[..513], Some("file".as_ref()), &target).unwrap_err();
        assert_eq!(
            (fs::read_to_string(&target).unwrap(), names(dir.path())),
            ("old".into(), vec!["copy".into()])
        );
        unpack(&*whole, Some("file".as_ref()), &target).unwrap();
        assert_eq!(fs::read_to_string(&target).unwrap(), "new");
        assert_eq!(
            std::os::unix::fs::MetadataExt::mode(&fs::metadata(&target).unwrap()) & 0o7000,
            0
        );
    }
}
