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

/// Writes texts as files of the archive, each with its name. An existing file stays as it is. After an error nothing is left.
pub fn write(path: &Path, files: &[(String, String)]) -> io::Result<()> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let written = append(&file, files).and_then(|()| file.sync_all());
    if written.is_err() {
        // The first error counts.
        let _ = fs::remove_file(path);
    }
    written
}

fn append(file: &File, files: &[(String, String)]) -> io::Result<()> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut archive = Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now);
        archive.append_data(&mut header, format!("{FOLDER}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?;
    Ok(())
}
