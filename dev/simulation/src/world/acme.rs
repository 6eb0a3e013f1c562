//! A CA that is slow, and loses requests and responses. It validates at one of the running proxies,
//! as if each name had the addresses of all of them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt as _, seq::IteratorRandom as _};
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair, date_time_ymd};
use skep_https::{
    HttpsError,
    simulated::{Authority, CheckProblem, Method, Step, Window},
};
use skep_proto::skep::AcmeAccount;
use tokio::time::sleep;
use tonic::async_trait;

use super::proxies::ProxyNode;
use crate::timeline;

type Result<T> = std::result::Result<T, HttpsError>;

/// The name that has no DNS record.
pub const UNKNOWN_NAME: &str = "unknown.example.org";

pub struct SimulatedCa {
    /// The proxy of each worker.
    pub nodes: Vec<ProxyNode>,
    /// From this time on it is only slow, so that the swarm can converge.
    pub fails_until: Duration,
    pub orders: Mutex<Vec<Order>>,
    /// How often the operator has asked for a renewal of each name, whatever the answer.
    pub renewals: Mutex<BTreeMap<String, usize>>,
}

pub struct Order {
    pub name: String,
    pub step: Result<Step>,
}

impl SimulatedCa {
    /// The managers that start from now on use it.
    pub fn start(workers: usize, fails_until: Duration) -> Arc<SimulatedCa> {
        let nodes = (0..workers).map(|_| ProxyNode::default()).collect();
        let (orders, renewals) = Default::default();
        let ca = Arc::new(SimulatedCa { nodes, fails_until, orders, renewals });
        skep_https::simulated::set_authority(ca.clone());
        ca
    }

    async fn request<T>(&self, handle: impl FnOnce(&mut Vec<Order>) -> Result<T>) -> Result<T> {
        let latency = || sleep(Duration::from_millis(rand::rng().random_range(10..400)));
        let arrives = || {
            if timeline::now() < self.fails_until && rand::rng().random_bool(0.02) {
                return Err(HttpsError::Unavailable("the connection to the CA was reset".into()));
            }
            Ok(())
        };
        latency().await;
        arrives()?;
        let response = handle(&mut self.orders.lock());
        latency().await;
        arrives().and(response)
    }

    fn is_answered(&self, name: &str, token: &str, answer: &str) -> bool {
        let listening = self.nodes.iter().filter(|node| node.state().is_listening);
        let asked = listening.choose(&mut rand::rng()).filter(|_| name != UNKNOWN_NAME);
        asked.is_some_and(|node| node.state().challenges.get(token).is_some_and(|at| at == answer))
    }
}

/// The URL of an order is its index.
fn find<'o>(orders: &'o mut [Order], url: &str) -> &'o mut Order {
    &mut orders[url.parse::<usize>().expect("the CA has made this URL")]
}

fn sign(request: &[u8], url: &str) -> std::result::Result<String, rcgen::Error> {
    let mut request = CertificateSigningRequestParams::from_der(&request.into())?;
    // By default it follows from the key, which differs between two runs of a seed.
    request.params.serial_number = Some(url.as_bytes().to_vec().into());
    // Each history is on the 15th of January.
    request.params.not_before = date_time_ymd(2027, 1, 14);
    request.params.not_after = date_time_ymd(2027, 4, 14);
    let issuer = Issuer::new(
        CertificateParams::default(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
    );
    Ok(request.signed_by(&issuer)?.pem())
}

#[async_trait]
impl Authority for SimulatedCa {
    async fn order(&self, _: &AcmeAccount, name: &str, _: Option<&str>) -> Result<String> {
        self.request(|orders| {
            let url = orders.len().to_string();
            timeline::record("ca", format_args!("order {url} for {name}"));
            let (token, answer) = (url.clone(), name.to_owned());
            let step = Ok(Step::Challenge { token, answer, is_validating: false });
            orders.push(Order { name: name.to_owned(), step });
            Ok(url)
        })
        .await
    }

    async fn poll(&self, _: &AcmeAccount, url: &str, _: Method) -> Result<Step> {
        self.request(|orders| find(orders, url).step.clone()).await
    }

    async fn validate(&self, _: &AcmeAccount, url: &str, _: Method) -> Result<()> {
        self.request(|orders| {
            let order = find(orders, url);
            if matches!(order.step, Ok(Step::Challenge { .. })) {
                let is_valid = self.is_answered(&order.name, url, &order.name);
                timeline::record("ca", format_args!("order {url} is valid: {is_valid}"));
                let refusal = HttpsError::Refused("the challenge has no answer".into());
                order.step = is_valid.then_some(Step::Finalize).ok_or(refusal);
            }
            Ok(())
        })
        .await
    }

    async fn finalize(&self, _: &AcmeAccount, url: &str, request: &[u8]) -> Result<()> {
        self.request(|orders| {
            let order = find(orders, url);
            if !matches!(order.step, Ok(Step::Finalize)) {
                return Err(HttpsError::Refused("the order is not ready".into()));
            }
            timeline::record("ca", format_args!("order {url} is issued"));
            let chain =
                sign(request, url).map_err(|error| HttpsError::Refused(error.to_string()))?;
            order.step = Ok(Step::Issued(chain));
            Ok(())
        })
        .await
    }

    async fn window(&self, _: &AcmeAccount, _: &str) -> Result<Window> {
        Err(HttpsError::Refused("the CA suggests no time".into()))
    }

    async fn check(&self, name: &str, token: &str) -> Option<CheckProblem> {
        let text = "the challenge has no answer".to_owned();
        (!self.is_answered(name, token, token)).then_some(CheckProblem {
            address: None,
            is_other_server: false,
            text,
        })
    }
}
