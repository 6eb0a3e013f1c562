//! Looks for the sources of bind mounts, and creates them. Engines up to 28 create none for tasks.

use std::{
    fs, io,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Component, Path},
};

use rustix::{
    fs::{Mode, OFlags, fchmod, fsync, mkdirat, open, openat},
    io::Errno,
};
use skep_proto::skep::{FoundPaths, found_paths::State};
use tokio::{net::UnixStream, sync::Semaphore};
use tonic::Status;

use super::{
    Volumes,
    saved_paths::{has_staged_data, mounts},
    streams::blocking,
};

/// The mounts are only named in warnings, and a path such as `/` has hundreds.
const MOUNTS_MAX: usize = 10;
/// A network file system that hangs keeps a thread for ever, and managers ask again.
static THREADS: Semaphore = Semaphore::const_new(16);

impl Volumes {
    pub(super) async fn find_paths(&self, paths: Vec<String>) -> Result<FoundPaths, Status> {
        let incomplete = self.incomplete_paths();
        self.on_host(move || {
            // A task must not begin on a part of a restore.
            let state_of = |path: &Path| {
                if incomplete.contains(path) { Ok(State::Missing) } else { state(path) }
            };
            let states = paths.iter().map(|path| state_of(Path::new(path)).map(i32::from));
            let states = states.collect::<io::Result<_>>()?;
            let mut below = Vec::new();
            for path in paths.iter().filter_map(|path| fs::canonicalize(path).ok()) {
                below.extend(mounts::below(&path)?);
            }
            let mounts = below.iter().take(MOUNTS_MAX).map(|mount| mount.display().to_string());
            Ok(FoundPaths { states, mounts: mounts.collect() })
        })
        .await
    }

    pub(super) async fn create_paths(&self, paths: Vec<String>) -> Result<(), Status> {
        self.on_host(move || paths.iter().try_for_each(|path| create(Path::new(path)))).await
    }

    /// Runs `work` only if this process sees the same files as the engine. In a container, it would
    /// report on files that the engine does not mount.
    pub(super) async fn on_host<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let unavailable = |error: io::Error| Status::unavailable(error.to_string());
        let socket = UnixStream::connect(self.docker.socket()).await.map_err(unavailable)?;
        let engine = socket.peer_cred().map_err(unavailable)?.pid().unwrap_or(0);
        let permit =
            THREADS.acquire().await.map_err(|error| Status::internal(error.to_string()))?;
        blocking(move || {
            let _permit = permit;
            with_same_root(&format!("/proc/{engine}/root"), work)
        })
        .await
    }
}

fn with_same_root<T>(engine_root: &str, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let id = |path: &str| fs::metadata(path).map(|root| (root.dev(), root.ino())).ok();
    if id(engine_root) != id("/") {
        return Err(io::Error::other("skepd cannot see the files of the host"));
    }
    work()
}

fn state(path: &Path) -> io::Result<State> {
    match fs::metadata(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(State::Missing)
        }
        Ok(_) if has_staged_data(path) => Ok(State::Missing),
        Ok(found) if found.is_dir() => {
            // A folder that cannot be listed, as on NFS with root_squash, may have data.
            let is_empty = fs::read_dir(path).is_ok_and(|mut entries| {
                entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
            });
            Ok(if is_empty { State::Empty } else { State::Filled })
        }
        found => found.map(|_| State::Filled),
    }
}

/// Creates a folder and its parents with the mode 755, whatever the umask.
///
/// A task that mounts one of the parents could lead this anywhere with a symbolic link. So only the
/// system's own links are followed: those in `/` and in `/var`.
fn create(path: &Path) -> io::Result<()> {
    if state(path)? != State::Missing {
        return Ok(());
    }
    create_without_links(path)
}

/// Creates a folder like [`create`], but also refuses an existing folder that is reached through a
/// symbolic link.
pub fn create_without_links(path: &Path) -> io::Result<()> {
    let mode = Mode::from_raw_mode(0o755);
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let (mut parent, mut walked): (OwnedFd, _) =
        (open("/", flags, mode)?, Path::new("/").to_owned());

    for component in path.components().filter(|component| *component != Component::RootDir) {
        let Component::Normal(name) = component else {
            return Err(io::Error::other("the path has '..'; write it without"));
        };

        // Symbolic links are followed only directly below `/` and `/var`, which belong to the
        // system.
        let is_system = walked == Path::new("/") || walked == Path::new("/var");
        let flags = if is_system { flags } else { flags | OFlags::NOFOLLOW };
        walked.push(name);

        let is_new = match mkdirat(&parent, name, mode) {
            Err(Errno::EXIST) => false,
            created => created.map(|()| true)?,
        };
        let folder = openat(&parent, name, flags, mode).map_err(|error| match error {
            Errno::LOOP | Errno::NOTDIR | Errno::NOENT => io::Error::other(format!(
                "{} is a file or a symbolic link; create the folder yourself",
                walked.display()
            )),
            error => error.into(),
        })?;

        if is_new {
            fchmod(&folder, mode)?;
            fsync(&parent)?;
        }
        parent = folder;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_created_for_everybody_and_through_no_link() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().canonicalize().unwrap().join(path);
        assert_eq!(state(&at("a/b")).unwrap(), State::Missing);
        create(&at("a/b")).unwrap();
        assert_eq!(fs::metadata(at("a")).unwrap().mode() & 0o777, 0o755);
        assert_eq!(
            [state(&at("a")).unwrap(), state(&at("a/b")).unwrap()],
            [State::Filled, State::Empty]
        );

        std::os::unix::fs::symlink(at("a/b"), at("link")).unwrap();
        assert!(create(&at("link/c")).is_err() && create(&at("a/../c")).is_err());
        assert_eq!(state(&at("a/b")).unwrap(), State::Empty);
    }

    #[test]
    fn nothing_is_done_for_an_engine_with_another_or_an_unknown_root() {
        let folder = tempfile::tempdir().unwrap();
        for root in [folder.path(), &folder.path().join("missing")] {
            let new = folder.path().join("new");
            let result = with_same_root(root.to_str().unwrap(), || fs::create_dir(&new));
            assert!(result.is_err() && !new.exists(), "{root:?}");
        }
    }
}
