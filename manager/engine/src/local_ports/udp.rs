//! Relays the datagrams of a UDP port that the kernel has not forwarded. Each client gets a socket
//! of its own, by which the replies find their way back.

use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::{
    net::UdpSocket,
    task::{AbortHandle, JoinSet},
    time::{Instant, timeout},
};

use super::targets::Targets;

const DATAGRAM_BYTES_MAX: usize = 65_535;
/// A session ends after this time without a reply, as in the engine's own proxy.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// A further client replaces the one that has been silent for longest. Resolvers use a new port for
/// each query, so this must not refuse anybody.
const SESSIONS_MAX: usize = 1_024;

struct Session {
    socket: Arc<UdpSocket>,
    target: Ipv4Addr,
    used_at: Instant,
    replies: AbortHandle,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.replies.abort();
    }
}

/// Never returns. Dropping it closes the port. Datagrams that cannot be passed on are dropped.
pub async fn serve(listener: UdpSocket, targets: Targets, port: u16) {
    let (listener, mut datagram) = (Arc::new(listener), vec![0; DATAGRAM_BYTES_MAX]);
    let (mut sessions, mut tasks) = (HashMap::<SocketAddr, Session>::new(), JoinSet::new());
    loop {
        let (length, client) = tokio::select! {
            Ok(received) = listener.recv_from(&mut datagram) => received,
            Some(ended) = tasks.join_next() => {
                ended.iter().for_each(|client| drop(sessions.remove(client)));
                continue;
            }
            else => continue,
        };

        let addresses = targets.addresses();
        if !sessions.get(&client).is_some_and(|session| addresses.contains(&session.target)) {
            let Some(&target) = addresses.first() else { continue };
            let Ok(socket) = connect(target, port).await else { continue };
            if sessions.len() >= SESSIONS_MAX {
                let oldest = sessions.iter().min_by_key(|(_, session)| session.used_at);
                oldest.map(|(client, _)| *client).and_then(|client| sessions.remove(&client));
            }
            let replies = tasks.spawn(pass_replies(socket.clone(), listener.clone(), client));
            sessions.insert(client, Session { socket, target, used_at: Instant::now(), replies });
        }
        if let Some(session) = sessions.get_mut(&client) {
            session.used_at = Instant::now();
            let _ = session.socket.send(&datagram[..length]).await;
        }
    }
}

async fn connect(target: Ipv4Addr, port: u16) -> io::Result<Arc<UdpSocket>> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect((target, port)).await?;
    Ok(Arc::new(socket))
}

/// Returns the client when its session has ended.
async fn pass_replies(
    task: Arc<UdpSocket>,
    listener: Arc<UdpSocket>,
    client: SocketAddr,
) -> SocketAddr {
    while let Ok(Ok(())) = timeout(IDLE_TIMEOUT, task.readable()).await {
        // An idle session holds no buffer.
        let mut reply = Vec::with_capacity(DATAGRAM_BYTES_MAX);
        if task.try_recv_buf(&mut reply).is_ok() {
            let _ = listener.send_to(&reply, client).await;
        }
    }
    client
}
