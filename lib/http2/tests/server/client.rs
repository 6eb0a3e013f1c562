//! Calls of a real client. Time is virtual, so a timeout means a deadlock.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use h2::{
    Reason, SendStream,
    client::{Builder, ResponseFuture, SendRequest},
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::BodyExt as _;
use rand::{RngExt, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::{sleep, timeout};
use tonic::{Code, body::Body};

use crate::{LIMITS, Running, seeds, start};

const STUCK: Duration = Duration::from_secs(1);

struct Client(SendRequest<Bytes>);

impl Client {
    async fn with(builder: &Builder, pipe_bytes: usize) -> (Client, Running) {
        let (io, running) = start(pipe_bytes);
        let (sender, connection) = builder.handshake(io).await.unwrap();
        tokio::spawn(connection);
        (Client(sender), running)
    }

    async fn connect() -> (Client, Running) {
        Client::with(&Builder::new(), 4096).await
    }

    async fn call(&self, path: &str, headers: HeaderMap) -> (ResponseFuture, SendStream<Bytes>) {
        let mut request = Request::post(format!("https://manager{path}")).body(()).unwrap();
        *request.headers_mut() = headers;
        self.0.clone().ready().await.unwrap().send_request(request, false).unwrap()
    }

    async fn open(&self, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
        self.call(path, HeaderMap::new()).await
    }

    async fn check_echo(&self, headers: HeaderMap, data: Bytes) {
        let (response, mut request) = self.call("/echo", headers.clone()).await;
        request.send_data(data.clone(), true).unwrap();
        let mut body = response.await.unwrap().into_body();
        let mut echoed = Vec::new();
        while let Some(part) = body.data().await.transpose().unwrap() {
            body.flow_control().release_capacity(part.len()).unwrap();
            echoed.extend_from_slice(&part);
        }
        assert!(echoed == data, "{} of {} bytes", echoed.len(), data.len());
        assert_eq!(body.trailers().await.unwrap(), Some(headers));
    }

    async fn check_answers(&self) {
        timeout(STUCK, self.check_echo(HeaderMap::new(), "heartbeat".into())).await.unwrap();
    }
}

/// Fields that repeat, fields that push others out of the table, and fields that need several
/// frames.
fn random_headers(rng: &mut StdRng) -> HeaderMap {
    let names = ["accept", "grpc-timeout", "referer", "user-agent", "www-authenticate", "x-other"];
    let mut headers = HeaderMap::new();
    for _ in 0..rng.random_range(0..6) {
        let length = *[0, 1, 1, 9, 30, 126, 127, 255, 700, 5_000].choose(rng).unwrap();
        let last = *[b'"', b'z', 0xff].choose(rng).unwrap();
        let byte = |_| Some(rng.random_range(b'!'..=last)).filter(|byte| *byte != 0x7f);
        let value: Vec<u8> = (0..length).filter_map(byte).collect();
        let name = HeaderName::from_static(names.choose(rng).unwrap());
        headers.append(name, HeaderValue::from_bytes(&value).unwrap());
    }
    headers
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_arrive_whole_with_any_windows_and_pieces() {
    check_concurrent_calls(4).await;
}

async fn check_concurrent_calls(count: u64) {
    for seed in seeds(count) {
        println!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let mut builder = Builder::new();
        builder
            .initial_window_size(*[1_000, 65_535, 1 << 20].choose(&mut rng).unwrap())
            .initial_connection_window_size(*[65_535, 1 << 24].choose(&mut rng).unwrap())
            .header_table_size(*[0, 4096].choose(&mut rng).unwrap());
        let pipe_bytes = *[301, 5_000, 1 << 20].choose(&mut rng).unwrap();
        let (client, _running) = Client::with(&builder, pipe_bytes).await;
        let calls = (0..LIMITS.streams).map(|_| {
            let mut data = vec![0; *[0, 1, 16_384, 65_536, 150_000].choose(&mut rng).unwrap()];
            rng.fill(&mut data[..]);
            client.check_echo(random_headers(&mut rng), data.into())
        });
        timeout(STUCK, join_all(calls)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn headers_may_take_several_frames_in_both_directions() {
    let (client, _running) = Client::connect().await;
    let long = (HeaderName::from_static("grpc-message"), "x".repeat(40_000).parse().unwrap());
    client.check_echo(HeaderMap::from_iter([long]), Bytes::new()).await;
}

#[tokio::test(start_paused = true)]
async fn requests_that_nobody_reads_hold_up_no_other_call() {
    let (client, mut running) = Client::connect().await;
    let mut calls = Vec::new();
    for _ in 1..LIMITS.streams {
        let (response, mut request) = client.open("/held").await;
        request.send_data(vec![1; 200_000].into(), true).unwrap();
        calls.push(response);
    }
    sleep(STUCK).await;
    client.check_answers().await;

    let (mut body, _answer) = running.held.recv().await.unwrap();
    let waiting = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert_eq!(waiting.len(), 65_535);
    let rest = timeout(STUCK, body.collect()).await.unwrap().unwrap().to_bytes();
    assert_eq!(waiting.len() + rest.len(), 200_000);
}

#[tokio::test(start_paused = true)]
async fn endless_responses_take_turns_with_other_calls() {
    let (client, _running) = Client::connect().await;
    for _ in 0..3 {
        let (response, request) = client.open("/endless").await;
        let mut body = response.await.unwrap().into_body();
        tokio::spawn(async move {
            let _request = request;
            // Then the connection's window stays shut, and a call that is still waiting times out.
            for _ in 0..200 {
                let part = body.data().await.unwrap().unwrap();
                body.flow_control().release_capacity(part.len()).unwrap();
            }
            std::future::pending::<()>().await;
        });
    }
    client.check_answers().await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_is_dropped_and_frees_its_place() {
    let (client, mut running) = Client::connect().await;
    for _ in 0..3 * LIMITS.streams {
        let (_response, mut request) = client.open("/held").await;
        let (body, mut answer) = running.held.recv().await.unwrap();
        request.send_reset(Reason::CANCEL);
        timeout(STUCK, answer.closed()).await.unwrap();
        assert_eq!(body.collect().await.unwrap_err().code(), Code::Cancelled);
    }
    client.check_answers().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_breaks_off_does_not_look_complete() {
    let (client, mut running) = Client::connect().await;
    let _call = client.open("/held").await;
    let (body, _answer) = running.held.recv().await.unwrap();
    running.task.abort();
    assert_eq!(body.collect().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_response_before_the_end_of_the_request_arrives() {
    let (client, _running) = Client::connect().await;
    let (response, mut request) = client.open("/empty").await;
    request.send_data(vec![1; 200_000].into(), false).unwrap();
    assert_eq!(response.await.unwrap().status(), 200);
    client.check_answers().await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_open_calls_and_takes_no_new_ones() {
    let (client, mut running) = Client::connect().await;
    let (response, _request) = client.open("/held").await;
    let (_body, answer) = running.held.recv().await.unwrap();
    running.shut_down.send(()).unwrap();
    assert!(timeout(STUCK, &mut running.task).await.is_err());
    assert!(client.0.clone().ready().await.unwrap_err().is_go_away());

    answer.send(Response::new(Body::empty())).unwrap();
    assert_eq!(response.await.unwrap().status(), 200);
    timeout(STUCK, running.task).await.unwrap().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_that_answers_pings_stays_connected() {
    let (client, _running) = Client::connect().await;
    sleep(10 * LIMITS.keepalive_interval).await;
    client.check_answers().await;
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_calls_arrive_whole_with_any_windows_and_pieces() {
        check_concurrent_calls(20).await;
    }
}
