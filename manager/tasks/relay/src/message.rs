//! gRPC messages in HTTP bodies. The relay passes most of them on without decoding them.

use bytes::{Bytes, BytesMut};
use futures::stream;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use prost::Message;
use tonic::{Status, body::Body, metadata::GRPC_CONTENT_TYPE};

/// The size of the gRPC prefix of a message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// Counts the messages in data that comes in any pieces.
#[derive(Default)]
pub struct Counter {
    complete: u64,
    /// The number of bytes of the current message's prefix that have arrived.
    prefix_bytes: usize,
    /// The length of the current message. After the prefix, the number of its bytes that are still
    /// missing.
    missing: u32,
}

impl Counter {
    pub fn add(&mut self, mut data: &[u8]) {
        while let Some(first) = data.first() {
            if self.prefix_bytes < PREFIX_BYTES {
                // The four bytes of the length shift the first byte out.
                self.missing = self.missing << 8 | u32::from(*first);
                self.prefix_bytes += 1;
                data = &data[1..];
            } else {
                let taken = data.len().min(self.missing as usize);
                self.missing -= taken as u32;
                data = &data[taken..];
            }
            if self.prefix_bytes == PREFIX_BYTES && self.missing == 0 {
                (self.complete, self.prefix_bytes) = (self.complete + 1, 0);
            }
        }
    }

    /// Returns the number of complete messages, or `None` in the middle of a message.
    pub fn whole(&self) -> Option<u64> {
        (self.prefix_bytes == 0).then_some(self.complete)
    }
}

/// Decodes the first gRPC message. Returns `None` if it is truncated, compressed or invalid.
pub fn decode<T: Message + Default>(data: &[u8]) -> Option<T> {
    let ([0, length @ ..], rest) = data.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    T::decode(rest.get(..u32::from_be_bytes(*length) as usize)?).ok()
}

/// Wraps a request body, and passes its first message to `seen` before the reader gets it. The
/// reader must limit the size of that message.
pub fn inspect<T: Message + Default>(
    body: Body,
    seen: impl FnOnce(Option<T>) + Send + 'static,
) -> Body {
    let (mut seen, mut counter, mut copy) = (Some(seen), Counter::default(), Vec::new());
    Body::new(body.map_frame(move |frame| {
        if let Some(data) = frame.data_ref().filter(|_| seen.is_some()) {
            counter.add(data);
            copy.extend_from_slice(data);
        }
        if let Some(seen) = seen.take_if(|_| counter.complete > 0) {
            seen(decode(&std::mem::take(&mut copy)));
        }
        frame
    }))
}

/// Wraps a response body, and applies `change` to each message. A message that cannot be decoded is
/// passed on unchanged.
pub fn rewrite<T: Message + Default>(body: Body, change: impl Fn(&mut T) + Send + 'static) -> Body {
    let mut pending = BytesMut::new();
    Body::new(body.map_frame(move |frame| {
        frame.map_data(|data| {
            pending.extend_from_slice(&data);
            let mut rewritten = BytesMut::new();
            while let Some(original) = split_message(&mut pending) {
                rewritten.extend_from_slice(&decode(&original).map_or(original, |mut message| {
                    change(&mut message);
                    encode(&message)
                }));
            }
            rewritten.freeze()
        })
    }))
}

/// Takes the first message with its prefix, if it is complete.
fn split_message(data: &mut BytesMut) -> Option<Bytes> {
    let ([_, length @ ..], rest) = data.split_first_chunk::<PREFIX_BYTES>()?;
    let length = u32::from_be_bytes(*length) as usize;
    (rest.len() >= length).then(|| data.split_to(PREFIX_BYTES + length).freeze())
}

fn encode(message: &impl Message) -> Bytes {
    let encoded = message.encode_to_vec();
    [&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded].concat().into()
}

/// Builds a gRPC request with one message.
pub fn request(path: &'static str, message: &impl Message) -> Request<Body> {
    let mut request = Request::new(Body::new(Full::new(encode(message))));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static(path);
    request
}

/// Builds a successful gRPC response with one message.
pub fn response(message: &impl Message) -> Response<Body> {
    let ok = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(encode(message)), Frame::trailers(ok)].map(Ok::<_, Status>);
    let mut response = Response::new(Body::new(StreamBody::new(stream::iter(frames))));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// Returns the status of a call that ended before its first message.
pub fn refusal(response: &Response<Body>) -> Option<Status> {
    Status::from_header_map(response.headers())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_in_pieces_of_any_size() {
        let mut messages = [300, 0, 1, 0].map(|bytes| encode(&"x".repeat(bytes)).to_vec());
        // Compressed.
        messages[2][0] = 1;
        let ends: Vec<_> = (0..=4).map(|count| messages[..count].concat().len()).collect();
        let data = messages.concat();
        for size in 1..=data.len() {
            let (mut counter, mut bytes) = (Counter::default(), 0);
            for piece in data.chunks(size) {
                counter.add(piece);
                bytes += piece.len();
                let expected = ends.iter().position(|end| *end == bytes).map(|count| count as u64);
                assert_eq!(counter.whole(), expected, "{bytes} bytes in pieces of {size}");
            }
        }
    }

    #[tokio::test]
    async fn messages_are_rewritten_in_pieces_of_any_size() {
        let data = |texts: [&str; 3]| texts.map(|text| encode(&text.to_owned())).concat();
        let sent = data(["one", "", "two"]);
        for size in 1..=sent.len() {
            let pieces = sent.chunks(size).map(Bytes::copy_from_slice);
            let frames: Vec<_> = pieces.map(Frame::data).map(Ok::<_, Status>).collect();
            let body = Body::new(StreamBody::new(stream::iter(frames)));
            let body = rewrite(body, |text: &mut String| text.push('!'));
            assert_eq!(body.collect().await.unwrap().to_bytes(), data(["one!", "!", "two!"]));
        }
    }

    #[test]
    fn only_a_whole_and_plain_message_is_decoded() {
        let mut data = encode(&"text".to_owned()).to_vec();
        assert_eq!(decode(&data), Some("text".to_owned()));
        assert!((0..data.len()).all(|end| decode::<String>(&data[..end]).is_none()));
        data[0] = 1;
        assert_eq!(decode::<String>(&data), None);
    }
}
