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
    net::sockopt::{Ipv4PathMtuDiscovery, ip_mtu, set_ip_mtu_discover},
};
use skep_objects::node::GOSSIP_PORT;

/// The engine has this port on its machine, so no service publishes it and no task gets a probe.
const CLOSED_PORT: u16 = GOSSIP_PORT;
const ALL_HOSTS: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 1);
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
pub fn measure(from: Ipv4Addr, to: Ipv4Addr, planned_bytes: u32) -> io::Result<Reach> {
    search_within(interface_mtu(from)?, planned_bytes, |bytes| send(from, to, bytes))
}

/// Returns the MTU of the interface with this address. Nothing is sent.
fn interface_mtu(address: Ipv4Addr) -> io::Result<u32> {
    let socket = UdpSocket::bind((address, 0))?;
    // The route to a multicast group takes that interface, and has learned no smaller MTU.
    socket.connect((ALL_HOSTS, CLOSED_PORT))?;
    Ok(ip_mtu(&socket)?)
}

/// Sends no packet that is larger than the interface takes. The engine may have subtracted more
/// from the network's MTU than the leader assumes, so the result includes that difference.
fn search_within(
    interface_mtu: u32,
    planned_bytes: u32,
    send: impl FnMut(u32) -> io::Result<Reply>,
) -> io::Result<Reach> {
    let mut reach =
        search(planned_bytes.min(interface_mtu).clamp(SMALL_BYTES, PACKET_BYTES_MAX), send)?;
    if let Reach::UpTo { packet_bytes, .. } = &mut reach {
        *packet_bytes += planned_bytes.saturating_sub(interface_mtu);
    }
    Ok(reach)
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
    fn an_interface_below_the_plan_is_no_small_mtu_of_the_path() {
        let reach = |limit: u32| search_within(1430, 1450, |bytes| arrives_if(bytes <= limit));
        assert_eq!(reach(1430).unwrap(), Reach::All);
        // The leader adds its 50 bytes, and advises the MTU of this path, which is 1400.
        assert_eq!(
            reach(1330).unwrap(),
            Reach::UpTo { packet_bytes: 1350, full_size: Reply::Lost }
        );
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
