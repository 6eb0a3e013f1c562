//! Connects to a manager: the one in this process if it runs, otherwise any known one.

use std::{error::Error as _, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use skep_ca::{Distrust, error_text::chain};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::remotes::{Remote, Remotes};

/// Timeout of a connection attempt; the same as SwarmKit's.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ConnectError {
    /// No manager is known.
    #[error(
        "no manager is known: none runs in this process, and none was given; join the swarm \
         with the address of a manager"
    )]
    NoManager,
    /// The manager does not respond.
    #[error("cannot reach the manager at {addr}: {reason}")]
    Unreachable {
        /// The address.
        addr: String,
        /// The error.
        reason: String,
    },
}

/// The manager behind a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Via {
    /// The manager in this process.
    Local,
    /// Another manager.
    Remote(Remote),
}

/// A connection to a manager.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The gRPC channel.
    pub channel: Channel,
    /// Which manager the channel leads to: the one in this process, or a remote one.
    pub via: Via,
}

/// Provides a connection to a manager for each session.
pub trait Connector: Send + Sync + 'static {
    /// Connects to a manager. Safe to drop.
    fn connect(&self) -> BoxFuture<'_, Result<Connection, ConnectError>>;

    /// Records whether a session over a connection worked, for the choice of the next one.
    fn observe(&self, via: &Via, served: bool);

    /// Replaces the known managers by those that a session message lists.
    fn managers(&self, managers: &[skep_proto::swarmkit::WeightedPeer]);
}

/// Connects to addresses, with this node's certificate and root.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `host:port`. Safe to drop.
    fn dial(&self, addr: &str) -> BoxFuture<'static, Result<Channel, ConnectError>>;
}

/// Prefers the manager in this process; otherwise uses a remote one.
pub struct LocalFirst {
    local: watch::Receiver<Option<Channel>>,
    remotes: Arc<Remotes>,
    dial: Arc<dyn Dial>,
}

impl LocalFirst {
    /// `local` has a channel while a manager runs in this process.
    pub fn new(
        local: watch::Receiver<Option<Channel>>,
        remotes: Arc<Remotes>,
        dial: Arc<dyn Dial>,
    ) -> LocalFirst {
        LocalFirst { local, remotes, dial }
    }

    /// Creates a connector for a process that never runs a manager.
    pub fn remotes_only(remotes: Arc<Remotes>, dial: Arc<dyn Dial>) -> LocalFirst {
        LocalFirst::new(watch::channel(None).1, remotes, dial)
    }

    /// Waits for a manager to be known. While the node starts, its own manager or an operator's
    /// address will be available soon.
    async fn until_one_is_known(&self) {
        let (mut local, mut remotes) = (self.local.clone(), self.remotes.watch());
        tokio::select! {
            // This branch is disabled if there will be no local manager.
            true = local.wait_for(Option::is_some).map(|found| found.is_ok()) => {}
            _ = remotes.wait_for(|known| !known.is_empty()) => {}
        }
    }

    async fn dial(&self, remote: &Remote) -> Result<Channel, ConnectError> {
        let dialled = tokio::time::timeout(DIAL_TIMEOUT, self.dial.dial(&remote.addr)).await;
        let result = dialled.unwrap_or_else(|_| {
            let reason = format!("no answer within {} s", DIAL_TIMEOUT.as_secs());
            Err(ConnectError::Unreachable { addr: remote.addr.clone(), reason })
        });
        self.remotes.observe(remote, result.is_ok());
        result
    }

    /// Tries each manager once, so that the last one that is alive is found in one attempt.
    async fn connect_to_any(&self) -> Result<Connection, ConnectError> {
        let (mut tried, mut last_error) = (Vec::new(), ConnectError::NoManager);
        loop {
            let channel = self.local.borrow().clone();
            if let Some(channel) = channel {
                return Ok(Connection { channel, via: Via::Local });
            }

            let Some(remote) = self.remotes.choose_except(&tried) else { return Err(last_error) };
            match self.dial(&remote).await {
                Ok(channel) => return Ok(Connection { channel, via: Via::Remote(remote) }),
                // Only the operator can repair that, so another manager's answer must not hide it.
                Err(error) if Distrust::cause_of(&error).is_some() => return Err(error),
                Err(error) => last_error = error,
            }
            tried.push(remote);
        }
    }
}

