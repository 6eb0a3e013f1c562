//! `skep dashboard`: the swarm in the browser.

mod route;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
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
    Peer, serve_with,
    tls::{self, TlsListener},
};
use skep_objects::https::host_name;
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

use self::route::Route;
use crate::{command_line, commands};

const DEFAULT_PORT: u16 = 8377;

/// Show the swarm in the browser, live
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep dashboard --read-only
  skep dashboard --https swarm.example.org
  skep dashboard --users-only --url https://swarm.example.org
  skep dashboard --listen 0.0.0.0:8377 --tls-cert c.pem --tls-key k.pem --password-file p")]
pub struct Dashboard {
    /// Listen address; other addresses than loopback need TLS or --url, and a password or
    /// --users-only [default: 127.0.0.1:8377; with --https, port 8377 of all addresses]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Serve it under this host name through Skep's proxy, with a certificate; implies --users-only
    #[arg(
        long,
        value_name = "NAME",
        value_parser = host_name,
        conflicts_with_all = ["tls_cert", "tls_key", "password_file", "url"]
    )]
    https: Option<String>,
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
    pub async fn run(mut self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        if let Some(name) = &self.https {
            let url = format!("https://{name}").parse::<PublicUrl>();
            self.url = Some(url.map_err(|error| Failure::Usage(error.to_string()))?);
            self.users_only = true;
        }
        let has_links = self.password_file.is_none() && !self.users_only;
        self.check_listen(has_links)?;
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
        let route = match &self.https {
            Some(name) => Some(Route::new(&connection, name).await?),
            None => None,
        };
        let ip = route.as_ref().map_or(Ipv4Addr::LOCALHOST.into(), Route::default_listen_ip);
        let listen = self.listen.unwrap_or(SocketAddr::new(ip, DEFAULT_PORT));
        let listener = TcpListener::bind(listen).await.map_err(|error| {
            Failure::Invalid(format!("cannot listen on {listen}: {error}; choose another --listen"))
        })?;
        let address = listener.local_addr()?;
        let (acceptor, is_routed) =
            (route.as_ref().map(Route::acceptor).or(acceptor), route.is_some());
        if let Some(mut route) = route {
            route.set_listener(address)?;
            tokio::spawn(route.keep());
        }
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
        let answer = move |mut request: http::Request<_>| {
            if is_routed {
                // Only proxies can connect, so the address that they forward is trusted as that of
                // a proxy on this machine is.
                request.extensions_mut().insert(Peer(Some(Ipv4Addr::LOCALHOST.into())));
            }
            dashboard.clone().answer(request)
        };
        // The dashboard has nothing to save, so it runs until a signal ends it.
        let forever = CancellationToken::new();
        match acceptor {
            None => serve_with(answer, listener, forever).await,
            Some(tls) => serve_with(answer, TlsListener::new(listener, tls), forever).await,
        }
        Ok(())
    }

    fn check_listen(&self, has_links: bool) -> Result<(), Failure> {
        let Some(listen) = self.listen else { return Ok(()) };
        if self.https.is_some() && listen.ip().to_canonical().is_loopback() {
            return Err(Failure::Usage(format!(
                "--listen {listen}: the proxies cannot reach a loopback address; leave it out"
            )));
        }
        let has_tls = self.tls_cert.is_some() || self.url.as_ref().is_some_and(PublicUrl::is_https);
        if listen.ip().is_loopback() || has_tls && !has_links {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "--listen {listen}: anyone who can reach it controls the swarm; add --tls-cert, --tls-key and --password-file, or use a \
             loopback address. --users-only can replace the password, and behind a proxy --url https://… the certificate"
        )))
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
