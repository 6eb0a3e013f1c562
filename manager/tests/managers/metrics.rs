//! Tests the responses of a manager's metrics endpoint.

use std::net::SocketAddr;

use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{PeerName, connect::Dial};
use skep_proto::swarmkit::{JoinRequest, raft_membership_client::RaftMembershipClient};
use skep_testkit::skepd_process::Skepd;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::managers::support::start;

/// Free on the manager's address, which nobody else uses.
const METRICS_PORT: u16 = 9323;

/// The whole answer, in lines.
async fn scrape(addr: SocketAddr, accept: &str) -> Vec<String> {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let request = format!(
        "GET /metrics HTTP/1.1\r\nHost: {addr}\r\nAccept: {accept}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.lines().map(str::to_owned).collect()
}

/// A manager of a new swarm, and the address of its metrics.
async fn manager_with_metrics() -> (Skepd, SocketAddr) {
    let mut manager = start("manager").await;
    manager.kill();
    let addr = SocketAddr::new(manager.addr().ip(), METRICS_PORT);
    manager.options().arguments = vec!["--metrics".into(), addr.to_string().into()];
    manager.restart().await.unwrap();
    manager.init().await.unwrap();
    (manager, addr)
}

#[tokio::test]
async fn each_refused_call_is_counted() {
    let (manager, addr) = manager_with_metrics().await;
    let (remote, token) =
        (manager.addr().to_string(), manager.keys().await.unwrap().worker_join_token);
    let options = FleetOptions::new(vec![remote.clone()], token.parse().unwrap());
    let fleet = Fleet::join(options, 1).await.unwrap();
    let dial = Dial::new(fleet.workers()[0].security().client_config(), PeerName::Manager);
    let mut as_worker = RaftMembershipClient::new(dial.connect(&remote).await.unwrap());
    for _ in 0..3 {
        as_worker.join(JoinRequest::default()).await.unwrap_err();
    }
    let lines = scrape(addr, "text/plain;version=0.0.4").await;
    assert!(lines.contains(&"skep_node_refused_calls_total 3".to_owned()), "{lines:#?}");
}

#[tokio::test]
async fn who_reads_only_the_text_format_is_answered_in_it() {
    let (_manager, addr) = manager_with_metrics().await;
    let lines = scrape(addr, "text/plain;version=0.0.4").await;
    let has = |expected: &str| lines.iter().any(|line| line == expected);
    // In this format a family is named as its samples are.
    let unnamed = lines.windows(2).filter(|pair| {
        let family = pair[0].strip_prefix("# TYPE ").and_then(|rest| rest.split(' ').next());
        family.is_some_and(|family| {
            let sample = pair[1].split(['{', ' ']).next().unwrap_or_default();
            let ending = sample.strip_prefix(family);
            !matches!(ending, Some("" | "_bucket" | "_sum" | "_count"))
        })
    });
    let unnamed: Vec<_> = unnamed.collect();
    assert_eq!(
        (has("content-type: text/plain; version=0.0.4; charset=utf-8"), has("# EOF"), unnamed),
        (true, false, Vec::new())
    );

    let lines = scrape(addr, "application/openmetrics-text;version=1.0.0").await;
    assert_eq!(lines.last().map(String::as_str), Some("# EOF"));
}
