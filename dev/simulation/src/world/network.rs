//! Connections between the machines, as applications see TCP.
//!
//! Data arrives in order or not at all. Over a broken link it is retransmitted with a growing
//! delay, and a connection that has been broken for [`UNACKED_MAX`] fails at both ends. Only
//! [`Network::deliver`] moves data between machines.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io::{self, ErrorKind},
    net::{Ipv4Addr, SocketAddr},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use rand::{RngExt as _, rngs::StdRng};
use skep_ca::tcp_timeout::UNACKED_MAX;

use super::HostId;

/// Linux's first retransmission timeouts.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);
const CONNECT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Interval between two searches for broken connections.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The address of a machine, from a range that is reserved for documentation.
pub fn ip(host: HostId) -> Ipv4Addr {
    Ipv4Addr::new(203, 0, 113, host as u8 + 1)
}

/// One end of a connection. The client's is even, and the server's is the next number.
pub type SocketId = u64;

fn peer_of(socket: SocketId) -> SocketId {
    socket ^ 1
}

/// The machine and the address of a listener.
pub type ListenerId = (HostId, String);

enum Segment {
    Connect(String),
    Accept,
    Data(Bytes),
    End,
    Reset(ErrorKind),
}

#[derive(Default)]
struct Socket {
    host: HostId,
    peer_host: HostId,
    /// Sent, and not delivered yet.
    outbox: VecDeque<Segment>,
    /// When the outbox is delivered; `None` until the network has seen it.
    due: Option<Duration>,
    retransmissions: u32,
    inbox: VecDeque<Bytes>,
    is_connected: bool,
    has_peer_ended: bool,
    /// The application has dropped it.
    is_closed: bool,
    error: Option<ErrorKind>,
    broken_since: Option<Duration>,
    reader: Option<Waker>,
}

impl Socket {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn fail(&mut self, error: ErrorKind) {
        self.error.get_or_insert(error);
        self.outbox.clear();
        self.wake();
    }
}

#[derive(Default)]
struct Backlog {
    sockets: VecDeque<SocketId>,
    acceptor: Option<Waker>,
}

/// The current faults of the network.
#[derive(Default)]
pub struct Outages {
    /// Nothing gets from the first machine to the second.
    pub cut: BTreeSet<(HostId, HostId)>,
    /// A firewall of these machines rejects new connections.
    pub refusing: BTreeSet<HostId>,
}

pub struct Network {
    pub outages: Outages,
    powered_off: BTreeSet<HostId>,
    sockets: BTreeMap<SocketId, Socket>,
    /// The sockets whose outbox may have something.
    sending: BTreeSet<SocketId>,
    listeners: BTreeMap<ListenerId, Backlog>,
    next_socket: SocketId,
    next_timeout_check: Duration,
    latency: Duration,
    rng: StdRng,
}

impl Network {
    pub fn new(latency: Duration, rng: StdRng) -> Network {
        Network {
            outages: Outages::default(),
            powered_off: BTreeSet::new(),
            sockets: BTreeMap::new(),
            sending: BTreeSet::new(),
            listeners: BTreeMap::new(),
            next_socket: 0,
            next_timeout_check: Duration::ZERO,
            latency,
            rng,
        }
    }

    /// Whether packets get from one machine to another.
    pub fn passes(&self, from: HostId, to: HostId) -> bool {
        ![from, to].iter().any(|host| self.powered_off.contains(host))
            && !self.outages.cut.contains(&(from, to))
    }

    /// The machine forgets its connections, and tells nobody.
    pub fn power_off(&mut self, host: HostId) {
        self.powered_off.insert(host);
        let of_host = self.sockets.values_mut().filter(|socket| socket.host == host);
        of_host.for_each(|socket| socket.fail(ErrorKind::ConnectionAborted));
    }

    pub fn power_on(&mut self, host: HostId) {
        self.powered_off.remove(&host);
    }

