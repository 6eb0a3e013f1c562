//! Stalls an engine's API, and nothing else of it.
//!
//! A frozen engine also stops its gossip. After about 6 s, the other engines then remove its
//! containers from their overlay networks, and packets to those are lost.

use std::{fs, io, os::unix::net::UnixListener, path::PathBuf};

use super::DockerHost;

/// A socket in the place of an engine's, which answers no request.
pub struct StalledApi {
    listener: UnixListener,
    socket: PathBuf,
    moved_socket: PathBuf,
}

impl DockerHost {
    /// Lets each new connection to the engine's socket wait.
    pub fn stall_api(&self) -> io::Result<StalledApi> {
        let socket = self.socket();
        let (moved_socket, silent) = (socket.with_extension("real"), socket.with_extension("new"));
        let listener = UnixListener::bind(&silent)?;
        listener.set_nonblocking(true)?;
        // With a link and a rename, there is a socket at the path at all times.
        fs::hard_link(&socket, &moved_socket)?;
        fs::rename(silent, &socket)?;
        Ok(StalledApi { listener, socket, moved_socket })
    }
}

impl StalledApi {
    /// Restores the engine's socket. Closes the connections that have waited, and returns their
    /// number.
    pub fn end(self) -> io::Result<usize> {
        fs::rename(&self.moved_socket, &self.socket)?;
        Ok(self.listener.incoming().map_while(Result::ok).count())
    }
}
