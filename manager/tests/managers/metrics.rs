//! What a manager answers to whoever scrapes its metrics.

use std::net::SocketAddr;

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

#[tokio::test]
async fn who_reads_only_the_text_format_is_answered_in_it() {
    let mut manager = start("manager").await;
    manager.kill();
    let addr = SocketAddr::new(manager.addr().ip(), METRICS_PORT);
    manager.options().arguments = vec!["--metrics".into(), addr.to_string().into()];
    manager.restart().await.unwrap();
    manager.init().await.unwrap();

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
