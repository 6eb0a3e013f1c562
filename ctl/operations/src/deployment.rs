//! The objects of a stack, and the request of a deployment, which may be larger than one message.

use bytes::Bytes;
use prost::Message as _;
use skep_ctl_base::{connect::Connection, objects::Selection};
use skep_proto::skep::{DeploymentRequest, DeploymentRequestPart};
use tonic::Request;

const PART_BYTES: usize = 1 << 20;

/// Selects the objects of a stack.
pub fn of_stack(stack: &str) -> Selection {
    let labels = [(skep_objects::labels::STACK.to_owned(), stack.to_owned())].into();
    Selection { labels, ..Selection::default() }
}

/// Splits a request into parts. An empty one marks its end.
pub fn request_parts(
    connection: &Connection,
    request: &DeploymentRequest,
) -> Request<impl futures::Stream<Item = DeploymentRequestPart> + use<>> {
    let encoded = Bytes::from(request.encode_to_vec());
    let mut parts: Vec<Bytes> =
        encoded.chunks(PART_BYTES).map(|part| encoded.slice_ref(part)).collect();
    parts.push(Bytes::new());
    connection.request(futures::stream::iter(
        parts.into_iter().map(|data| DeploymentRequestPart { data }),
    ))
}
