//! Requests a site through one machine's proxy, and verifies its certificate.

use std::{
    error::Error,
    io::{self, ErrorKind},
    iter::successors,
    net::Ipv4Addr,
    time::{Duration, SystemTime},
};

use reqwest::{Certificate, Client};

use super::Observer;
use crate::{record::Fact, workload::Service};

const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub fn client(site: &str, addr: Ipv4Addr, ca: &[u8]) -> reqwest::Result<Client> {
    Client::builder()
        .no_proxy()
        .resolve(site, (addr, 443).into())
        .tls_certs_only([Certificate::from_pem(ca)?])
        .pool_max_idle_per_host(0)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(ANSWER_TIMEOUT)
        .build()
}

/// Requests the site again and again, and records each answer in the observer. Never returns.
pub async fn visit(
    client: Client,
    service: Service,
    site: &str,
    machine: usize,
    observer: Observer,
) {
    loop {
        let sent_at = SystemTime::now();
        let answer = request(&client, site).await;
        note(&observer, service, machine, sent_at, answer);
        tokio::time::sleep(REQUEST_INTERVAL).await;
    }
}

async fn request(client: &Client, site: &str) -> reqwest::Result<String> {
    client.get(format!("https://{site}/")).send().await?.error_for_status()?.text().await
}

fn note(
    observer: &Observer,
    service: Service,
    machine: usize,
    at: SystemTime,
    answer: reqwest::Result<String>,
) {
    let record = &mut *observer.record.lock();
    if answer.is_ok() {
        record.views[machine].serving.insert(service);
    } else {
        record.views[machine].serving.remove(&service);
    }
    // A browser that cannot connect tries the name's other addresses.
    let is_served = answer.as_ref().err().is_none_or(|error| {
        is_unreachable(error) && record.views.iter().any(|view| view.serving.contains(&service))
    });
    let view = &mut record.views[machine];
    if is_served {
        view.visited_at.insert(service, at);
    }
    if let Ok(container) = answer {
        view.answers.insert(container.trim().to_owned(), at);
    }
    // Requests before the first deployment do not count.
    if view.visited_at.contains_key(&service) {
        observer.journal.count("requests");
        if !is_served {
            observer.journal.count("requests that failed");
        }
    }
    let do_some_fail = record.views.iter().any(|view| !view.serving.contains(&service));
    record.facts.set(Fact::RequestsFail(service), do_some_fail, SystemTime::now());
}

/// A wrong certificate is an error of connecting too, but a browser stops there.
fn is_unreachable(error: &reqwest::Error) -> bool {
    let causes = successors(error.source(), |cause| (*cause).source());
    let mut kinds = causes.filter_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()));
    let is_refused =
        |kind| matches!(kind, ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable);
    error.is_connect() && (error.is_timeout() || kinds.any(is_refused))
}
