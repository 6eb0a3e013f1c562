//! The line between two managers, as a test wants it: slow, closed, or silent, which is what a
//! frozen manager and a network that was cut look like from the other end.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, tcp},
    sync::{mpsc, watch},
    time::Instant,
};

/// Pieces that are under way in one direction at most.
const UNDER_WAY_MAX: usize = 4096;

#[derive(Clone, Copy, Default)]
struct State {
    way: Duration,
    silent: bool,
    cut: bool,
}

/// A line to one address. Ends with the test.
pub struct Line {
    /// The address to dial in place of the real one behind this line.
    pub addr: String,
    state: watch::Sender<State>,
}

impl Line {
    /// A line that lets everything through at once.
    pub async fn to(behind: &str) -> Line {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let addr = listener.local_addr().expect("bound").to_string();
        let (state, seen) = watch::channel(State::default());
        let behind = behind.to_owned();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(pass(near, behind.clone(), seen.clone()));
            }
        });
        Line { addr, state }
    }

    /// How long everything takes from now on, in each direction.
    pub fn slow_down(&self, way: Duration) {
        self.state.send_modify(|state| state.way = way);
    }

    /// Nothing gets through from now on, and nobody is told.
    pub fn fall_silent(&self) {
        self.state.send_modify(|state| state.silent = true);
    }

    /// All connections are closed, and new ones at once, as if the process at the other end had
    /// died.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.cut = true);
    }

    /// Everything that was held up gets through.
    pub fn speak(&self) {
        self.state.send_modify(|state| state.silent = false);
    }
}

async fn pass(near: TcpStream, behind: String, state: watch::Receiver<State>) {
    let Ok(far) = TcpStream::connect(behind).await else { return };
    for stream in [&near, &far] {
        let _ = stream.set_nodelay(true);
    }
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    let mut cut = state.clone();
    tokio::select! {
        _ = cut.wait_for(|state| state.cut) => {}
        () = copy(near_read, far_write, state.clone()) => {}
        () = copy(far_read, near_write, state) => {}
    }
}

async fn copy(
    mut from: tcp::OwnedReadHalf,
    mut to: tcp::OwnedWriteHalf,
    mut state: watch::Receiver<State>,
) {
    let (sender, mut pieces) = mpsc::channel::<(Instant, Vec<u8>)>(UNDER_WAY_MAX);
    let ways = state.clone();
    let reading = async move {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let arrives = Instant::now() + ways.borrow().way;
            if sender.send((arrives, buffer[..read].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((arrives, piece)) = pieces.recv().await {
            tokio::time::sleep_until(arrives).await;
            let open = state.wait_for(|state| !state.silent).await.is_ok();
            if !open || to.write_all(&piece).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(reading, writing);
}
