//! The server with the `h2` crate as its client, and with frames that no client should send.

mod client;
mod frames;

use std::{future::pending, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use skep_http2::{ConnectionError, Limits, ResponseFuture, Server};
use tokio::{
    io::{BufReader, DuplexStream, duplex},
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tonic::{Status, body::Body};

const LIMITS: Limits = Limits {
    streams: 40,
    header_list_bytes: 64 * 1024,
    keepalive_interval: Duration::from_secs(120),
    keepalive_timeout: Duration::from_secs(20),
};

/// A call to `/held`: its body, and a way to answer it.
type HeldCall = (Body, oneshot::Sender<Response<Body>>);

struct Running {
    task: JoinHandle<Result<(), ConnectionError>>,
    held: mpsc::UnboundedReceiver<HeldCall>,
    shut_down: oneshot::Sender<()>,
}

/// Starts a server on a pipe that holds so many bytes.
fn start(pipe_bytes: usize) -> (DuplexStream, Running) {
    let (client, io) = duplex(pipe_bytes);
    let (hold, held) = mpsc::unbounded_channel();
    let (shut_down, asked) = oneshot::channel();
    let mut server = Server::new(BufReader::new(io), LIMITS, move |request| handle(request, &hold));
    let task = tokio::spawn(async move {
        tokio::select! {
            ended = &mut server => return ended,
            Ok(()) = asked => server.shut_down(),
        }
        server.await
    });
    (client, Running { task, held, shut_down })
}

fn handle(request: Request<Body>, hold: &mpsc::UnboundedSender<HeldCall>) -> ResponseFuture {
    let (head, body) = request.into_parts();
    let body = match head.uri.path() {
        "/held" => {
            let (answer, response) = oneshot::channel();
            hold.send((body, answer)).unwrap();
            return response.map(Result::unwrap).boxed();
        }
        // The body, and then the headers as trailers.
        "/echo" => {
            let trailers = stream::iter([Ok(Frame::trailers(head.headers))]);
            Body::new(StreamBody::new(BodyStream::new(body).chain(trailers)))
        }
        "/endless" => {
            let data = || Ok::<_, Status>(Frame::data(Bytes::from_static(&[7; 50_000])));
            Body::new(StreamBody::new(stream::repeat_with(data)))
        }
        "/fails" => {
            Body::new(StreamBody::new(stream::iter([Err::<Frame<Bytes>, _>(Status::internal(""))])))
        }
        "/empty" => Body::empty(),
        _ => return pending().boxed(),
    };
    std::future::ready(Response::new(body)).boxed()
}

/// The seeds of a random test.
fn seeds(default: u64) -> std::ops::Range<u64> {
    0..std::env::var("SKEP_HTTP2_SEEDS").map_or(default, |count| count.parse().unwrap())
}
