//! A swarm that is reached over the network, as a user.
//!
//! `dial` connects to any of its managers, `contexts` remembers swarms, `login` adds one, and
//! `commands` has `skep context`, `logout` and `whoami`. `ssh` reaches the control socket of one
//! machine instead, and `ssh_script` runs scripts there.

pub mod commands;
pub(crate) mod contexts;
mod device;
mod dial;
pub mod login;
pub mod ssh;
mod ssh_process;
pub mod ssh_script;
mod ssh_start;

use std::{env, time::Duration};

use skep_ca::users::{CaDigest, UserToken};
use skep_client::channel::OnBehalfOf;
use skep_proto::skep::{GetIdentityRequest, GetIdentityResponse, SignInRequest, SignInResponse};
use tonic::{Response, Status};
use zeroize::Zeroizing;

pub use self::dial::{MANAGER_PORT, address};
use self::{contexts::Contexts, dial::Managers};
use crate::{connect::Connection, errors::Failure, target::TOKEN_VARIABLE};

/// Holds the digest of the CA, which an ID token lacks.
const CA_VARIABLE: &str = "SKEP_CA";
pub(crate) const JOIN_TOKEN_PREFIX: &str = "SWMTKN-";
/// The beginning of a JSON object in base64.
const ID_TOKEN_PREFIX: &str = "eyJ";

/// How a user authenticates, and which CA verifies the managers.
#[derive(Clone)]
pub enum Credential {
    Token(UserToken),
    IdToken(Zeroizing<String>, CaDigest),
}

impl Credential {
    /// Reads a token of either kind.
    pub fn parse(text: &str, ca: Option<CaDigest>) -> Result<Credential, Failure> {
        let text = text.trim();
        if text.starts_with(JOIN_TOKEN_PREFIX) {
            return Err(Failure::Invalid(
                "this is a join token for nodes; 'skep user token' creates one for a user"
                    .to_owned(),
            ));
        }
        if !text.starts_with(ID_TOKEN_PREFIX) {
            return text
                .parse()
                .map(Credential::Token)
                .map_err(|why: &str| Failure::Invalid(why.to_owned()));
        }
        let of_variable = || env::var(CA_VARIABLE).unwrap_or_default().parse();
        let ca = ca
            .map_or_else(of_variable, Ok)
            .map_err(|why| Failure::Usage(format!("an ID token needs {CA_VARIABLE}: {why}")))?;
        Ok(Credential::IdToken(Zeroizing::new(text.to_owned()), ca))
    }

    fn ca(&self) -> CaDigest {
        match self {
            Credential::Token(token) => token.ca(),
            Credential::IdToken(_, ca) => ca.clone(),
        }
    }
}

/// The managers of a swarm, and a credential for it.
#[derive(Clone)]
pub struct Remote {
    managers: Managers,
    credential: Credential,
    /// The context that it comes from.
    context: Option<String>,
}

impl std::fmt::Debug for Remote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Remote({:?})", self.managers.all())
    }
}

/// A connection on which a user has signed in.
struct SignedIn {
    connection: Connection,
    token: UserToken,
    identity: GetIdentityResponse,
}

impl Remote {
    /// `addresses` are separated by commas.
    pub fn new(addresses: &str, credential: Credential) -> Result<Remote, Failure> {
        Ok(Remote { managers: Managers::parse(addresses)?, credential, context: None })
    }

    /// Returns a copy of this remote whose credential is `text`, the value of the token's
    /// environment variable.
    pub(crate) fn with_token(&self, text: &str) -> Result<Remote, Failure> {
        let credential =
            Credential::parse(text, Some(self.credential.ca())).map_err(invalid_variable)?;
        Ok(Remote { credential, ..self.clone() })
    }

    /// Connects to the first manager that answers. From it the connection learns of the others.
    pub async fn open(&self, timeout: Duration) -> Result<Connection, Failure> {
        let SignedIn { connection, identity, .. } = self.sign_in(timeout).await?;
        if let Some(name) = &self.context {
            // The command does not depend on it.
            let _ = Contexts::remember_managers(name, identity.managers);
        }
        Ok(connection)
    }

    async fn sign_in(&self, timeout: Duration) -> Result<SignedIn, Failure> {
        let connection = self.managers.connect(Some(&self.credential.ca()), timeout).await?;
        let token = match &self.credential {
            Credential::Token(token) => token.clone(),
            Credential::IdToken(token, _) => {
                exchange(
                    &connection,
                    SignInRequest { id_token: token.to_string(), ..Default::default() },
                )
                .await?
            }
        };
        let connection =
            connection.on_behalf_of(&OnBehalfOf { token: Some(token.clone()), browser: None });
        let identity = identity(&connection).await?;
        self.managers.add(&identity.managers);
        Ok(SignedIn { connection, token, identity })
    }
}

/// Parses the value of the token variable, or exchanges it if it is an ID token. For connections
/// that need no CA.
pub(crate) async fn token_for_socket(
    connection: &Connection,
    text: &str,
) -> Result<UserToken, Failure> {
    if text.starts_with(ID_TOKEN_PREFIX) {
        return exchange(
            connection,
            SignInRequest { id_token: text.to_owned(), ..Default::default() },
        )
        .await;
    }
    text.parse().map_err(invalid_variable)
}

fn invalid_variable(why: impl std::fmt::Display) -> Failure {
    Failure::Invalid(format!("{TOKEN_VARIABLE}: {why}"))
}

/// Exchanges a provider's proof for a token of the swarm.
async fn exchange(connection: &Connection, request: SignInRequest) -> Result<UserToken, Failure> {
    token_of(connection.authentication().sign_in(connection.request(request)).await)
}

fn token_of(reply: Result<Response<SignInResponse>, Status>) -> Result<UserToken, Failure> {
    let reply = reply.map_err(Failure::call("sign in"))?;
    reply
        .get_ref()
        .token
        .parse()
        .map_err(|_| Failure::Incomplete { doing: "sign in".to_owned(), missing: "token" })
}

/// Asks the swarm as which user the connection is authenticated.
pub async fn identity(connection: &Connection) -> Result<GetIdentityResponse, Failure> {
    let reply =
        connection.authentication().get_identity(connection.request(GetIdentityRequest {})).await;
    Ok(reply.map_err(Failure::call("sign in"))?.into_inner())
}

/// Returns the caller's identity, or `None` if the caller is an administrator.
pub async fn restricted_user(
    connection: &Connection,
) -> Result<Option<GetIdentityResponse>, Failure> {
    let user = identity(connection).await?;
    Ok(Some(user).filter(|user| !user.may(skep_proto::roles::Permission::Administer, None)))
}
