//! Requests a challenge from each address of a name. The result never quotes an answer, because a
//! name can point anywhere.

use std::{collections::BTreeSet, io::ErrorKind, net::SocketAddr, time::Duration};

use futures::future::join_all;
use http_body_util::{BodyExt as _, Limited};
use reqwest::redirect::{Attempt, Policy};
use skep_objects::https::CHALLENGE_PATH;
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};

use crate::authority::CheckProblem;

const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 8;

pub async fn problem(name: &str, token: &str) -> Option<CheckProblem> {
    let Ok(Ok(addrs)) = timeout(STEP_TIMEOUT, lookup_host((name, 80))).await else {
        let text = "the name has no DNS record; point it at the machines that run the proxy";
        return Some(CheckProblem { address: None, is_other_server: false, text: text.into() });
    };
    let addrs = BTreeSet::from_iter(addrs).into_iter().take(ADDRESSES_MAX);
    let problems = addrs.map(|addr| problem_at(addr, name, token));
    join_all(problems).await.into_iter().flatten().next()
}

async fn problem_at(addr: SocketAddr, name: &str, token: &str) -> Option<CheckProblem> {
    let ip = addr.ip();
    let connected = timeout(STEP_TIMEOUT, TcpStream::connect(addr)).await;
    let is_other_server = matches!(connected, Ok(Ok(_)));
    let text = match connected {
        Ok(Ok(_)) if is_answered(addr, name, token).await == Some(true) => None,
        Ok(Ok(_)) => Some(format!(
            "its DNS record points to {ip}, where a server answers that does not have this swarm's \
             challenges; correct the record, or the options of your own Traefik"
        )),
        // This machine has no IPv6, which says nothing about the proxy.
        Ok(Err(error))
            if addr.is_ipv6()
                && matches!(
                    error.kind(),
                    ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable
                ) =>
        {
            None
        }
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Some(format!(
            "its DNS record points to {ip}, where port 80 is closed; open it, or correct the record"
        )),
        _ => Some(format!(
            "its DNS record points to {ip}, which does not answer: the machine is down, or a \
             firewall drops the requests to port 80"
        )),
    };
    Some(CheckProblem { address: Some(ip), is_other_server, text: text? })
}

async fn is_answered(addr: SocketAddr, name: &str, token: &str) -> Option<bool> {
    let secure = format!("https://{name}{CHALLENGE_PATH}{token}");
    let to_https = move |attempt: Attempt<'_>| {
        if attempt.previous().len() == 1 && attempt.url().as_str() == secure {
            attempt.follow()
        } else {
            attempt.stop()
        }
    };
    // Like the CA, this accepts any certificate: the name may have none yet.
    let client = reqwest::Client::builder()
        .no_proxy()
        .resolve(name, (addr.ip(), 0).into())
        .redirect(Policy::custom(to_https))
        .tls_danger_accept_invalid_certs(true)
        .timeout(STEP_TIMEOUT);
    let request = client.build().ok()?.get(format!("http://{name}{CHALLENGE_PATH}{token}"));
    let body = http::Response::from(request.send().await.ok()?).into_body();
    Some(Limited::new(body, token.len()).collect().await.ok()?.to_bytes() == token)
}
