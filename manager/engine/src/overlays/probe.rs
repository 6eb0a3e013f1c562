//! Finds the largest packet that reaches another node through an overlay network.
//!
//! A probe is a UDP datagram to a closed port of that node's load balancer, whose kernel answers
//! "port unreachable". Both travel inside the overlay, so firewalls see only what tasks send too,
//! and the other node needs no `skepd`.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, UdpSocket},
    time::Duration,
};

use rustix::{
    io::Errno,
    net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover},
};
use skep_objects::node::GOSSIP_PORT;

/// The engine has this port on its machine, so no service publishes it and no task gets a probe.
const CLOSED_PORT: u16 = GOSSIP_PORT;
/// The headers of IPv4 and UDP.
const HEADER_BYTES: u32 = 28;
/// The size of a packet that fits through every path.
const SMALL_BYTES: u32 = 68;
/// The largest IPv4 packet.
const PACKET_BYTES_MAX: u32 = 65_535;
/// The attempts take over a second together: after a burst, a kernel answers once a second.
const ATTEMPTS: usize = 4;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of sending one probe packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    Arrived,
    Lost,
    /// A kernel on the way has said that it is too large.
    TooLarge,
}

/// Which packets reach a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    All,
    UpTo { packet_bytes: u32, full_size: Reply },
    Nothing,
}

/// Probes from an address of this thread's network namespace. Blocks: for one round trip if all is
/// well, and for about 20 s at most otherwise.
pub fn measure(from: Ipv4Addr, to: Ipv4Addr, packet_bytes: u32) -> io::Result<Reach> {
    search(packet_bytes.clamp(SMALL_BYTES, PACKET_BYTES_MAX), |bytes| send(from, to, bytes))
}

fn search(full: u32, mut send: impl FnMut(u32) -> io::Result<Reply>) -> io::Result<Reach> {
    if send(full)? == Reply::Arrived {
        return Ok(Reach::All);
    }
    if send(SMALL_BYTES)? != Reply::Arrived {
        return Ok(Reach::Nothing);
    }
    let (mut passes, mut fails) = (SMALL_BYTES, full);
    while fails - passes > 1 {
        let middle = passes.midpoint(fails);
        if send(middle)? == Reply::Arrived {
            passes = middle;
        } else {
            fails = middle;
        }
    }
    // The target may have come or gone during the search.
    Ok(match send(full)? {
        Reply::Arrived => Reach::All,
        _ if send(passes)? != Reply::Arrived => Reach::Nothing,
        full_size => Reach::UpTo { packet_bytes: passes, full_size },
    })
}

/// Sends a probe packet of this size. Each size gets its own socket, so that a late reply cannot be
/// credited to another size.
fn send(from: Ipv4Addr, to: Ipv4Addr, packet_bytes: u32) -> io::Result<Reply> {
    let socket = UdpSocket::bind((from, 0))?;
    // Never fragment, whatever the kernel has learned about the path.
    set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
    socket.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;
    socket.connect((to, CLOSED_PORT))?;
    let payload = vec![0; (packet_bytes - HEADER_BYTES) as usize];
    for _ in 0..ATTEMPTS {
        match socket.send(&payload).and_then(|_| socket.recv(&mut [0])) {
            Ok(_) => return Ok(Reply::Arrived),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                return Ok(Reply::Arrived);
            }
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {
                return Ok(Reply::TooLarge);
            }
            Err(_) => {}
        }
    }
    Ok(Reply::Lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrives_if(condition: bool) -> io::Result<Reply> {
        Ok(if condition { Reply::Arrived } else { Reply::Lost })
    }

    #[test]
    fn the_search_finds_the_largest_packet() {
        let reach = |limit: u32| search(1450, |bytes| arrives_if(bytes <= limit)).unwrap();
        assert_eq!([reach(0), reach(1450)], [Reach::Nothing, Reach::All]);
        for packet_bytes in SMALL_BYTES..1450 {
            assert_eq!(reach(packet_bytes), Reach::UpTo { packet_bytes, full_size: Reply::Lost });
        }
    }

    #[test]
    fn a_target_that_comes_or_goes_is_no_small_mtu() {
        for change_at in 1..20 {
            for is_up_at_first in [false, true] {
                let mut sent = 0;
                let reach = search(1450, |_| {
                    sent += 1;
                    arrives_if((sent <= change_at) == is_up_at_first)
                });
                assert!(matches!(reach.unwrap(), Reach::All | Reach::Nothing), "{change_at}");
            }
        }
    }
}
