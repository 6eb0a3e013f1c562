//! A connection with delay: data arrives in order, each piece with its own delay.

use std::{
    io,
    net::SocketAddr,
    ops::RangeInclusive,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use rand::RngExt as _;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep_until},
};

/// Maximum size of a piece.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum delayed pieces in each direction of a connection.
const PIECES_MAX: usize = 256;

/// How long what is sent takes, from now on.
#[derive(Clone)]
struct Delay(Arc<Mutex<RangeInclusive<Duration>>>);

impl Delay {
    fn set(&self, delay: RangeInclusive<Duration>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = delay;
    }

    fn next(&self) -> Duration {
        let delay = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        rand::rng().random_range(delay)
    }
}

/// The line. It is cut when this is dropped.
pub struct SlowLine {
    delay: Delay,
    passing: JoinHandle<()>,
}

impl SlowLine {
    /// Listens on `from`, and forwards connections to `to` with this delay in each direction.
    pub async fn start(
        from: SocketAddr,
        to: SocketAddr,
        delay: RangeInclusive<Duration>,
    ) -> io::Result<SlowLine> {
        let listener = TcpListener::bind(from).await?;
        let delay = Delay(Arc::new(Mutex::new(delay)));
        let own = delay.clone();
        let passing = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((caller, _)) = listener.accept().await {
                connections.spawn(connect(caller, to, delay.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(SlowLine { delay: own, passing })
    }

    /// Changes how long what is sent takes.
    pub fn set_delay(&self, delay: RangeInclusive<Duration>) {
        self.delay.set(delay);
    }
}

impl Drop for SlowLine {
    fn drop(&mut self) {
        self.passing.abort();
    }
}

async fn connect(caller: TcpStream, to: SocketAddr, delay: Delay) {
    // Its caller sees the connection end, as one does whose other end is not there.
    let Ok(called) = TcpStream::connect(to).await else { return };
    for stream in [&caller, &called] {
        let _ = stream.set_nodelay(true);
    }
    let (from_caller, to_caller) = caller.into_split();
    let (from_called, to_called) = called.into_split();
    tokio::join!(
        pass(from_caller, to_called, delay.clone()),
        pass(from_called, to_caller, delay.clone())
    );
}

/// Passes on what comes until there is no more.
async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, delay: Delay) {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES_MAX);
    let read = async move {
        let mut buffer = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let arrival = Instant::now() + delay.next();
            if sender.send((arrival, buffer[..length].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let write = async move {
        while let Some((arrival, piece)) = receiver.recv().await {
            sleep_until(arrival).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
        let _ = to.shutdown().await;
    };
    tokio::join!(read, write);
}
