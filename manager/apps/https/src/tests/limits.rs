//! The real ACME client against a CA with Let's Encrypt's limits. That CA checks nonces, but no
//! signatures and no challenges.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{Method, Request, Response};
use instant_acme::ExternalAccountKey;
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_proto::skep::AcmeAccount;
use tokio::time::{Instant, sleep};

use super::{
    ca::sign,
    world::{START, World, pass},
};
use crate::{
    acme::{self, Acme, Client},
    error::Result,
    schedule::MINUTE,
    transport::Transport,
};

const URL: &str = "https://ca.test";
const LATENCY: Duration = Duration::from_millis(50);
const WEEKLY_CERTIFICATES_MAX: usize = 50;

#[derive(Default)]
struct Ca(Mutex<State>);

#[derive(Default)]
struct State {
    /// The time of each request, and whether it asked for a nonce.
    requests: Vec<(Instant, bool)>,
    nonces: BTreeSet<String>,
    orders: Vec<Order>,
    accounts: usize,
    /// Requests that were too fast, or had a used nonce.
    too_fast: usize,
    bad_nonces: usize,
    /// If it is not 0, one of so many requests gets "Service busy".
    busy_period: usize,
    /// So many validations fail as at step-ca: the challenge stays pending, with an error.
    failing_validations: usize,
}

struct Order {
    name: String,
    status: &'static str,
    chain: String,
}

/// The status, the body, and a header.
type Answer = (u16, String, (&'static str, String));

fn problem(status: u16, kind: &str, detail: &str, retry_seconds: u32) -> Answer {
    let body = json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail });
    (status, body.to_string(), ("retry-after", retry_seconds.to_string()))
}

fn decode(text: &Value) -> Vec<u8> {
    BASE64_URL_SAFE_NO_PAD.decode(text.as_str().unwrap()).unwrap()
}

impl State {
    fn answer(&mut self, request: &Request<Bytes>) -> Answer {
        let is_for_nonce = request.method() == Method::HEAD;
        self.requests.push((Instant::now(), is_for_nonce));
        // No more than the burst in the time that refills it: 10 at 20 a second, 125 at 250.
        let recent =
            self.requests.iter().rev().take_while(|(at, _)| at.elapsed().as_millis() < 500);
        let count = recent.filter(|(_, kind)| *kind == is_for_nonce).count();
        let is_too_fast = count > if is_for_nonce { 10 } else { 125 };
        self.too_fast += usize::from(is_too_fast);
        let signed: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        if request.method() == Method::POST {
            let header: Value = serde_json::from_slice(&decode(&signed["protected"])).unwrap();
            if !self.nonces.remove(header["nonce"].as_str().unwrap()) {
                self.bad_nonces += 1;
                return problem(400, "badNonce", "used", 0);
            }
        }
        if is_too_fast || self.requests.len().is_multiple_of(self.busy_period) {
            return problem(503, "rateLimited", "Service busy; retry later.", 1);
        }
        if request.method() != Method::POST {
            let directory = json!({
                "newNonce": format!("{URL}/nonce"),
                "newAccount": format!("{URL}/new-account"),
                "newOrder": format!("{URL}/new-order"),
            });
            return (200, directory.to_string(), ("cache-control", "no-store".into()));
        }
        let payload = serde_json::from_slice(&decode(&signed["payload"])).unwrap_or_default();
        self.post(&request.uri().path()[1..], &payload)
    }

    fn post(&mut self, path: &str, payload: &Value) -> Answer {
        let (kind, number) = match path.split_once('/') {
            Some((kind, number)) => (kind, number.parse().unwrap()),
            None if path == "new-order" => {
                let name = payload["identifiers"][0]["value"].as_str().unwrap().to_owned();
                let domain = name.split_once('.').unwrap().1;
                let used = self.orders.iter().filter(|order| order.name.ends_with(domain));
                if used.count() == WEEKLY_CERTIFICATES_MAX {
                    let detail =
                        format!("too many certificates (50) already issued for {domain:?}");
                    return problem(429, "rateLimited", &detail, 202 * 60);
                }
                self.orders.push(Order { name, status: "pending", chain: String::new() });
                ("order", self.orders.len() - 1)
            }
            None => {
                self.accounts += usize::from(path == "new-account");
                return (
                    200,
                    r#"{"status":"valid"}"#.into(),
                    ("location", format!("{URL}/account")),
                );
            }
        };

        let (order, mut error) = (&mut self.orders[number], Value::Null);
        if kind == "challenge" && self.failing_validations > 0 {
            self.failing_validations -= 1;
            error =
                json!({ "type": "urn:ietf:params:acme:error:connection", "detail": "no route" });
        } else if kind == "challenge" {
            order.status = "ready";
        } else if kind == "finalize" {
            (order.status, order.chain) = ("valid", sign(&decode(&payload["csr"]), START));
        }

        let url = |kind: &str| format!("{URL}/{kind}/{number}");
        let status = if order.status == "pending" { "pending" } else { "valid" };
        let challenge = json!({
            "type": "dns-01",
            "url": url("challenge"),
            "token": number.to_string(),
            "status": status,
            "error": error,
        });
        let body = match kind {
            "certificate" => order.chain.clone(),
            "challenge" => challenge.to_string(),
            "authorization" => {
                let name = json!({ "type": "dns", "value": order.name });
                json!({ "identifier": name, "status": status, "challenges": [challenge] })
                    .to_string()
            }
            _ => json!({
                "status": order.status,
                "authorizations": [url("authorization")],
                "finalize": url("finalize"),
                "certificate": url("certificate"),
            })
            .to_string(),
        };
        (200, body, ("location", url("order")))
    }
}

