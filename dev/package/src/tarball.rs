//! The compressed archives. Their names say which C library they need.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use flate2::{Compression, write::GzEncoder};
use tar::{Builder, EntryType, Header};

use crate::{
    content::{Content, InstalledFile, OPTIONS},
    needs::Needs,
};

/// Writes the files below `usr/local`, to be unpacked into the root folder.
pub fn write(out: &Path, content: &Content, needs: &Needs) -> anyhow::Result<PathBuf> {
    let (path, file) = create(out, "skep", needs)?;
    // Options that the operator has set stay: the units work without these files.
    let path_of = |file: &InstalledFile| match file.path.strip_prefix(OPTIONS) {
        Some(name) => format!("usr/local/share/doc/skep/{name}.default"),
        None => file.path.clone(),
    };
    let paths: Vec<String> = content.files.iter().map(path_of).collect();
    archive(file, "", paths.iter().map(String::as_str).zip(&content.files))?.sync_all()?;
    Ok(path)
}

/// Writes only `skep` and the licence, without folders.
pub fn write_client(out: &Path, content: &Content, needs: &Needs) -> anyhow::Result<PathBuf> {
    let (path, file) = create(out, "skep-client", needs)?;
    let files = content.files.iter().filter_map(|file| {
        let (folder, name) = file.path.rsplit_once('/')?;
        (name == "LICENSE" || (name == "skep" && folder.ends_with("/bin"))).then_some((name, file))
    });
    archive(file, "", files)?.sync_all()?;
    Ok(path)
}

fn create(out: &Path, name: &str, needs: &Needs) -> anyhow::Result<(PathBuf, File)> {
    let path = out.join(format!(
        "{name}-{}-linux-{}-glibc{}.tar.gz",
        env!("CARGO_PKG_VERSION"),
        needs.architecture,
        needs.glibc_version()
    ));
    let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
    Ok((path, file))
}

/// Writes files, which belong to root, and the folders above them. `start` stands before each path.
pub fn archive<'f, W: Write>(
    out: W,
    start: &str,
    files: impl IntoIterator<Item = (&'f str, &'f InstalledFile)>,
) -> anyhow::Result<W> {
    let mut archive = Builder::new(GzEncoder::new(out, Compression::default()));
    let mut folders: Vec<PathBuf> = Vec::new();
    for (path, file) in files {
        let above: Vec<&Path> = Path::new(path).ancestors().skip(1).collect();
        for folder in above.into_iter().rev().filter(|folder| !folder.as_os_str().is_empty()) {
            if !folders.iter().any(|known| known == folder) {
                folders.push(folder.to_owned());
                let mut header = header(0o755, 0);
                header.set_entry_type(EntryType::Directory);
                let name = format!("{start}{}/", folder.display());
                archive.append_data(&mut header, name, std::io::empty())?;
            }
        }
        let mut header = header(file.mode, file.data.len());
        archive.append_data(&mut header, format!("{start}{path}"), &*file.data)?;
    }
    Ok(archive.into_inner()?.finish()?)
}

/// Builds a tar header. It has no timestamp, so that the same files make the same package.
fn header(mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_mode(mode);
    header.set_size(size as u64);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}