    /// Begins to connect to `IP:PORT`, or to a path on the same machine.
    pub fn connect(&mut self, host: HostId, addr: &str) -> SocketId {
        let peer_host = match addr.parse::<SocketAddr>() {
            Ok(SocketAddr::V4(addr)) => usize::from(addr.ip().octets()[3].wrapping_sub(1)),
            _ => host,
        };
        let socket = self.next_socket;
        self.next_socket += 2;
        self.sockets.insert(socket, Socket { host, peer_host, ..Socket::default() });
        self.send(socket, Segment::Connect(addr.to_owned()));
        socket
    }

    pub fn poll_connected(&mut self, socket: SocketId, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let socket = self.socket(socket);
        match socket.error {
            _ if socket.is_connected => Poll::Ready(Ok(())),
            Some(error) => Poll::Ready(Err(error.into())),
            None => {
                socket.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Takes up to `limit` received bytes. None are returned at the end of the stream.
    pub fn poll_read(
        &mut self,
        socket: SocketId,
        limit: usize,
        cx: &Context<'_>,
    ) -> Poll<io::Result<Bytes>> {
        let socket = self.socket(socket);
        if let Some(first) = socket.inbox.front_mut() {
            let data = first.split_to(limit.min(first.len()));
            if !first.has_remaining() {
                socket.inbox.pop_front();
            }
            return Poll::Ready(Ok(data));
        }
        match socket.error {
            _ if socket.has_peer_ended => Poll::Ready(Ok(Bytes::new())),
            Some(error) => Poll::Ready(Err(error.into())),
            None => {
                socket.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Send buffers have no limit; HTTP/2 has its own flow control.
    pub fn write(&mut self, socket: SocketId, data: Bytes) -> io::Result<()> {
        if let Some(error) = self.socket(socket).error {
            return Err(error.into());
        }
        if !data.is_empty() {
            self.send(socket, Segment::Data(data));
        }
        Ok(())
    }

    pub fn shut_down(&mut self, socket: SocketId) {
        self.send(socket, Segment::End);
    }

    pub fn close(&mut self, id: SocketId) {
        let socket = self.socket(id);
        socket.is_closed = true;
        if socket.is_connected { self.send(id, Segment::End) } else { socket.outbox.clear() }
    }

    pub fn listen(&mut self, listener: &ListenerId) -> io::Result<()> {
        if self.listeners.contains_key(listener) {
            return Err(ErrorKind::AddrInUse.into());
        }
        self.listeners.insert(listener.clone(), Backlog::default());
        Ok(())
    }

    /// The next connection, and the machine that it comes from.
    pub fn poll_accept(
        &mut self,
        listener: &ListenerId,
        cx: &Context<'_>,
    ) -> Poll<(SocketId, HostId)> {
        let backlog = self.listeners.get_mut(listener).expect("it listens until it is dropped");
        match backlog.sockets.pop_front() {
            Some(socket) => Poll::Ready((socket, self.socket(socket).peer_host)),
            None => {
                backlog.acceptor = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    pub fn stop_listening(&mut self, listener: &ListenerId) {
        for socket in self.listeners.remove(listener).unwrap_or_default().sockets {
            self.send(socket, Segment::Reset(ErrorKind::ConnectionReset));
            self.socket(socket).is_closed = true;
        }
    }

    /// Delivers what is due. Returns whether something has arrived or is about to.
    pub fn deliver(&mut self, now: Duration) -> bool {
        let mut is_busy = false;
        for id in std::mem::take(&mut self.sending) {
            is_busy |= self.transmit(id, now);
        }
        if now >= self.next_timeout_check {
            self.next_timeout_check = now + TIMEOUT_CHECK_INTERVAL;
            self.time_out(now);
        }
        is_busy
    }

    fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("a socket exists until it is closed")
    }

    fn send(&mut self, id: SocketId, segment: Segment) {
        let socket = self.socket(id);
        if socket.error.is_some() {
            return;
        }
        if socket.host == socket.peer_host {
            let host = socket.host;
            return self.receive(peer_of(id), (host, host), segment);
        }
        socket.outbox.push_back(segment);
        self.sending.insert(id);
    }

    /// Delivers the outbox of a socket if it is due. Returns whether its link works.
    fn transmit(&mut self, id: SocketId, now: Duration) -> bool {
        let Some(socket) = self.sockets.get(&id).filter(|socket| !socket.outbox.is_empty()) else {
            return false;
        };
        let (from, to) = (socket.host, socket.peer_host);
        let due = socket.due.unwrap_or_else(|| now + self.latency.mul_f64(self.rng.random()));
        let passes = self.passes(from, to);
        let socket = self.socket(id);
        if due <= now && passes {
            (socket.due, socket.retransmissions) = (None, 0);
            for segment in std::mem::take(&mut socket.outbox) {
                self.receive(peer_of(id), (from, to), segment);
            }
            return true;
        }
        socket.due = Some(due);
        if due <= now {
            let delay = if socket.is_connected { RETRANSMIT_DELAY } else { CONNECT_RETRY_DELAY };
            socket.due = Some(now + delay * (1 << socket.retransmissions.min(8)));
            socket.retransmissions += 1;
        }
        let is_underway = socket.retransmissions == 0;
        self.sending.insert(id);
        is_underway
    }

    fn receive(&mut self, id: SocketId, (from, to): (HostId, HostId), segment: Segment) {
        let socket = self.sockets.get_mut(&id);
        let socket = socket.filter(|socket| !socket.is_closed && socket.error.is_none());
        match (segment, socket) {
            (Segment::Connect(addr), _) => self.accept(id, (from, to), addr),
            (Segment::End | Segment::Reset(_), None) => {}
            (Segment::Accept | Segment::Data(_), None) => {
                self.reset(id, (from, to), ErrorKind::ConnectionReset);
            }
            (segment, Some(socket)) => {
                match segment {
                    Segment::Data(data) => socket.inbox.push_back(data),
                    Segment::End => socket.has_peer_ended = true,
                    Segment::Reset(error) => socket.fail(error),
                    Segment::Accept | Segment::Connect(_) => socket.is_connected = true,
                }
                socket.wake();
            }
        }
    }

    /// The system accepts connections for a process that listens, also while that is stalled.
    fn accept(&mut self, id: SocketId, (from, to): (HostId, HostId), addr: String) {
        let is_refused = from != to && self.outages.refusing.contains(&to);
        let Some(backlog) = self.listeners.get_mut(&(to, addr)).filter(|_| !is_refused) else {
            return self.reset(id, (from, to), ErrorKind::ConnectionRefused);
        };
        backlog.sockets.push_back(id);
        backlog.acceptor.take().into_iter().for_each(Waker::wake);
        let socket = Socket { host: to, peer_host: from, is_connected: true, ..Socket::default() };
        self.sockets.insert(id, socket);
        self.send(id, Segment::Accept);
    }

    /// Answers a segment that no open socket takes. What the socket still has to send goes first.
    fn reset(&mut self, id: SocketId, (from, to): (HostId, HostId), error: ErrorKind) {
        let closed = || Socket { host: to, peer_host: from, is_closed: true, ..Socket::default() };
        if from == to {
            return self.receive(peer_of(id), (to, from), Segment::Reset(error));
        }
        self.sockets.entry(id).or_insert_with(closed).outbox.push_back(Segment::Reset(error));
        self.sending.insert(id);
    }

    /// Fails connections whose data or keepalive probes are not acknowledged, and forgets closed
    /// ones.
    fn time_out(&mut self, now: Duration) {
        self.sockets.retain(|_, socket| !(socket.is_closed && socket.outbox.is_empty()));
        let ids: Vec<SocketId> = self.sockets.keys().copied().collect();
        for id in ids {
            let Socket { host, peer_host, is_connected, has_peer_ended, .. } = self.sockets[&id];
            let has_peer = self.sockets.get(&peer_of(id)).is_some_and(|peer| peer.error.is_none());
            let is_linked = self.passes(host, peer_host) && self.passes(peer_host, host);
            let socket = self.socket(id);
            if is_linked && (has_peer || has_peer_ended || !is_connected) {
                socket.broken_since = None;
            } else if now - *socket.broken_since.get_or_insert(now) >= UNACKED_MAX {
                socket.fail(ErrorKind::TimedOut);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    const ADDR: &str = "203.0.113.2:2377";

    struct Pair {
        network: Network,
        now: Duration,
        client: SocketId,
    }

    impl Pair {
        fn connected() -> Pair {
            let mut network = Network::new(Duration::ZERO, StdRng::seed_from_u64(0));
            network.listen(&(1, ADDR.to_owned())).unwrap();
            let client = network.connect(0, ADDR);
            let mut pair = Pair { network, now: Duration::ZERO, client };
            pair.run(20);
            assert!(matches!(pair.network.poll_connected(client, &cx()), Poll::Ready(Ok(()))));
            pair
        }

        fn run(&mut self, milliseconds: u64) {
            for _ in 0..milliseconds / 10 {
                self.now += Duration::from_millis(10);
                self.network.deliver(self.now);
            }
        }

        fn read(&mut self, socket: SocketId) -> Poll<Result<Bytes, ErrorKind>> {
            self.network.poll_read(socket, 100, &cx()).map_err(|error| error.kind())
        }
    }

    fn cx() -> Context<'static> {
        Context::from_waker(Waker::noop())
    }

    #[test]
    fn data_is_retransmitted_with_backoff_after_a_short_outage() {
        let mut pair = Pair::connected();
        pair.network.outages.cut.insert((0, 1));
        pair.network.write(pair.client, "hello".into()).unwrap();
        pair.run(2_000);
        pair.network.outages.cut.clear();
        pair.run(500);
        assert_eq!(pair.read(peer_of(pair.client)), Poll::Pending);
        pair.run(600);
        assert_eq!(pair.read(peer_of(pair.client)), Poll::Ready(Ok("hello".into())));
    }

    #[test]
    fn a_long_one_way_outage_fails_both_ends() {
        let mut pair = Pair::connected();
        pair.network.outages.cut.insert((0, 1));
        pair.run(16_000);
        for socket in [pair.client, peer_of(pair.client)] {
            assert_eq!(pair.read(socket), Poll::Ready(Err(ErrorKind::TimedOut)));
        }
    }

    #[test]
    fn a_killed_process_ends_its_connections_and_refuses_new_ones() {
        let mut pair = Pair::connected();
        let listener = (1, ADDR.to_owned());
        let Poll::Ready((server, 0)) = pair.network.poll_accept(&listener, &cx()) else { panic!() };
        pair.network.close(server);
        pair.network.stop_listening(&listener);
        let second = pair.network.connect(0, ADDR);
        pair.run(20);
        assert_eq!(pair.read(pair.client), Poll::Ready(Ok(Bytes::new())));
        assert_eq!(pair.read(second), Poll::Ready(Err(ErrorKind::ConnectionRefused)));
    }

    #[test]
    fn a_power_failure_is_noticed_at_the_next_write_after_the_restart() {
        let mut pair = Pair::connected();
        pair.network.power_off(1);
        pair.run(1_000);
        pair.network.power_on(1);
        pair.run(1_000);
        assert_eq!(pair.read(pair.client), Poll::Pending);
        pair.network.write(pair.client, "hello".into()).unwrap();
        pair.run(20);
        assert_eq!(pair.read(pair.client), Poll::Ready(Err(ErrorKind::ConnectionReset)));
    }
}