#[async_trait::async_trait]
impl Transport for Ca {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        sleep(LATENCY).await;
        let response = {
            let mut state = self.0.lock();
            let (status, body, (header, value)) = state.answer(&request);
            let nonce = state.requests.len().to_string();
            state.nonces.insert(nonce.clone());
            let response = Response::builder().status(status).header(header, value);
            response.header("replay-nonce", nonce).body(body.into()).unwrap()
        };
        sleep(LATENCY).await;
        Ok(response)
    }
}

fn new_account() -> AcmeAccount {
    AcmeAccount { directory: format!("{URL}/directory"), ..Default::default() }
}

/// All names are in a zone, so the leader makes no real request to check them.
async fn world(state: State) -> (World, Arc<Ca>) {
    let (mut world, ca) = (World::new().await, Arc::new(Ca(Mutex::new(state))));
    let (client, mut account) = (Client::new(ca.clone()), new_account());
    acme::register(&client, &mut account, None).await.unwrap();
    world.authority = Arc::new(Acme::with_client(&client, &account).await.unwrap());
    world.store.update(|tx| skep_records::save(tx, &account)).await.unwrap();
    world.add_zone("test").await.unwrap();
    world.change_leader();
    (world, ca)
}

/// Deploys so many names in each domain, and waits for them. No order may fail.
async fn order_all(world: &World, domains: &[&str], count: usize) {
    for domain in domains {
        let names = Vec::from_iter((0..count).map(|number| format!("n{number}.{domain}.test")));
        world.deploy(domain, &[&format!("skep.https={}", names.join(","))]).await;
    }
    let began = Instant::now();
    while world.list().iter().any(|summary| summary.issued.is_none()) {
        assert_eq!(world.list().iter().find(|summary| summary.failures > 0), None);
        assert!(began.elapsed().as_secs() < 300);
        pass(2).await;
    }
    assert_eq!(world.list().len(), domains.len() * count);
    println!("{} names in {:?}", domains.len() * count, began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn requests_that_a_busy_ca_refuses_are_repeated() {
    let (world, ca) = world(State { busy_period: 7, ..Default::default() }).await;
    order_all(&world, &["a"], 10).await;
    assert_eq!(ca.0.lock().orders.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_challenge_that_stays_pending_with_an_error_is_requested_again() {
    let (world, ca) = world(State { failing_validations: 2, ..Default::default() }).await;
    order_all(&world, &["a"], 1).await;
    ca.0.lock().failing_validations = usize::MAX;
    world.deploy("web", &["skep.https=x.b.test"]).await;
    pass(30).await;
    world.assert_says("x.b.test", "has no certificate: the CA says: no route");
}

#[tokio::test(start_paused = true)]
async fn a_binding_is_used_once_and_not_with_a_wrong_profile() {
    let ca = Arc::new(Ca::default());
    let (client, mut account) = (Client::new(ca.clone()), new_account());
    for (profile, accounts) in [("unknown", 0), ("", 1), ("", 1)] {
        account.profile = profile.into();
        let binding = Some(ExternalAccountKey::new("k1".into(), b"key"));
        let registered = acme::register(&client, &mut account, binding).await;
        assert_eq!((registered.is_ok(), ca.0.lock().accounts), (profile.is_empty(), accounts));
    }
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_order_of_200_names_fails_and_the_weekly_limit_is_explained() {
        let (world, ca) = world(State::default()).await;
        order_all(&world, &["a", "b", "c", "d"], WEEKLY_CERTIFICATES_MAX).await;
        {
            let state = ca.0.lock();
            let nonces = state.requests.iter().filter(|(_, is_for_nonce)| *is_for_nonce).count();
            println!("{} requests, {nonces} for nonces", state.requests.len());
            assert_eq!((state.orders.len(), state.too_fast, state.bad_nonces), (200, 0, 0));
            assert!(nonces < 64, "{nonces}");
        }
        world.deploy("more", &["skep.https=more.a.test"]).await;
        pass(MINUTE).await;
        world.assert_says("more.a.test", "rate limit is reached: too many certificates (50)");
        world.assert_says("more.a.test", "one wildcard serves many names");
        world.assert_says("more.a.test", "the next order is at 2026-01-01T03:2");
        assert_eq!(world.leftovers(), [0, 0]);
    }
}
