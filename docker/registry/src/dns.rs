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

use crate::local::is_local_address;

/// Maximum number of concurrent DNS lookups.
const LOOKUPS_MAX: usize = 16;
static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// Resolves the names in reqwest's requests with [`lookup`].
pub struct Resolver {
    /// The error for a name with a local address; `None` if such names are allowed.
    pub refusal: Option<String>,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = name.as_str().to_owned();
        // A URL with this name is refused before, so it is that of a proxy.
        let refusal = self.refusal.clone().filter(|_| host != "localhost");
        Box::pin(async move {
            let addrs = lookup(host).await?;
            match refusal.filter(|_| addrs.iter().any(|addr| is_local_address(addr.ip()))) {
                Some(refusal) => Err(refusal.into()),
                None => Ok(Box::new(addrs.into_iter()) as Addrs),
            }
        })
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
