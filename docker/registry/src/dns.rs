//! DNS lookups that do not delay the exit of the program.
//!
//! The system's resolver cannot be cancelled, and takes long without a name server. A runtime waits
//! for its blocking tasks when it stops, so each lookup gets a detached thread.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    thread,
};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of concurrent DNS lookups.
const LOOKUPS_MAX: usize = 16;
static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// Resolves the names in reqwest's requests with [`lookup`].
pub struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = name.as_str().to_owned();
        Box::pin(async move { Ok(Box::new(lookup(host).await?.into_iter()) as Addrs) })
    }
}

/// Returns the addresses of a host, with port 0.
pub async fn lookup(host: String) -> io::Result<Vec<SocketAddr>> {
    let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().name("dns".into()).spawn(move || {
        let _permit = permit;
        // The caller may have timed out.
        let _ = sender.send((host.as_str(), 0).to_socket_addrs().map(Iterator::collect));
    })?;
    receiver.await.map_err(io::Error::other)?
}
