//! One worker's connection with more on it than there may be: the others' calls are answered all
//! the same.

use h2::{Reason, client::SendRequest};
use http::Request;
use skep_api::listener::WORKER_STREAMS_MAX;
use skep_ca::{PeerName, Role, SecurityConfig};
use tokio::{io::AsyncWriteExt as _, net::TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::Code;

use crate::support::{
    caller::call,
    cluster::{Cluster, channel},
    eventually,
    manager::Manager,
    script::Script,
    within,
};

const HEARTBEAT: &str = "/docker.swarmkit.v1.Dispatcher/Heartbeat";
/// Calls that one worker makes.
const CALLS: usize = 10_000;
/// Frames of headers, of 16 KiB each, that are sent at most.
const HEADER_FRAMES: usize = 1_000;

async fn connect(node: &SecurityConfig, addr: &str) -> TlsStream<TcpStream> {
    let stream = TcpStream::connect(addr).await.expect("connected");
    let name = PeerName::Manager.server_name();
    TlsConnector::from(node.client_config()).connect(name, stream).await.expect("a handshake")
}

/// A connection on which this worker makes calls by itself.
async fn caller(node: &SecurityConfig, addr: &str) -> SendRequest<bytes::Bytes> {
    let stream = connect(node, addr).await;
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    tokio::spawn(connection);
    client
}

/// A call that is never answered.
fn silent() -> Request<()> {
    Request::post(format!("https://swarm-manager{HEARTBEAT}"))
        .header("content-type", "application/grpc")
        .header("x-script", "silent")
        .body(())
        .expect("a request")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_are_cancelled_at_once_do_not_block_others() {
    let home = Cluster::new("cluster-1");
    let script = Script::default();
    let manager = Manager::start(home.node("manager-1", Role::Manager), script.clone()).await;
    let mut client = caller(&home.node("worker-1", Role::Worker), &manager.addr).await;
    let cancelling = tokio::spawn(async move {
        for _ in 0..CALLS {
            // Closing the connection would be an answer, too.
            let Ok(ready) = client.ready().await else { return };
            client = ready;
            let Ok((_, mut stream)) = client.send_request(silent(), false) else { return };
            stream.send_reset(Reason::CANCEL);
        }
    });
    let other = channel(&home.node("worker-2", Role::Worker), &manager.addr);
    let mut answered = 0;
    while answered == 0 || !cancelling.is_finished() {
        let answer = within("an answer", call(&other, HEARTBEAT, &[])).await;
        assert_eq!(answer.code(), Code::Ok, "{}", answer.status);
        answered += 1;
    }
    cancelling.await.expect("no panic");
    eventually("no call is left", || script.calls() == script.cancelled() + answered).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_concurrent_calls_of_a_worker_are_limited() {
    let home = Cluster::new("cluster-1");
    let script = Script::default();
    let manager = Manager::start(home.node("manager-1", Role::Manager), script.clone()).await;
    let mut client = caller(&home.node("worker-1", Role::Worker), &manager.addr).await;
    let calling = tokio::spawn(async move {
        let mut open = Vec::new();
        for _ in 0..CALLS {
            client = client.ready().await.expect("the connection stays");
            open.push(client.send_request(silent(), true).expect("a call"));
        }
        std::future::pending::<()>().await;
    });
    let allowed = WORKER_STREAMS_MAX as usize;
    eventually("all that may be are under way", || script.calls() == allowed).await;
    let other = channel(&home.node("worker-2", Role::Worker), &manager.addr);
    let answer = within("an answer", call(&other, HEARTBEAT, &[])).await;
    assert_eq!(answer.code(), Code::Ok, "{}", answer.status);
    assert_eq!(script.calls(), allowed + 1);
    calling.abort();
    // One that waited for its turn may have had it meanwhile.
    eventually("they are given up", || script.cancelled() + 1 == script.calls()).await;
}

/// A frame as RFC 9113 lays it out in section 4.1.
fn frame(kind: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a frame is small").to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([kind, 0]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_that_never_end_close_the_connection() {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const CONTINUATION: u8 = 9;
    let home = Cluster::new("cluster-1");
    let script = Script::default();
    let manager = Manager::start(home.node("manager-1", Role::Manager), script.clone()).await;
    let mut stream = connect(&home.node("worker-1", Role::Worker), &manager.addr).await;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("written");
    stream.write_all(&frame(SETTINGS, 0, &[])).await.expect("written");
    stream.write_all(&frame(HEADERS, 1, &[])).await.expect("written");
    // `x: y`, not to be remembered (RFC 7541, section 6.2.2).
    let headers = [0, 1, b'x', 1, b'y'].repeat(3_000);
    let sending = async {
        for _ in 0..HEADER_FRAMES {
            stream.write_all(&frame(CONTINUATION, 1, &headers)).await?;
            stream.flush().await?;
        }
        std::io::Result::Ok(())
    };
    within("the end of the connection", sending).await.expect_err("all of it was taken");
    assert_eq!(script.calls(), 0);
    eventually("the connection is closed", || manager.stats.counts().open == 0).await;
}
