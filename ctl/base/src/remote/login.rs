//! `skep login`.

use std::{
    convert::Infallible,
    env,
    io::{self, IsTerminal as _},
    net::Ipv4Addr,
    sync::Arc,
    time::Duration,
};

use axum::{extract::Request, http::StatusCode, response::IntoResponse as _};
use skep_ca::users::{CaDigest, UserToken};
use skep_client::sign_in::Attempt;
use skep_proto::skep::{GetSignInOptionsRequest, RecordSignInRequest};
use tokio::{net::TcpListener, sync::mpsc, time::timeout};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use super::{
    Credential, Managers, Remote, SignedIn,
    commands::grants_text,
    contexts::{Context, Contexts, LOCAL},
    exchange,
    ssh::SshHost,
};
use crate::{
    browser,
    errors::{Failure, one_line},
    input,
    output::Output,
    target::{TARGET_VARIABLES, token_variable},
};

/// How long the user may take to sign in at the identity provider.
pub(super) const BROWSER_TIMEOUT: Duration = Duration::from_secs(600);

/// Sign in to a remote swarm, and make it the current context
///
/// Without --provider, the token comes from SKEP_TOKEN or the standard input. An address with
/// ssh:// needs no token: it uses your ssh, and the control socket of that machine.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep login manager-1.example.org
  skep login ssh://root@manager-1.example.org
  skep login --provider corp --name production 192.0.2.1")]
pub struct Login {
    /// Sign in with a browser at this identity provider
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// Digest of the swarm's CA for users, as 'skep whoami' shows it on a manager; a token has it
    #[arg(long, env = "SKEP_CA", value_name = "DIGEST")]
    ca: Option<CaDigest>,
    /// Name of the context [default: the host]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Port in the redirect URI, http://127.0.0.1:PORT/signin
    #[arg(long, value_name = "PORT", default_value_t = 8378)]
    callback_port: u16,
    /// Only print the link to the provider
    #[arg(long)]
    no_browser: bool,
    /// Print a code to enter in a browser on any machine, as over SSH
    #[arg(long, requires = "provider")]
    device: bool,
    /// Address of a manager, or several with commas, or ssh://[USER@]HOST[:PORT]
    #[arg(value_name = "HOST[:PORT]")]
    managers: String,
}

fn check_name(name: &str) -> Result<(), Failure> {
    if name == LOCAL || name.is_empty() {
        return Err(Failure::Usage(format!(
            "a context cannot be called {name:?}; choose another --name"
        )));
    }
    Ok(())
}

/// Stores a context, and makes it the current one.
fn make_current(name: &str, context: Context) -> Result<(), Failure> {
    let mut all = Contexts::read()?;
    all.contexts.insert(name.to_owned(), context);
    name.clone_into(&mut all.current);
    all.write()?;
    for variable in TARGET_VARIABLES {
        if env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            eprintln!(
                "Warning: {variable} is set and overrides the current context; unset it, or use --context"
            );
        }
    }
    Ok(())
}

/// A context for an `ssh://` address that is not stored yet.
pub struct SshLogin {
    name: String,
    url: String,
}

impl SshLogin {
    /// Fails if the context cannot have this name. Without one, it is named after the host.
    pub fn prepare(host: &SshHost, name: Option<String>) -> Result<SshLogin, Failure> {
        let name = name.unwrap_or_else(|| host.host.clone());
        check_name(&name)?;
        if Contexts::read()?.contexts.get(&name).is_some_and(|known| !known.token.is_empty()) {
            return Err(Failure::Usage(one_line(&format!(
                "context {name} has a token, which would be lost; choose another --name"
            ))));
        }
        Ok(SshLogin { name, url: host.url.clone() })
    }

    /// Makes it the current context, and returns its name.
    pub fn store(self) -> Result<String, Failure> {
        make_current(&self.name, Context { addresses: vec![self.url], ..Context::default() })?;
        Ok(self.name)
    }
}

impl Login {
    pub async fn run(self, limit: Duration) -> Result<(), Failure> {
        if let Some(host) = SshHost::parse(&self.managers)? {
            return self.with_ssh(host, limit).await;
        }

        // The context gets the given name, or that of a context with these addresses, or the
        // host's.
        let managers = Managers::parse(&self.managers)?;
        let addresses = managers.all();
        let known =
            Contexts::read()?.contexts.into_iter().find(|(name, context)| match &self.name {
                Some(given) => given == name,
                None => context.addresses == addresses,
            });
        let host = addresses[0].rsplit_once(':').map_or("", |(host, _)| host);
        let name = self
            .name
            .clone()
            .or_else(|| Some(known.as_ref()?.0.clone()))
            .unwrap_or_else(|| host.to_owned());
        check_name(&name)?;

        let credential = match &self.provider {
            None => Credential::parse(&read_token()?, self.ca.clone())?,
            Some(provider) => {
                let ca = match self.ca.clone().or_else(|| known?.1.ca.parse().ok()) {
                    Some(ca) => ca,
                    None => confirmed_ca(&managers, limit).await?,
                };
                Credential::Token(self.with_browser(&managers, &ca, provider, limit).await?)
            }
        };

        let is_new_sign_in = self.provider.is_none() && matches!(credential, Credential::Token(_));
        let SignedIn { connection, token, identity } =
            Remote { managers, credential, context: None }.sign_in(limit).await?;
        if is_new_sign_in {
            let request = connection.request(RecordSignInRequest::default());
            connection
                .authentication()
                .record_sign_in(request)
                .await
                .map_err(Failure::call("sign in"))?;
        }

        let (user, ca) = (identity.name.clone(), token.ca().to_string());
        let token = token.expose().to_owned();
        make_current(&name, Context { addresses, managers: identity.managers, user, token, ca })?;
        Output::stdout().line(format!(
            "Signed in as {} ({}). The current context is {name}.",
            identity.name,
            grants_text(&identity.grants)
        ))
    }

