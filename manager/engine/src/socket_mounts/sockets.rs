//! The sockets of this machine, and how to recognize them.

use std::{
    fs::Metadata,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use super::side::Side;

/// The paths of the sockets that serve Docker's API.
#[derive(Clone, Debug)]
pub struct Sockets {
    /// The engine's socket.
    pub engine: PathBuf,
    /// Skep's sockets. Containers get the first one.
    pub skep: Vec<PathBuf>,
    /// The socket for services with the label `skep.api-role`.
    pub discovery: Option<PathBuf>,
}

impl Sockets {
    /// Returns the side whose socket this file is, if any.
    pub(super) fn side_of(&self, file: &Metadata) -> Option<Side> {
        let is_it =
            |path: &Path| path.metadata().is_ok_and(|metadata| is_same_file(&metadata, file));
        self.all().find(|(_, path)| is_it(path)).map(|(side, _)| side)
    }

    /// Returns the side whose socket the source of a mount is, if any.
    pub(super) fn side_at(&self, source: &Path) -> Option<Side> {
        // Other sources are not opened: they may be on a network file system that hangs.
        let is_candidate = source.extension().is_some_and(|extension| extension == "sock")
            || self.all().any(|(_, path)| path.file_name() == source.file_name());
        is_candidate.then(|| self.side_of(&source.metadata().ok()?))?
    }

    /// Whether a folder contains the engine's socket, and none of Skep's.
    pub(super) fn is_engines_folder(&self, folder: &Path) -> bool {
        let contains = |socket: &PathBuf| {
            socket.parent().map(Path::file_name) == Some(folder.file_name())
                && socket.file_name().is_some_and(|name| self.side_at(&folder.join(name)).is_some())
        };
        contains(&self.engine) && !self.skep.iter().any(contains)
    }

    /// Returns the path of a side's first socket.
    pub(super) fn path(&self, side: Side) -> &Path {
        match side {
            Side::Engine => &self.engine,
            Side::Skep => self.skep.first().unwrap_or(&self.engine),
            // No other socket may be used instead.
            Side::Discovery => self.discovery.as_deref().unwrap_or(Path::new("")),
        }
    }

    fn all(&self) -> impl Iterator<Item = (Side, &PathBuf)> {
        let discovery = self.discovery.iter().map(|path| (Side::Discovery, path));
        self.skep
            .iter()
            .map(|path| (Side::Skep, path))
            .chain(discovery)
            .chain([(Side::Engine, &self.engine)])
    }
}

pub fn is_same_file(a: &Metadata, b: &Metadata) -> bool {
    (a.dev(), a.ino()) == (b.dev(), b.ino())
}
