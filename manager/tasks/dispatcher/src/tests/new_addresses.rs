//! A node without a session calls from a new address. The network is simulated.

use std::{
    io::{self, ErrorKind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{
    FutureExt as _,
    future::{self, BoxFuture},
};
use skep_host::simulated::{self, SimulatedHost, SimulatedListener, SimulatedStream};
use skep_objects::node::GOSSIP_PORT;
use skep_proto::swarmkit::node_status::State;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Code;

use super::{
    Running,
    clones::{ORIGINAL, OTHER, claim},
};

/// The state of the gossip port at the old address. Nothing else answers.
#[derive(Clone, Copy, Debug)]
enum OldPort {
    Open,
    Closed,
    Silent,
}

impl SimulatedHost for OldPort {
    fn connect(&self, addr: &str) -> BoxFuture<'static, io::Result<Box<dyn SimulatedStream>>> {
        assert_eq!(addr, format!("{ORIGINAL}:{GOSSIP_PORT}"));
        let result: io::Result<Box<dyn SimulatedStream>> = match self {
            OldPort::Open => Ok(Box::new(Idle)),
            OldPort::Closed => Err(ErrorKind::ConnectionRefused.into()),
            OldPort::Silent => return future::pending().boxed(),
        };
        future::ready(result).boxed()
    }

    fn listen(&self, _: &str) -> io::Result<Box<dyn SimulatedListener>> {
        Err(ErrorKind::Unsupported.into())
    }

    fn before_disk_operation(&self) -> BoxFuture<'static, ()> {
        future::ready(()).boxed()
    }

    fn after_disk_operation(&self) -> BoxFuture<'static, ()> {
        future::ready(()).boxed()
    }
}

/// A connection that carries no data.
struct Idle;

impl SimulatedStream for Idle {}

impl AsyncRead for Idle {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Pending
    }
}

impl AsyncWrite for Idle {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Pending
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Claims the node `w` from a new address. With `is_reused`, another node has got the old one.
async fn claim_from_new_address(is_reused: bool) -> Result<(), Code> {
    let running = Running::with(&[("w", State::Ready), ("other", State::Unknown)]).await;
    running.change("w", |node| node.status.get_or_insert_default().addr = ORIGINAL.into()).await;
    let _session = if is_reused { Some(running.session("other").await.unwrap()) } else { None };

    claim(&running, OTHER, "").await.map(drop).map_err(|status| status.code())
}

#[test]
fn a_node_gets_a_new_address_only_if_its_engine_does_not_answer_at_the_old_one() {
    for (port, is_reused, expected) in [
        (OldPort::Open, false, Err(Code::Unavailable)),
        (OldPort::Open, true, Ok(())),
        (OldPort::Closed, false, Ok(())),
        (OldPort::Silent, false, Ok(())),
    ] {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();

        let claimed = simulated::enter(Arc::new(port), || {
            runtime.block_on(claim_from_new_address(is_reused))
        });

        assert_eq!(claimed, expected, "{port:?} {is_reused}");
    }
}
