//! Where an archive or a dump is written: standard output, or the file of `--output`.

use std::{
    fmt::Display,
    fs::File,
    io::Write,
    path::{Path, PathBuf},
};

use skep_ctl_base::{console::Stream, errors::Failure};
use tempfile::NamedTempFile;

pub enum Destination {
    Standard(Stream),
    /// A device, a pipe or a link, which must not be replaced.
    InPlace(File),
    /// A temporary file, which gets its final name when it is complete.
    New(NamedTempFile, PathBuf),
}

impl Destination {
    /// Refuses a terminal.
    pub fn open(path: Option<&Path>) -> Result<Destination, Failure> {
        let Some(path) = path.filter(|path| *path != Path::new("-")) else {
            if Stream::Out.is_terminal() {
                return Err(Failure::Usage(
                    "redirect the output, or name a file with --output".into(),
                ));
            }
            return Ok(Destination::Standard(Stream::Out));
        };
        let opened = if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            File::create(path).map(Destination::InPlace)
        } else {
            NamedTempFile::new_in(path.parent().unwrap_or(path))
                .map(|file| Destination::New(file, path.to_owned()))
        };
        opened.map_err(|error| cannot_write(path, error))
    }

    pub fn write(&mut self, data: &[u8]) -> std::io::Result<()> {
        let out: &mut dyn Write = match self {
            Destination::Standard(stream) => stream,
            Destination::InPlace(file) => file,
            Destination::New(file, _) => file,
        };
        out.write_all(data)?;
        out.flush()
    }

    /// Call this only if the content is complete.
    pub fn finish(self) -> Result<(), Failure> {
        let Destination::New(file, path) = self else { return Ok(()) };
        file.as_file().sync_all().map_err(|error| cannot_write(&path, error))?;
        file.persist(&path).map(drop).map_err(|failed| cannot_write(&path, failed.error))
    }
}

fn cannot_write(path: &Path, error: impl Display) -> Failure {
    Failure::Invalid(format!("cannot write {}: {error}", path.display()))
}
