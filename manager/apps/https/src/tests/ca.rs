//! A CA with Let's Encrypt's limits, and the daemons of the proxies that it asks.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    ops::Range,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use futures::{StreamExt as _, channel::mpsc, stream::BoxStream};
use parking_lot::{Mutex, MutexGuard};
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair};
use skep_ca::Clock;
use skep_proto::skep::{AcmeAccount, ProxyCommand};
use tokio::time::sleep;
use tonic::Status;

use super::name_servers::Zones;
use crate::{
    HttpsError, Nodes,
    authority::{Authority, CheckProblem, Method, Step, Window},
    error::Result,
    schedule::{DAY, HOUR},
    seconds,
};

const LATENCY: Duration = Duration::from_millis(100);
/// The address of all names.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

pub struct Outside {
    pub clock: Clock,
    pub state: Mutex<State>,
}

pub struct Order {
    pub name: String,
    pub at: i64,
    pub is_replacement: bool,
    pub step: Result<Step>,
}

#[derive(Default)]
pub struct State {
    pub orders: Vec<Order>,
    /// Whether the names that begin with `bad` have got their DNS records.
    pub is_repaired: bool,
    pub is_behind_nat: bool,
    pub are_daemons_away: bool,
    /// The addresses of tasks that refuse connections.
    pub closed: Vec<String>,
    pub limited_until: i64,
    pub refusals: usize,
    pub busy_until: i64,
    /// Whether an order that names the certificate that it replaces gets a server error.
    pub fails_replacements: bool,
    pub zones: Zones,
    /// Renewal windows by chain.
    pub windows: BTreeMap<String, Range<i64>>,
    /// The last command and the file of each daemon.
    pub daemons: BTreeMap<String, (ProxyCommand, Bytes)>,
    /// The commands to all daemons, without probes.
    pub commands: usize,
    /// Tells the leader of a link that has ended.
    pub ended_links: Option<mpsc::UnboundedSender<Arc<str>>>,
}

impl State {
    fn resolves(&self, name: &str) -> bool {
        self.is_repaired || !name.starts_with("bad")
    }

    fn order(&mut self, url: &str) -> &mut Order {
        &mut self.orders[url.parse::<usize>().unwrap()]
    }
}

impl Outside {
    /// A request has its effect even if the caller never gets the answer.
    pub async fn request<T>(&self, handle: impl FnOnce(MutexGuard<'_, State>, i64) -> T) -> T {
        sleep(LATENCY).await;
        let answer = handle(self.state.lock(), seconds(self.clock.now()));
        sleep(LATENCY).await;
        answer
    }
}

fn answer(url: &str) -> String {
    format!("answer-{url}")
}

/// A certificate for nine days.
pub fn sign(request: &[u8], now: i64) -> String {
    let mut request = CertificateSigningRequestParams::from_der(&request.into()).unwrap();
    set_validity(&mut request.params, now..now + 9 * DAY);
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
    request.signed_by(&issuer).unwrap().pem()
}

pub fn set_validity(params: &mut CertificateParams, times: Range<i64>) {
    let time = |seconds: i64| (UNIX_EPOCH + Duration::from_secs(seconds.unsigned_abs())).into();
    (params.not_before, params.not_after) = (time(times.start), time(times.end));
}

#[async_trait::async_trait]
impl Authority for Outside {
    async fn order(&self, _: &AcmeAccount, name: &str, replaces: Option<&str>) -> Result<String> {
        self.request(|mut state, now| {
            if now < state.limited_until {
                state.refusals += 1;
                return Err(HttpsError::RateLimited {
                    detail: "too many orders".into(),
                    seconds: state.limited_until - now,
                });
            }
            if now < state.busy_until {
                return Err(HttpsError::Busy {
                    peer: "the CA",
                    detail: "later".into(),
                    seconds: 60,
                });
            }
            if state.fails_replacements && replaces.is_some() {
                return Err(HttpsError::Unavailable("the CA has failed".into()));
            }

            let url = state.orders.len().to_string();
            let step = Ok(Step::Challenge {
                token: url.clone(),
                answer: answer(&url),
                is_validating: false,
            });
            state.orders.push(Order {
                name: name.into(),
                at: now,
                is_replacement: replaces.is_some(),
                step,
            });
            Ok(url)
        })
        .await
    }

    async fn poll(&self, _: &AcmeAccount, url: &str, _: Method) -> Result<Step> {
        self.request(|mut state, _| state.order(url).step.clone()).await
    }

    async fn validate(&self, _: &AcmeAccount, url: &str, method: Method) -> Result<()> {
        self.request(|mut state, _| {
            let name = state.order(url).name.clone();
            let is_answered = match method {
                Method::Http => {
                    let mut commands = state.daemons.values().map(|(command, _)| command);
                    state.resolves(&name)
                        && commands.all(|command| command.challenges.get(url) == Some(&answer(url)))
                }
                Method::Dns => state.zones.proves(&name, &answer(url)),
            };
            state.order(url).step = if is_answered {
                Ok(Step::Finalize)
            } else {
                Err(HttpsError::Refused("no answer".into()))
            };
            Ok(())
        })
        .await
    }

    async fn finalize(&self, _: &AcmeAccount, url: &str, request: &[u8]) -> Result<()> {
        self.request(|mut state, now| {
            state.order(url).step = Ok(Step::Issued(sign(request, now)));
            Ok(())
        })
        .await
    }

    async fn window(&self, _: &AcmeAccount, chain: &str) -> Result<Window> {
        let times = self.request(|state, _| state.windows.get(chain).cloned()).await;
        Ok(Window {
            times: times.ok_or(HttpsError::Refused("unknown".into()))?,
            ask_again_seconds: 6 * HOUR,
        })
    }

    async fn check(&self, name: &str, _: &str) -> Option<CheckProblem> {
        self.request(|state, _| {
            (state.is_behind_nat || !state.resolves(name)).then(|| CheckProblem {
                address: Some(ADDRESS.into()),
                is_other_server: false,
                text: "port 80 is closed".into(),
            })
        })
        .await
    }
}

#[async_trait::async_trait]
impl Nodes for Outside {
    async fn proxy(
        &self,
        id: &str,
        command: ProxyCommand,
        file: Bytes,
    ) -> std::result::Result<(), Status> {
        if id == "slow" {
            sleep(10 * LATENCY).await;
        }
        let mut state = self.state.lock();
        if state.are_daemons_away {
            return Err(Status::unavailable("no link"));
        } else if state.closed.contains(&command.probe_address) {
            return Err(Status::aborted("connection refused"));
        } else if !command.probe_address.is_empty() {
            return Ok(());
        }
        state.commands += 1;
        let (last, stored) = state.daemons.entry(id.into()).or_default();
        if !file.is_empty() {
            *stored = file;
        } else if last.file_digest != command.file_digest {
            return Err(Status::not_found("another file"));
        }
        *last = command;
        Ok(())
    }

    fn ended_links(&self) -> BoxStream<'static, Arc<str>> {
        let (sender, ended) = mpsc::unbounded();
        self.state.lock().ended_links = Some(sender);
        ended.boxed()
    }
}
