//! A service is told at once when the caller of a stream is gone, and by whose connection.

use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::{Request, Response};
use skep_api::{Caller, Disconnect, OnDisconnect};
use skep_ca::Role;
use tokio::sync::mpsc;
use tonic::{body::Body, transport::Channel};
use tower::{Service, ServiceExt as _};

use crate::support::{
    caller::{read, request},
    cluster::{Cluster, channel},
    line::Line,
    manager::Manager,
    script::{Script, frame},
    within,
};

const SESSION: &str = "/docker.swarmkit.v1.Dispatcher/Session";

/// Reports who is gone, and answers as the script does.
#[derive(Clone)]
struct Watching {
    script: Script,
    gone: mpsc::UnboundedSender<(String, Disconnect)>,
}

impl Watching {
    fn new() -> (Watching, mpsc::UnboundedReceiver<(String, Disconnect)>) {
        let (gone, seen) = mpsc::unbounded_channel();
        (Watching { script: Script::default(), gone }, seen)
    }
}

impl Service<Request<Body>> for Watching {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let caller = request.extensions().get::<Caller>().expect("set by the gateway");
        let (gone, node) = (self.gone.clone(), caller.node_id.to_string());
        let on_disconnect = request.extensions().get::<OnDisconnect>().expect("for streams");
        on_disconnect.call(move |disconnect| drop(gone.send((node, disconnect))));
        self.script.call(request)
    }
}

/// Opens a stream, and returns it with its headers received.
async fn open(channel: &Channel, script: &str) -> Response<Body> {
    let body = Body::new(http_body_util::Full::new(frame(b"")));
    let call = channel.clone().oneshot(request(SESSION, &[("x-script", script)], body));
    within("an answer", call).await.expect("answered")
}

#[tokio::test]
async fn a_closed_connection_is_reported_and_an_ended_stream_is_not() {
    let home = Cluster::new("cluster-1");
    let (service, mut gone) = Watching::new();
    let manager = Manager::start(home.node("manager-1", Role::Manager), service).await;
    let ended = channel(&home.node("worker-1", Role::Worker), &manager.addr);
    read(open(&ended, "fail").await).await;
    read(open(&ended, "echo").await).await;
    let line = Line::to(&manager.addr).await;
    let broken = channel(&home.node("worker-2", Role::Worker), &line.addr);
    let stream = open(&broken, "hang").await;
    line.cut();
    let first = within("a report", gone.recv()).await;
    assert_eq!(first, Some(("worker-2".to_owned(), Disconnect::Caller)));
    drop(stream);
}

#[tokio::test]
async fn a_forwarded_stream_tells_whether_the_caller_or_the_forwarder_is_gone() {
    let home = Cluster::new("cluster-1");
    let (service, mut gone) = Watching::new();
    let leader = Manager::start(home.node("manager-1", Role::Manager), service).await;
    let between = Line::to(&leader.addr).await;
    let follower = Manager::start(home.node("manager-2", Role::Manager), Script::default()).await;
    follower.leader.set_remote(&between.addr);

    let leaving = channel(&home.node("worker-1", Role::Worker), &follower.addr);
    let stream = open(&leaving, "hang").await;
    drop((stream, leaving));
    let first = within("a report", gone.recv()).await;
    assert_eq!(first, Some(("worker-1".to_owned(), Disconnect::Forwarded)));

    let staying = channel(&home.node("worker-2", Role::Worker), &follower.addr);
    let stream = open(&staying, "hang").await;
    between.cut();
    let second = within("a report", gone.recv()).await;
    assert_eq!(second, Some(("worker-2".to_owned(), Disconnect::Forwarder)));
    drop(stream);
}
