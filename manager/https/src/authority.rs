//! The requests that leave the swarm. `acme` makes them, and tests have a CA in virtual time.

use std::ops::Range;

use skep_proto::skep::AcmeAccount;

use crate::error::Result;

/// What an order needs next.
#[derive(Clone, Debug)]
pub enum Step {
    /// The proxies must give this answer. Then the CA is asked to validate, unless it does already.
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
    async fn poll(&self, account: &AcmeAccount, url: &str) -> Result<Step>;
    async fn validate(&self, account: &AcmeAccount, url: &str) -> Result<()>;
    async fn finalize(&self, account: &AcmeAccount, url: &str, request: &[u8]) -> Result<()>;
    async fn window(&self, account: &AcmeAccount, chain: &str) -> Result<Window>;
    /// Requests a challenge as the CA will, and returns what is wrong. Its answer is the token.
    async fn check(&self, name: &str, token: &str) -> Option<String>;
}
