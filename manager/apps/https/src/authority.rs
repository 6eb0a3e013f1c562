//! The requests that leave the swarm. `acme` makes them, and tests have a CA in virtual time.

use std::{net::IpAddr, ops::Range};

use skep_proto::skep::AcmeAccount;

use crate::error::Result;

/// How the swarm proves that it controls a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// HTTP-01: the proxies give the answer.
    Http,
    /// DNS-01: the answer is the value of a TXT record.
    Dns,
}

/// Why the leader's request for a name has not reached a proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckProblem {
    /// The address of the name that has failed, if it has any.
    pub address: Option<IpAddr>,
    /// Whether a server answers there, but not with the challenge.
    pub is_other_server: bool,
    /// Describes the problem, and how to fix it.
    pub text: String,
}

/// The next step of an ACME order.
#[derive(Clone, Debug)]
pub enum Step {
    /// The swarm publishes this answer. Then the CA is asked to validate, unless it does already.
    Challenge {
        token: String,
        answer: String,
        is_validating: bool,
    },
    Finalize,
    Wait,
    /// The chain, in PEM.
    Issued(String),
}

/// When the CA wants a certificate to be renewed (RFC 9773).
pub struct Window {
    pub times: Range<i64>,
    pub ask_again_seconds: i64,
}

#[async_trait::async_trait]
pub trait Authority: Send + Sync {
    /// Places an order, and returns its URL. `replaces` is the chain of the current certificate.
    async fn order(
        &self,
        account: &AcmeAccount,
        name: &str,
        replaces: Option<&str>,
    ) -> Result<String>;
    async fn poll(&self, account: &AcmeAccount, url: &str, method: Method) -> Result<Step>;
    async fn validate(&self, account: &AcmeAccount, url: &str, method: Method) -> Result<()>;
    async fn finalize(&self, account: &AcmeAccount, url: &str, request: &[u8]) -> Result<()>;
    async fn window(&self, account: &AcmeAccount, chain: &str) -> Result<Window>;
    /// Requests a challenge as the CA will, and returns what is wrong. Its answer is the token.
    async fn check(&self, name: &str, token: &str) -> Option<CheckProblem>;
}
