//! The file: a compressed archive that only its owner can read.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use flate2::{Compression, write::GzEncoder};
use tar::{Builder, Header};

/// The folder in the archive.
const FOLDER: &str = "skep-support";

/// A file in the archive.
#[derive(Debug)]
pub struct TextFile {
    pub name: String,
    pub text: String,
}

/// Writes the archive. Fails if `path` exists, and leaves no file behind after an error.
pub fn write(path: &Path, files: &[TextFile]) -> io::Result<()> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let written = append(&file, files).and_then(|()| file.sync_all());
    if written.is_err() {
        // The first error counts.
        let _ = fs::remove_file(path);
    }
    written
}

fn append(file: &File, files: &[TextFile]) -> io::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut archive = Builder::new(GzEncoder::new(file, Compression::default()));
    for TextFile { name, text } in files {
        let mut header = Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now);
        archive.append_data(&mut header, format!("{FOLDER}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}
