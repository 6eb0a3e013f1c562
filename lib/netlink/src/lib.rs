//! Requests to the kernel about the links, routes and rules of the caller's network namespace. The
//! numbers and layouts are those of `rtnetlink(7)`.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod links;
pub mod routes;

use std::io;

use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketType, recv, send, socket};

/// The flag of a request for all entries.
pub const DUMP: u16 = 0x300;
/// The flag of a request that adds an entry.
pub const CREATE: u16 = 0x400;
/// The flag of an attribute that contains others.
pub const NESTED: u16 = 0x8000;
const REQUEST_WITH_ACK: u16 = 1 | 4;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const HEADER_BYTES: usize = 16;
/// The kernel sends at most this much at a time.
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;

/// Sends a request, and returns the body of each message of the response.
pub fn request(kind: u16, flags: u16, body: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    request_to(None, kind, flags, body)
}

/// Like [`request`], for a `protocol` other than that of links and routes.
pub fn request_to(
    protocol: Option<Protocol>,
    kind: u16,
    flags: u16,
    body: &[u8],
) -> io::Result<Vec<Vec<u8>>> {
    let netlink = socket(AddressFamily::NETLINK, SocketType::RAW, protocol)?;
    let length = ((HEADER_BYTES + body.len()) as u32).to_ne_bytes();
    let (kind, flags) = (kind.to_ne_bytes(), (flags | REQUEST_WITH_ACK).to_ne_bytes());
    let sequence_and_port = [0; 8];
    let message = [&length[..], &kind, &flags, &sequence_and_port, body].concat();
    send(&netlink, &message, SendFlags::empty())?;

    let (mut bodies, mut datagram) = (Vec::new(), vec![0; DATAGRAM_BYTES_MAX]);
    loop {
        let (count, _) = recv(&netlink, &mut datagram[..], RecvFlags::empty())?;
        let mut rest = &datagram[..count];
        while !rest.is_empty() {
            let (kind, body) = next_message(&mut rest).ok_or(io::ErrorKind::InvalidData)?;
            if !matches!(kind, NLMSG_ERROR | NLMSG_DONE) {
                bodies.push(body.to_vec());
                continue;
            }
            return match body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code)) {
                0 => Ok(bodies),
                code => Err(io::Error::from_raw_os_error(code.saturating_neg())),
            };
        }
    }
}

fn next_message<'m>(rest: &mut &'m [u8]) -> Option<(u16, &'m [u8])> {
    let message = take(rest, u32::from_ne_bytes(*rest.first_chunk()?) as usize)?;
    Some((u16::from_ne_bytes(*message.get(4..)?.first_chunk()?), message.get(HEADER_BYTES..)?))
}

/// Encodes an attribute. The length of the value must be a multiple of four.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat()
}

/// Returns the value of one of the encoded `attributes`.
pub fn find(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let length = u16::from_ne_bytes(*attributes.first_chunk()?);
        let (head, value) = take(&mut attributes, length.into())?.split_at_checked(4)?;
        if head[2..] == kind.to_ne_bytes() {
            return Some(value);
        }
    }
}

/// Reads the value of an attribute as a number.
pub fn number(value: &[u8]) -> Option<u32> {
    value.first_chunk().copied().map(u32::from_ne_bytes)
}

/// Takes an entry and its padding.
fn take<'m>(rest: &mut &'m [u8], length: usize) -> Option<&'m [u8]> {
    let entry = rest.get(..length)?;
    *rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_is_found_behind_others_and_their_padding() {
        let padded = [attribute(20, &[7]), vec![0; 3]].concat();
        let attributes = [attribute(15, &[1; 4]), padded, attribute(4, &[2; 4])].concat();

        assert_eq!(find(&attributes, 15), Some(&[1; 4][..]));
        assert_eq!(find(&attributes, 20), Some(&[7][..]));
        assert_eq!(find(&attributes, 4), Some(&[2; 4][..]));
        assert_eq!(find(&attributes, 1), None);
    }

    #[test]
    fn a_cut_or_empty_attribute_ends_the_search() {
        assert_eq!(find(&attribute(4, &[2; 4])[..7], 4), None);
        assert_eq!(find(&[0; 8], 4), None);
    }
}
