//! The file of a unix socket: made with narrow permissions, and removed at the end.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

use tokio::net::UnixListener;

/// Only the owner may open it.
const OWNER_MODE: u32 = 0o600;
/// The mode of a socket that the members of a group may open too.
const GROUP_MODE: u32 = 0o660;

/// Why a socket cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process is listening on it.
    #[error(
        "socket {path:?} is in use: another daemon listens on it; stop that one or choose another path"
    )]
    InUse {
        /// The socket.
        path: PathBuf,
    },
    /// The path exists and is not a socket.
    #[error(
        "socket {path:?} cannot be made: there is a file of that name that is no socket; remove it or choose another path"
    )]
    NotASocket {
        /// The file.
        path: PathBuf,
    },
    /// The system returned an error.
    #[error("socket {path:?} cannot be made")]
    Io {
        /// The socket.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// Removes the socket file when it is dropped, unless another socket has replaced it.
pub struct SocketFile {
    path: PathBuf,
    /// `None` if another process owns the file.
    inode: Option<u64>,
}

impl SocketFile {
    /// Creates a socket that its owner may open, and the members of `group` if there is one.
    /// Replaces a stale socket or an empty directory.
    pub fn bind(path: &Path, group: Option<u32>) -> Result<(UnixListener, SocketFile), BindError> {
        let io = |source| BindError::Io { path: path.to_owned(), source };
        // Docker creates a directory when the source of a bind mount is missing. The call fails for
        // anything else.
        let _ = fs::remove_dir(path);
        refuse_living(path)?;
        // Bind to a temporary name and rename, so that the final path never refers to a socket with
        // wider permissions.
        let aside = aside(path);
        match fs::remove_file(&aside) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io(error)),
            _ => {}
        }
        let listener = UnixListener::bind(&aside).map_err(io)?;
        fs::set_permissions(&aside, fs::Permissions::from_mode(OWNER_MODE)).map_err(io)?;
        if group.is_some() {
            chown(&aside, None, group).map_err(io)?;
            fs::set_permissions(&aside, fs::Permissions::from_mode(GROUP_MODE)).map_err(io)?;
        }
        let inode = fs::symlink_metadata(&aside).map_err(io)?.ino();
        fs::rename(&aside, path).map_err(io)?;
        Ok((listener, SocketFile { path: path.to_owned(), inode: Some(inode) }))
    }

    /// Refers to a socket that a service manager created. Its file is never removed.
    pub fn inherited(path: &Path) -> SocketFile {
        SocketFile { path: path.to_owned(), inode: None }
    }

    /// The path of the socket.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Returns the temporary path under which a new socket is bound.
fn aside(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}", std::process::id()));
    path.with_file_name(name)
}

/// Fails if the path is in use by something that must not be replaced.
fn refuse_living(path: &Path) -> Result<(), BindError> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(BindError::Io { path: path.to_owned(), source }),
        Ok(metadata) if !metadata.file_type().is_socket() => {
            return Err(BindError::NotASocket { path: path.to_owned() });
        }
        Ok(_) => {}
    }
    // The socket is local, so connecting shows at once whether a process is listening.
    match std::os::unix::net::UnixStream::connect(path) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(BindError::Io { path: path.to_owned(), source }),
        Ok(_) => Err(BindError::InUse { path: path.to_owned() }),
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|metadata| Some(metadata.ino()) == self.inode)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::debug!("socket {:?} not removed: {error}", self.path);
        }
    }
}