impl Connector for LocalFirst {
    fn connect(&self) -> BoxFuture<'_, Result<Connection, ConnectError>> {
        Box::pin(async {
            let known = tokio::time::timeout(2 * DIAL_TIMEOUT, self.until_one_is_known()).await;
            known.map_err(|_| ConnectError::NoManager)?;
            self.connect_to_any().await
        })
    }

    fn observe(&self, via: &Via, served: bool) {
        if let Via::Remote(remote) = via {
            self.remotes.observe(remote, served);
        }
    }

    fn managers(&self, managers: &[skep_proto::swarmkit::WeightedPeer]) {
        self.remotes.replace(managers);
    }
}

/// Connects by TLS with this node's certificate.
impl Dial for skep_ca::connect::Dial {
    fn dial(&self, addr: &str) -> BoxFuture<'static, Result<Channel, ConnectError>> {
        let (dial, addr) = (self.clone(), addr.to_owned());
        Box::pin(async move {
            dial.connect(&addr).await.map_err(|error| {
                let reason = error.source().map(chain).unwrap_or_default();
                ConnectError::Unreachable { addr, reason }
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;

    use super::*;

    /// Returns unconnected channels. Addresses that begin with "down" fail, and "silent" does not
    /// respond.
    struct FakeDial;

    impl Dial for FakeDial {
        fn dial(&self, addr: &str) -> BoxFuture<'static, Result<Channel, ConnectError>> {
            let addr = addr.to_owned();
            Box::pin(async move {
                if addr.starts_with("silent") {
                    std::future::pending::<()>().await;
                }
                if addr.starts_with("down") {
                    return Err(ConnectError::Unreachable { addr, reason: "refused".into() });
                }
                Ok(lazy())
            })
        }
    }

    fn lazy() -> Channel {
        Endpoint::from_static("http://manager").connect_lazy()
    }

    fn remotes(addrs: &[&str]) -> Arc<Remotes> {
        let remote = |a: &&str| Remote { node_id: (*a).into(), addr: (*a).into() };
        Arc::new(Remotes::new(addrs.iter().map(remote), 1))
    }

    #[tokio::test(start_paused = true)]
    async fn the_manager_in_this_process_is_preferred_while_it_runs() {
        let (local, seen) = watch::channel(Some(lazy()));
        let connector = LocalFirst::new(seen, remotes(&["m1"]), Arc::new(FakeDial));
        assert_eq!(connector.connect().await.unwrap().via, Via::Local);
        local.send_replace(None);
        let Via::Remote(remote) = connector.connect().await.unwrap().via else { panic!("local") };
        assert_eq!(remote.addr, "m1");
        drop(local);
        assert!(connector.connect().await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_starting_node_waits_for_its_own_manager() {
        let (local, seen) = watch::channel(None);
        let connector = LocalFirst::new(seen, remotes(&[]), Arc::new(FakeDial));
        let (connected, ()) = tokio::join!(connector.connect(), async {
            tokio::task::yield_now().await;
            local.send_replace(Some(lazy()));
        });
        assert_eq!(connected.unwrap().via, Via::Local);
    }

    #[tokio::test(start_paused = true)]
    async fn each_attempt_finds_the_only_manager_that_is_alive() {
        let remotes = remotes(&["silent1", "down2", "silent3", "silent4", "m5"]);
        let connector = LocalFirst::remotes_only(remotes, Arc::new(FakeDial));
        for _ in 0..10 {
            let Connection { via, .. } = connector.connect().await.unwrap();

            assert!(matches!(&via, Via::Remote(remote) if remote.addr == "m5"), "{via:?}");
            // The manager answers but has no leader, as before a forced new cluster.
            connector.observe(&via, false);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_manager_and_no_answer_are_told_apart() {
        let nobody = LocalFirst::remotes_only(remotes(&[]), Arc::new(FakeDial));
        assert!(matches!(nobody.connect().await, Err(ConnectError::NoManager)));
        let down = LocalFirst::remotes_only(remotes(&["down1"]), Arc::new(FakeDial));
        let error = down.connect().await.unwrap_err().to_string();
        assert_eq!(error, "cannot reach the manager at down1: refused");
        let silent = LocalFirst::remotes_only(remotes(&["silent1"]), Arc::new(FakeDial));
        let error = silent.connect().await.unwrap_err().to_string();
        assert_eq!(error, "cannot reach the manager at silent1: no answer within 5 s");
    }
}
