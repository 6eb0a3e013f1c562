//! Limits the size of unary requests before they are read.
//!
//! The servers behind the gateway would reject them too, but with a different status code than a
//! forwarding manager or SwarmKit.

use futures::StreamExt as _;
use http_body_util::{BodyStream, StreamBody};
use tonic::{Status, body::Body};

/// Maximum size of a request message; the same as SwarmKit's.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;
/// Length of the header before a message: a compression flag and the length.
const HEADER_BYTES: usize = 5;

/// Wraps the body of a unary request so that it fails with `RESOURCE_EXHAUSTED` if the message is
/// larger than [`MAX_MESSAGE_BYTES`].
pub(super) fn limited(body: Body) -> Body {
    let mut header = MessageHeader::default();
    let frames = BodyStream::new(body).map(move |frame| {
        let frame = frame?;
        if let Some(data) = frame.data_ref() {
            header.check(data)?;
        }
        Ok::<_, Status>(frame)
    });
    Body::new(StreamBody::new(frames))
}

/// The header of the first message, which may arrive in pieces.
#[derive(Default)]
struct MessageHeader {
    bytes: [u8; HEADER_BYTES],
    received: usize,
}

impl MessageHeader {
    /// Takes the next data, and checks the length when the header is complete.
    fn check(&mut self, data: &[u8]) -> Result<(), Status> {
        if self.received == HEADER_BYTES {
            return Ok(());
        }
        let missing = &mut self.bytes[self.received..];
        let count = missing.len().min(data.len());
        missing[..count].copy_from_slice(&data[..count]);
        self.received += count;
        if self.received < HEADER_BYTES {
            return Ok(());
        }
        let [_, length @ ..] = self.bytes;
        let length = u32::from_be_bytes(length);
        match usize::try_from(length) {
            Ok(length) if length <= MAX_MESSAGE_BYTES => Ok(()),
            _ => Err(Status::resource_exhausted(format!(
                "the request takes {length} bytes; at most {MAX_MESSAGE_BYTES} are allowed"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn checked(pieces: &[&[u8]]) -> Result<(), Status> {
        let mut header = MessageHeader::default();
        pieces.iter().try_for_each(|piece| header.check(piece))
    }

    #[test]
    fn the_length_is_checked_even_if_the_header_arrives_in_pieces() {
        let most = [0, 0, 0x40, 0, 0];
        let more = [0, 0, 0x40, 0, 1];
        assert!(checked(&[&most, &[0xff; 100]]).is_ok());
        assert!(checked(&[&most[..2], &[], &most[2..]]).is_ok());
        for pieces in [&[&more[..]][..], &[&more[..1], &more[1..4], &more[4..]]] {
            let refused = checked(pieces).unwrap_err();
            assert_eq!(refused.code(), Code::ResourceExhausted);
            assert_eq!(
                refused.message(),
                "the request takes 4194305 bytes; at most 4194304 are allowed"
            );
        }
        assert!(checked(&[&[0, 0xff, 0xff, 0xff, 0xff]]).is_err());
    }
}
