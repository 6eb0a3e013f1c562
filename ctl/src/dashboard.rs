//! `skep dashboard`: the swarm in the browser.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use skep_client::entrance::DASHBOARD_USER_AGENT;
use skep_ctl_base::{
    browser,
    connect::Connection,
    console,
    errors::{EXIT_USAGE, Failure},
    input,
    output::Output,
    target::Target,
};
use skep_dashboard::{Access, Hosts, Options, Password, Printed, PublicUrl, Skep};
use skep_listener::{
    serve_with,
    tls::{self, TlsListener},
};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

use crate::{command_line, commands};

/// Show the swarm in the browser, live
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep dashboard --read-only
  skep dashboard --users-only --url https://swarm.example.org
  skep dashboard --listen 0.0.0.0:8377 --tls-cert c.pem --tls-key k.pem --password-file p")]
pub struct Dashboard {
    /// Listen address; other addresses than loopback need TLS or --url, and a password or
    /// --users-only
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8377")]
    listen: SocketAddr,
    /// Offer no actions
    #[arg(long)]
    read_only: bool,
    /// Do not open the browser
    #[arg(long)]
    no_browser: bool,
    /// Certificate and intermediates, in PEM form
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate, in PEM form
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// File with the password, at least 12 characters; without it, a link that is printed gives
    /// access
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Let only users of the swarm sign in, with a token or a provider
    #[arg(long, conflicts_with = "password_file")]
    users_only: bool,
    /// Address by which browsers reach a reverse proxy in front of the dashboard
    #[arg(long, value_name = "URL")]
    url: Option<PublicUrl>,
}

impl Dashboard {
    /// Serves until the process is ended.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let has_links = self.password_file.is_none() && !self.users_only;
        let is_safe = (self.tls_cert.is_some()
            || self.url.as_ref().is_some_and(PublicUrl::is_https))
            && !has_links;
        if !self.listen.ip().is_loopback() && !is_safe {
            return Err(Failure::Usage(format!(
                "--listen {}: anyone who can reach it controls the swarm; add --tls-cert, --tls-key and --password-file, or use a \
                 loopback address. --users-only can replace the password, and behind a proxy --url https://… the certificate",
                self.listen
            )));
        }
        let refused = |error: tls::TlsError| Failure::Invalid(error.to_string());
        let (acceptor, hosts) = match (&self.tls_cert, &self.tls_key) {
            (Some(cert), Some(key)) => {
                let acceptor = tls::acceptor(cert, key, None).map_err(refused)?;
                // The first one is the server's own.
                let own = tls::certificates(cert).map_err(refused)?.swap_remove(0);
                (Some(acceptor), Hosts::Certificate(own))
            }
            _ => (None, Hosts::Loopback),
        };
        let hosts = self.url.clone().map_or(hosts, Hosts::Proxy);
        let (links, printed) = watch::channel(String::new());
        let access = match &self.password_file {
            None if self.users_only => Access::Users,
            None => Access::Links(links),
            Some(path) => {
                let text = input::text(path)?;
                let password = Password::new(skep_input::key_line(&text).unwrap_or_default());
                let refused = |e| Failure::Invalid(format!("{}: {e}", path.display()));
                Access::Password(password.map_err(refused)?)
            }
        };
        let connection = target.open_as(DASHBOARD_USER_AGENT, timeout).await?;
        let listener = TcpListener::bind(self.listen).await.map_err(|error| {
            let text =
                format!("cannot listen on {}: {error}; choose another --listen", self.listen);
            Failure::Invalid(text)
        })?;
        let address = listener.local_addr()?;
        let url = hosts.origin(&shown(address).to_string());
        let behind_proxy =
            if self.url.is_some() { format!(" (listening on {address})") } else { String::new() };
        let channel = connection.channel();
        let skep = Skep::new(move |words, uploads, user| {
            Ok(run_command(&connection.on_behalf_of(&user), words, uploads))
        });
        let options = Options { access, hosts, read_only: self.read_only, skep };
        let dashboard = skep_dashboard::Dashboard::start(channel, options);

        tokio::spawn(print_links(url, behind_proxy, printed, has_links, !self.no_browser));
        let answer = move |request| dashboard.clone().answer(request);
        // It has nothing to save, so it runs until a signal ends it.
        let forever = CancellationToken::new();
        match acceptor {
            None => serve_with(answer, listener, forever).await,
            Some(tls) => serve_with(answer, TlsListener::new(listener, tls), forever).await,
        }
        Ok(())
    }
}

/// Prints the address, and with links each one that is still unused.
async fn print_links(
    url: String,
    behind_proxy: String,
    mut links: watch::Receiver<String>,
    has_links: bool,
    opens_browser: bool,
) {
    let mut output = Output::stdout();
    if !has_links {
        // Standard output may be closed.
        let _ = output.line(format!("Dashboard: {url}{behind_proxy}"));
        return;
    }
    let mut is_first = true;
    loop {
        let link = format!("{url}/#{}", *links.borrow_and_update());
        let what = if is_first { "Dashboard" } else { "For another browser" };
        let _ = output.line(format!("{what}: {link}"));
        if is_first && opens_browser {
            browser::open(&link);
        }
        is_first = false;
        if links.changed().await.is_err() {
            return;
        }
    }
}

/// An address that works in a browser on this machine.
fn shown(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => ([127, 0, 0, 1], address.port()).into(),
        IpAddr::V6(ip) if ip.is_unspecified() => ([0, 0, 0, 0, 0, 0, 0, 1], address.port()).into(),
        _ => address,
    }
}

/// Runs the command of a page on this thread, over the dashboard's connection.
fn run_command(connection: &Connection, words: Vec<String>, uploads: console::Uploads) -> Printed {
    // The option keeps SKEP_TIMEOUT from being read again.
    let timeout = format!("--timeout={}ms", connection.timeout().as_millis());
    let words = ["skep".to_owned(), timeout].into_iter().chain(words).map(Into::into);
    let (code, captured) = console::capture_with(uploads, || match command_line::parse(words) {
        Ok(arguments) => command_line::block_on(commands::run_on(arguments, connection.clone())),
        Err(error) => {
            eprint!("{error}");
            EXIT_USAGE
        }
    });
    Printed::new(Some(code.into()), &captured.out, &captured.err)
}