    async fn with_ssh(self, host: SshHost, limit: Duration) -> Result<(), Failure> {
        if self.provider.is_some() {
            return Err(Failure::Usage("ssh signs you in, so leave out --provider".into()));
        }
        let login = SshLogin::prepare(&host, self.name)?;
        host.open("skep", limit).await?.status().await?;
        let name = login.store()?;
        Output::stdout().line(format!("Connected through ssh. The current context is {name}."))
    }

    async fn with_browser(
        &self,
        managers: &Managers,
        ca: &CaDigest,
        provider: &str,
        limit: Duration,
    ) -> Result<UserToken, Failure> {
        let connection = managers.connect(Some(ca), limit).await?;
        if self.device {
            return super::device::sign_in(&connection, provider).await;
        }

        // The provider redirects the browser to this local port.
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.callback_port)).await.map_err(
            |error| {
                Failure::Invalid(format!(
                    "cannot listen on port {}: {error}; choose another --callback-port",
                    self.callback_port
                ))
            },
        )?;
        let attempt = Arc::new(Attempt::new(
            provider.to_owned(),
            format!("http://{}/signin", listener.local_addr()?),
        ));

        let reply = connection
            .authentication()
            .get_sign_in_url(connection.request(attempt.url_request()))
            .await;
        let url = reply.map_err(Failure::call("sign in"))?.into_inner().url;
        eprintln!("Sign in at {}", one_line(&url));
        if env::var_os("SSH_CONNECTION").is_some() {
            eprintln!("If your browser is on another machine, press Ctrl-C and add --device.");
        }
        if !self.no_browser {
            browser::open(&url);
        }

        let query =
            timeout(BROWSER_TIMEOUT, returned(listener, attempt.clone())).await.ok().flatten();
        let query = query
            .ok_or_else(|| Failure::Invalid("the browser did not return; try again".to_owned()))?;
        exchange(
            &connection,
            attempt
                .sign_in_request(&query)
                .map_err(|error| Failure::Invalid(one_line(&error.to_string())))?,
        )
        .await
    }
}

fn read_token() -> Result<Zeroizing<String>, Failure> {
    token_variable()
        .map_or_else(|| input::key("Token (or use --provider): ", skep_ca::users::TOKEN_PREFIX), Ok)
}

/// Asks a manager for its CA, and the person whether to trust it.
async fn confirmed_ca(managers: &Managers, limit: Duration) -> Result<CaDigest, Failure> {
    let connection = managers.connect(None, limit).await?;
    let reply = connection
        .authentication()
        .get_sign_in_options(connection.request(GetSignInOptionsRequest {}))
        .await;
    let digest = reply.map_err(Failure::call("sign in"))?.into_inner().ca_digest;
    let ca: CaDigest = digest
        .parse()
        .map_err(|_| Failure::Incomplete { doing: "sign in".to_owned(), missing: "CA" })?;
    let question =
        format!("The manager's CA is {ca}.\nIs that what 'skep whoami' shows on a manager? [y/N] ");
    if io::stdin().is_terminal() && input::confirmed(&question)? {
        Ok(ca)
    } else {
        Err(Failure::Invalid(format!(
            "the manager's CA is {ca}; if 'skep whoami' shows the same on a manager, give it with --ca"
        )))
    }
}

/// Waits for the identity provider to redirect the browser back, and returns the query string.
async fn returned(listener: TcpListener, attempt: Arc<Attempt>) -> Option<String> {
    let (sender, mut queries) = mpsc::channel(1);
    let stop = CancellationToken::new();
    let stopping = stop.clone();
    let answer = move |request: Request| {
        let query = request.uri().query().unwrap_or_default();
        let response = if attempt.is_own(query) && sender.try_send(query.to_owned()).is_ok() {
            stopping.cancel();
            "Continue in the terminal.".into_response()
        } else {
            StatusCode::NOT_FOUND.into_response()
        };
        std::future::ready(Ok::<_, Infallible>(response))
    };
    skep_listener::serve_with(answer, listener, stop).await;
    queries.recv().await
}
