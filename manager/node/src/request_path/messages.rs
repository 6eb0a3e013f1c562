//! The gRPC messages in the bodies of calls: reads those of a request, and filters those of a
//! response.

use std::{future::pending, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use http::{HeaderMap, Request};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, Full, LengthLimitError, Limited, StreamBody};
use skep_access::{
    Principal,
    rules::{Decoded, Filter, Rule},
};
use skep_api::{gateway::MAX_UNARY_BYTES, routes::Route};
use skep_client::identity::Identity;
use skep_deployments::REQUEST_BYTES_MAX;
use tonic::{Status, body::Body};

use crate::access::Access;

/// The length of the prefix of each gRPC message: a compression flag, and the message's length.
const PREFIX_BYTES: usize = 5;

/// Replies longer than this are filtered on a blocking thread.
const SHORT_MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Reads and decodes a request, unless the rule has no decoder. The request keeps its body.
pub(super) async fn decode_request(
    request: &mut Request<Body>,
    route: &Route,
    rule: Rule,
) -> Result<Option<Decoded>, Status> {
    let Some(decode) = rule.decode else { return Ok(None) };
    let bytes_max =
        MAX_UNARY_BYTES + if route.method.client_streaming { REQUEST_BYTES_MAX } else { 0 };
    let body = std::mem::take(request.body_mut());
    let (body, messages) = if rule.decodes_only_first {
        read_first(body, MAX_UNARY_BYTES).await?
    } else {
        read_request(body, bytes_max).await?
    };
    *request.body_mut() = body;
    decode(messages).map(Some)
}

/// Wraps the body of a request so that it fails as soon as `revoked` resolves.
pub(super) fn until_revoked(body: Body, revoked: BoxFuture<'static, Status>) -> Body {
    Body::new(StreamBody::new(stream::unfold(Some((body, revoked)), |state| async {
        let (mut body, mut revoked) = state?;
        tokio::select! {
            biased;
            status = &mut revoked => Some((Err(status), None)),
            frame = body.frame() => Some((frame?, Some((body, revoked)))),
        }
    })))
}

/// Reads a whole request, and returns it with its messages.
async fn read_request(body: Body, bytes_max: usize) -> Result<(Body, Vec<Bytes>), Status> {
    let collected = Limited::new(body, bytes_max).collect().await.map_err(|error| {
        if error.is::<LengthLimitError>() {
            Status::resource_exhausted(format!("the request is larger than {bytes_max} bytes"))
        } else {
            Status::cancelled(format!("the request was not sent whole: {error}"))
        }
    })?;
    let whole = collected.to_bytes();
    let (mut rest, mut messages) = (whole.clone(), Vec::new());
    while !rest.is_empty() {
        let length = complete_length(&rest)?
            .ok_or_else(|| Status::invalid_argument("the request is cut off"))?;
        messages.push(rest.split_to(length).slice(PREFIX_BYTES..));
    }
    Ok((Body::new(Full::new(whole)), messages))
}

/// Reads the first message of a request, and returns it with the whole request.
async fn read_first(mut body: Body, bytes_max: usize) -> Result<(Body, Vec<Bytes>), Status> {
    let mut read = BytesMut::new();
    let length = loop {
        if let Some(length) = complete_length(&read)? {
            break length;
        }
        if read.len() > bytes_max {
            return Err(Status::resource_exhausted(format!(
                "the request is larger than {bytes_max} bytes"
            )));
        }
        let frame =
            body.frame().await.ok_or_else(|| Status::invalid_argument("the request is cut off"))?;
        read.put(frame?.into_data().unwrap_or_default());
    };
    let read = read.freeze();
    let first = read.slice(PREFIX_BYTES..length);
    let frames = stream::iter([Ok(Frame::data(read))]).chain(BodyStream::new(body));
    Ok((Body::new(StreamBody::new(frames)), vec![first]))
}

/// Returns the length of the first message with its prefix, if all of it is in `data`.
fn complete_length(data: &[u8]) -> Result<Option<usize>, Status> {
    match data.split_first_chunk::<PREFIX_BYTES>() {
        Some(([0, length @ ..], rest)) => {
            let length = u32::from_be_bytes(*length) as usize;
            Ok((rest.len() >= length).then_some(PREFIX_BYTES + length))
        }
        Some(_) => Err(Status::unimplemented("compressed messages are not supported")),
        None => Ok(None),
    }
}

/// The response of a user's call.
pub(super) struct UserResponse {
    pub access: Arc<Access>,
    pub identity: Identity,
    pub principal: Arc<Principal>,
    pub filter: Option<Filter>,
    /// Whether the response is a stream, which ends when the user loses a right.
    pub is_stream: bool,
}

struct Reader {
    response: UserResponse,
    body: Body,
    pending: BytesMut,
    revoked: BoxFuture<'static, Status>,
}

impl UserResponse {
    /// Wraps the body so that it is filtered for the user, and ends if their rights are revoked.
    pub fn wrap(self, body: Body) -> Body {
        let (access, identity, principal) =
            (self.access.clone(), self.identity.clone(), self.principal.clone());
        let revoked = if self.is_stream {
            async move { access.revoked(&identity, &principal).await }.boxed()
        } else {
            pending().boxed()
        };
        let reader = Reader { response: self, body, pending: BytesMut::new(), revoked };
        Body::new(StreamBody::new(stream::unfold(Some(reader), |reader| async {
            let mut reader = reader?;
            Some(match reader.next().await? {
                Ok(frame) => (Ok::<_, Status>(frame), Some(reader)),
                Err(status) => {
                    let mut trailers = HeaderMap::new();
                    (status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None)
                }
            })
        })))
    }
}

impl Reader {
    async fn next(&mut self) -> Option<Result<Frame<Bytes>, Status>> {
        loop {
            if let Some(filtered) = self.filter_pending().await.transpose() {
                return Some(filtered.map(Frame::data));
            }
            let frame = tokio::select! {
                biased;
                status = &mut self.revoked => return Some(Err(status)),
                frame = self.body.frame() => frame?,
            };
            match frame {
                Ok(frame) if self.response.filter.is_some() && frame.is_data() => {
                    self.pending.put(frame.into_data().ok()?)
                }
                other => return Some(other),
            }
        }
    }

    /// Filters the buffered messages, and returns the first complete one that the filter does not
    /// drop.
    async fn filter_pending(&mut self) -> Result<Option<Bytes>, Status> {
        while let Some((filter, length)) = self.response.filter.zip(complete_length(&self.pending)?)
        {
            let mut message = self.pending.split_to(length).freeze();
            message.advance(PREFIX_BYTES);
            let (access, principal) =
                (self.response.access.clone(), self.response.principal.clone());
            let apply = move || {
                let filtered =
                    access.with_scope(&principal, |scope| (filter.encoded)(message, scope))?;
                Ok(filtered.map(|encoded| {
                    [&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded].concat().into()
                }))
            };
            let filtered: Result<Option<Bytes>, Status> = if length > SHORT_MESSAGE_BYTES_MAX {
                skep_host::spawn_blocking(apply)
                    .await
                    .map_err(|error| Status::internal(error.to_string()))?
            } else {
                apply()
            };
            if let Some(framed) = filtered? {
                return Ok(Some(framed));
            }
        }
        Ok(None)
    }
}
