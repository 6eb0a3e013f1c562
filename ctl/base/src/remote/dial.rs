//! Connects to whichever manager answers first, also when a connection is lost.

use std::{
    io,
    net::Ipv6Addr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use hyper_util::rt::TokioIo;
use rustls::{CertificateError, ClientConfig, pki_types::ServerName};
use skep_ca::users::{CaDigest, USER_ALPN, client_config};
use skep_input::InvalidValue;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    connect::{Connection, endpoint},
    errors::{Failure, one_line},
};

/// The port on which managers listen, unless they are told another.
pub const MANAGER_PORT: u16 = 2377;

/// Timeout of a connection with its handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The head start of each manager over the next one.
const NEXT_DELAY: Duration = Duration::from_millis(200);

/// The addresses of a swarm's managers, in the order in which they are tried. Clones share them.
#[derive(Clone)]
pub(super) struct Managers(Arc<Mutex<Vec<String>>>);

/// `HOST:PORT` from what people write.
pub fn address(text: &str) -> Result<String, InvalidValue> {
    let text = text.trim();
    let bare = ["tcp://", "https://"]
        .iter()
        .find_map(|scheme| text.strip_prefix(scheme))
        .unwrap_or(text)
        .trim_end_matches('/');
    let whole = match bare.rsplit_once(':') {
        _ if bare.parse::<Ipv6Addr>().is_ok() => format!("[{bare}]:{MANAGER_PORT}"),
        Some((_, port)) if !port.ends_with(']') => bare.to_owned(),
        _ => format!("{bare}:{MANAGER_PORT}"),
    };
    let is_valid = whole
        .parse::<axum::http::uri::Authority>()
        .is_ok_and(|uri| uri.port().is_some() && !uri.host().is_empty())
        && !whole.contains('@');
    is_valid.then_some(whole).ok_or_else(|| {
        InvalidValue::new(format!(
            "{text:?} is not the address of a manager; write HOST or HOST:PORT"
        ))
    })
}

impl Managers {
    pub fn parse(addresses: &str) -> Result<Managers, Failure> {
        let all = addresses
            .trim_end_matches(',')
            .split(',')
            .map(address)
            .collect::<Result<_, _>>()
            .map_err(|error| Failure::Usage(error.to_string()))?;
        Ok(Managers(Arc::new(Mutex::new(all))))
    }

    pub fn all(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn add(&self, addresses: &[String]) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let new: Vec<String> =
            addresses.iter().filter(|addr| !all.contains(addr)).cloned().collect();
        all.extend(new);
    }

    /// Connects to the managers. Their certificates are verified only if `ca` gives the digest of
    /// the CA.
    pub async fn connect(
        &self,
        ca: Option<&CaDigest>,
        limit: Duration,
    ) -> Result<Connection, Failure> {
        let (managers, tls) = (self.clone(), client_config(ca));
        let unreachable = |error: io::Error| Failure::NoManager(one_line(&error.to_string()));
        // Opened by hand: the transport would hide why it failed.
        let mut first = Some(dial_any(self.all(), tls.clone()).await.map_err(unreachable)?);
        let connector = tower::service_fn(move |_| {
            let (opened, addresses, tls) = (first.take(), managers.all(), tls.clone());
            async move {
                match opened {
                    Some(stream) => Ok(TokioIo::new(stream)),
                    None => dial_any(addresses, tls).await.map(TokioIo::new),
                }
            }
        });
        let channel = endpoint()
            .connect_with_connector(connector)
            .await
            .map_err(|error| unreachable(io::Error::other(error)))?;
        Ok(Connection::new(channel, limit))
    }
}

async fn dial_any(
    addresses: Vec<String>,
    tls: Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let attempt = |(turn, addr): (u32, String)| {
        let tls = tls.clone();
        async move {
            sleep(NEXT_DELAY * turn).await;
            let dialled = timeout(CONNECT_TIMEOUT, dial(&addr, tls))
                .await
                .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            dialled.map_err(|error| format!("{addr}: {}", explained(&error)))
        }
    };
    let (mut attempts, mut errors) =
        ((0..).zip(addresses).map(attempt).collect::<FuturesUnordered<_>>(), Vec::new());
    while let Some(dialled) = attempts.next().await {
        match dialled {
            Ok(stream) => return Ok(stream),
            Err(error) => errors.push(error),
        }
    }
    Err(io::Error::other(errors.join("; ")))
}

async fn dial(addr: &str, tls: Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(addr).await?;
    tcp.set_nodelay(true)?;
    skep_ca::tcp_timeout::set(&tcp)?;
    // The CA decides, not the name. A proxy that routes by name needs it.
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(tls).connect(name, tcp).await?;
    if stream.get_ref().1.alpn_protocol() == Some(USER_ALPN) {
        Ok(stream)
    } else {
        Err(io::Error::other(
            "it accepts no users; create one with 'skep user create' on a manager",
        ))
    }
}

fn explained(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is not from the CA of your token: it is in another swarm, is older, or is still starting".to_owned()
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_write_them() {
        for (text, expected) in [
            (" m1 ", "m1:2377"),
            ("tcp://m1:1", "m1:1"),
            ("https://m1/", "m1:2377"),
            ("2001:db8::1", "[2001:db8::1]:2377"),
            ("[::1]", "[::1]:2377"),
            ("[::1]:5", "[::1]:5"),
        ] {
            assert_eq!(address(text).as_deref(), Ok(expected));
        }
        for text in ["", "ssh://m1", "me@m1", "m1:port", "unix:///run/skep/control.sock"] {
            assert!(address(text).is_err(), "{text}");
        }
    }
}
