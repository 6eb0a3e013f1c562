//! Which daemon a command talks to: that of a control socket, or any manager of a remote swarm.

use std::{
    env,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgMatches, parser::ValueSource};
use skep_client::channel::OnBehalfOf;
use zeroize::Zeroizing;

use crate::{
    connect::Connection,
    errors::Failure,
    remote::{
        self, Credential, JOIN_TOKEN_PREFIX, Remote,
        contexts::{Contexts, LOCAL},
        ssh::SshHost,
    },
};

/// Holds a token of a user, or the ID token of a pipeline.
pub(crate) const TOKEN_VARIABLE: &str = "SKEP_TOKEN";

/// The environment variables that select a daemon. They take precedence over the current context.
pub(crate) const TARGET_VARIABLES: [&str; 3] = ["SKEP_HOST", "SKEP_CONTEXT", "SKEP_SOCKET"];

/// The global options that choose the target.
#[derive(Clone, Debug, Default)]
pub struct Choice {
    socket: PathBuf,
    chosen: Chosen,
}

#[derive(Clone, Debug, Default)]
enum Chosen {
    Socket,
    Addresses(String),
    Context(String),
    #[default]
    CurrentContext,
}

/// The daemon or swarm that a command connects to.
#[derive(Clone, Debug)]
pub enum Target {
    Socket(PathBuf),
    /// The control socket of another machine.
    Ssh(SshHost),
    Remote(Remote),
}

/// Reads the token's environment variable. Returns `None` if it is unset or empty.
pub(crate) fn token_variable() -> Option<Zeroizing<String>> {
    let text = Zeroizing::new(env::var_os(TOKEN_VARIABLE)?.to_string_lossy().into_owned());
    // Some files of variables keep the quotes.
    let text = text.trim().trim_matches(['"', '\'']);
    (!text.is_empty()).then(|| Zeroizing::new(text.to_owned()))
}

/// Returns the value of the token's variable, unless it is empty or a join token. `skepd` reads
/// join tokens from a variable of the same name.
fn user_token_variable() -> Option<Zeroizing<String>> {
    let Some(text) = token_variable() else {
        // A pipeline's secret may be missing.
        if env::var_os(TOKEN_VARIABLE).is_some() {
            eprintln!("Warning: {TOKEN_VARIABLE} is empty, and counts as not set");
        }
        return None;
    };
    if text.starts_with(JOIN_TOKEN_PREFIX) {
        eprintln!(
            "Warning: {TOKEN_VARIABLE} has a join token for skepd, which gives or limits no rights here"
        );
        return None;
    }
    Some(text)
}

impl Choice {
    /// Options come before variables, and those before the current context.
    pub fn of(matches: &ArgMatches) -> Choice {
        let text = |name| matches.get_one::<String>(name).cloned().unwrap_or_default();
        let from = |source| match ["address", "context", "socket"]
            .into_iter()
            .find(|name| matches.value_source(name) == Some(source))?
        {
            "address" => Some(Chosen::Addresses(text("address"))),
            "context" => Some(Chosen::Context(text("context"))),
            _ => Some(Chosen::Socket),
        };
        let chosen = from(ValueSource::CommandLine).or_else(|| from(ValueSource::EnvVariable));
        Choice {
            socket: matches.get_one("socket").cloned().unwrap_or_default(),
            chosen: chosen.unwrap_or_default(),
        }
    }

    /// Reads the contexts and the token, as far as they are needed.
    pub fn target(self) -> Result<Target, Failure> {
        let name = match self.chosen {
            Chosen::Socket => LOCAL.to_owned(),
            Chosen::Addresses(addresses) => {
                if let Some(host) = SshHost::parse(&addresses)? {
                    return Ok(Target::Ssh(host));
                }
                let token = token_variable().ok_or_else(|| {
                    Failure::Usage(format!(
                        "a remote manager needs a token; set {TOKEN_VARIABLE}, or use 'skep login'"
                    ))
                })?;
                return Ok(Target::Remote(Remote::new(
                    &addresses,
                    Credential::parse(&token, None)?,
                )?));
            }
            Chosen::Context(name) => name,
            Chosen::CurrentContext => Contexts::read()?.current().to_owned(),
        };
        match name.as_str() {
            LOCAL => Ok(Target::Socket(self.socket)),
            name => Contexts::read()?.target(name),
        }
    }
}

impl Target {
    /// Connects, unless the daemon is too old. Every call then gets `timeout` as its deadline,
    /// unless the call says otherwise.
    pub async fn open(&self, timeout: Duration) -> Result<Connection, Failure> {
        self.open_as("skep", timeout).await
    }

    /// Connects like [`open`](Self::open), but sends this `user-agent`.
    pub async fn open_as(
        &self,
        user_agent: &'static str,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let connection = self.connect(user_agent, timeout).await?;
        connection.check_version().await?;
        Ok(connection)
    }

    /// Connects like [`open`](Self::open), but skips the version check. For commands that report on
    /// a daemon of any version.
    pub async fn open_any_version(&self, timeout: Duration) -> Result<Connection, Failure> {
        self.connect("skep", timeout).await
    }

    /// Connects. A token in the variable counts for every target.
    async fn connect(
        &self,
        user_agent: &'static str,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let given = user_token_variable();
        let connection = match (self, &given) {
            (Target::Remote(remote), None) => return remote.open(timeout).await,
            (Target::Remote(remote), Some(token)) => {
                return remote.with_token(token)?.open(timeout).await;
            }
            (Target::Socket(socket), _) => Connection::open_as(user_agent, socket, timeout).await?,
            (Target::Ssh(host), _) => host.open(user_agent, timeout).await?,
        };
        let Some(given) = given else { return Ok(connection) };
        let token = Some(remote::token_for_socket(&connection, &given).await?);
        Ok(connection.on_behalf_of(&OnBehalfOf { token, browser: None }))
    }

    /// Returns the control socket for a command that needs root on this machine. Fails if a user's
    /// token is set.
    pub fn socket_of_root(&self) -> Result<&Path, Failure> {
        let socket = self.socket()?;
        if user_token_variable().is_some() {
            return Err(Failure::Usage(format!(
                "this command cannot run with a user's token; unset {TOKEN_VARIABLE}"
            )));
        }
        Ok(socket)
    }

    /// Returns the control socket for a command about this machine. Fails if the target is remote.
    pub fn socket(&self) -> Result<&Path, Failure> {
        match self {
            Target::Socket(socket) => Ok(socket),
            Target::Remote(_) | Target::Ssh(_) => Err(Failure::Usage(format!(
                "this command is about one machine; run it there, with --context {LOCAL}"
            ))),
        }
    }
}
