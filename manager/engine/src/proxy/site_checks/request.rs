//! One request to the proxy. All calls block. Of the answer, only the status is kept.

use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use rustls::{AlertDescription, ClientConnection, StreamOwned, pki_types::ServerName};
use skep_objects::https::{check_path, host_name};
use skep_proto::skep::{SiteCheck, SiteFailure, site_check::Certificate, site_failure::Fault};

use super::certificate;

/// The timeout for a site's response. Visitors wait about this long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The proxy is on this machine, or on another node behind an ingress port.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The rest of a small page is read, so that the application logs no broken connection.
const BODY_TIMEOUT: Duration = Duration::from_millis(500);
const BODY_BYTES_MAX: usize = 128 << 10;
const FAILED_STATUSES: [u32; 4] = [500, 502, 503, 504];
const NOT_FOUND: u32 = 404;
const BAD_GATEWAY: u32 = 502;
/// The timeout for opening a connection. It equals the proxy's own.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
const USER_AGENT: &str = "skep-site-check";

pub type Stream = StreamOwned<ClientConnection, TcpStream>;

/// Connects to the published port, if a TLS server answers there. If the port lacks its NAT rule,
/// the engine itself accepts the connection and then stays silent.
pub fn connect_published(addr: SocketAddr, name: &str) -> Option<Stream> {
    let name = ServerName::try_from(name.to_owned()).ok()?;
    let mut stream = connect(addr, name, HANDSHAKE_TIMEOUT).ok()?;
    // A TLS error is an answer. The connection keeps it, and returns it again for the request.
    let is_silent = stream
        .conn
        .complete_io(&mut stream.sock)
        .is_err_and(|error| error.get_ref().is_none_or(|inner| !inner.is::<rustls::Error>()));
    stream.sock.set_read_timeout(Some(ANSWER_TIMEOUT)).ok()?;
    (!is_silent).then_some(stream)
}

/// Requests the site, and returns its failure, if any. Without an open connection, the request goes
/// to `port` on the loopback address.
pub fn failure(connected: Option<Stream>, port: u16, check: &SiteCheck) -> Option<SiteFailure> {
    // They become part of the request, so the leader's word is not enough.
    let (name, path) = (host_name(&check.name).ok()?, check_path(&check.path).ok()??);
    let server_name = ServerName::try_from(name.clone()).ok()?;
    let failed = |fault: Fault, status: u32| SiteFailure {
        name: check.name.clone(),
        service_id: check.service_id.clone(),
        fault: fault.into(),
        status,
    };
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let answer = connected
        .map_or_else(|| connect(loopback, server_name.clone(), ANSWER_TIMEOUT), Ok)
        .and_then(|mut stream| Ok((get(&mut stream, &name, &path)?, stream)));
    let (status, stream) = match answer {
        Ok(answer) => answer,
        Err(error) => return fault_of(&error, check).map(|fault| failed(fault, 0)),
    };
    if FAILED_STATUSES.contains(&status) {
        return Some(failed(Fault::Status, status));
    }
    if are_unreachable(&check.task_addresses) {
        return Some(failed(Fault::Status, BAD_GATEWAY));
    }
    let is_judged = match check.certificate() {
        Certificate::Unchecked => false,
        Certificate::Stored => true,
        // Traefik answers so for a router that is only on other entry points.
        Certificate::Other | Certificate::OfResolver => status != NOT_FOUND,
    };
    let chain = stream.conn.peer_certificates().filter(|_| is_judged)?;
    certificate::fault(chain, &server_name, SystemTime::now()).map(|fault| failed(fault, status))
}

/// Returns whether none of the tasks accepts a connection. The proxy answers 401 or 403 without
/// contacting the service, which would hide that authorized clients get 502.
fn are_unreachable(task_addresses: &[String]) -> bool {
    let accepts = |text: &String| {
        let addr = text.parse::<SocketAddr>();
        addr.is_ok_and(|addr| TcpStream::connect_timeout(&addr, DIAL_TIMEOUT).is_ok())
    };
    !task_addresses.is_empty() && !task_addresses.iter().any(accepts)
}

fn fault_of(error: &io::Error, check: &SiteCheck) -> Option<Fault> {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        None => Some(Fault::NoAnswer),
        Some(rustls::Error::AlertReceived(AlertDescription::UnrecognisedName)) => {
            (check.certificate() == Certificate::Stored).then_some(Fault::WrongName)
        }
        // The proxy may ask for a client's certificate, which its visitors have.
        Some(_) => None,
    }
}

fn connect(addr: SocketAddr, name: ServerName<'static>, timeout: Duration) -> io::Result<Stream> {
    // The certificate is judged later, so that a wrong one does not hide the status.
    let mut config = skep_ca::tls::unverified_client_config();
    Arc::make_mut(&mut config).alpn_protocols = vec![b"http/1.1".to_vec()];
    let tcp = TcpStream::connect_timeout(&addr, timeout)?;
    tcp.set_nodelay(true)?;
    tcp.set_read_timeout(Some(timeout))?;
    tcp.set_write_timeout(Some(timeout))?;
    Ok(StreamOwned::new(ClientConnection::new(config, name).map_err(io::Error::other)?, tcp))
}

/// Returns the status.
fn get(stream: &mut Stream, name: &str, path: &str) -> io::Result<u32> {
    // Otherwise an error of the handshake would look like a closed connection.
    stream.conn.process_new_packets().map_err(io::Error::other)?;
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {name}\r\nUser-Agent: {USER_AGENT}\r\nAccept: */*\r\n\
         Connection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes())?;
    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start)?;
    let status = str::from_utf8(&start).ok().and_then(|text| text.split_once(' ')?.1.parse().ok());

    stream.sock.set_read_timeout(Some(BODY_TIMEOUT))?;
    let (began, mut buffer, mut total) = (Instant::now(), vec![0; 16 << 10], 0);
    while total < BODY_BYTES_MAX && began.elapsed() < BODY_TIMEOUT {
        let Ok(count @ 1..) = stream.read(&mut buffer) else { break };
        total += count;
    }
    status.ok_or_else(|| ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        net::TcpListener,
    };

    use rustls::{ServerConfig, ServerConnection, pki_types::PrivateKeyDer};

    use super::*;

    /// Answers one request with a certificate for `name`, and returns the request's lines.
    fn serve(listener: &TcpListener, name: &str, status: u32) -> Vec<String> {
        let key = rcgen::KeyPair::generate().unwrap();
        let params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
        let chain = vec![params.self_signed(&key).unwrap().der().clone()];
        let config = ServerConfig::builder_with_provider(skep_ca::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()))
            .unwrap();
        let connection = ServerConnection::new(Arc::new(config)).unwrap();
        let mut stream = StreamOwned::new(connection, listener.accept().unwrap().0);
        let lines = BufReader::new(&mut stream).lines().map(Result::unwrap);
        let request = lines.take_while(|line| !line.is_empty()).collect();
        stream.write_all(format!("HTTP/1.1 {status} X\r\n\r\n").as_bytes()).unwrap();
        stream.flush().unwrap();
        request
    }

    #[test]
    fn the_status_and_the_certificate_are_judged() {
        let default = "a.b.traefik.default";
        for (certificate, served, status, expected) in [
            (Certificate::Stored, "a.org", 200, None),
            (Certificate::Stored, "a.org", 302, None),
            (Certificate::Stored, "a.org", 401, None),
            (Certificate::Stored, "a.org", 502, Some(Fault::Status)),
            (Certificate::Stored, default, 404, Some(Fault::DefaultCertificate)),
            (Certificate::Other, default, 200, Some(Fault::DefaultCertificate)),
            (Certificate::Other, default, 404, None),
            (Certificate::Unchecked, default, 200, None),
            (Certificate::Unchecked, default, 503, Some(Fault::Status)),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let addr = listener.local_addr().unwrap();
            let server = std::thread::spawn(move || serve(&listener, served, status));
            let check = SiteCheck {
                name: "a.org".into(),
                path: "/up?a=b".into(),
                certificate: certificate.into(),
                ..Default::default()
            };
            let connected = connect_published(addr, "a.org");
            let fault = failure(connected, 0, &check).map(|failure| failure.fault());
            assert_eq!(fault, expected, "{certificate:?} {served} {status}");
            let expected = ["GET /up?a=b HTTP/1.1", "Host: a.org", "User-Agent: skep-site-check"];
            assert_eq!(server.join().unwrap()[..3], expected);
        }
    }

    #[test]
    fn behind_a_password_one_task_must_accept_connections() {
        let task = TcpListener::bind("127.0.0.1:0").unwrap();
        let (open, closed) = (task.local_addr().unwrap().to_string(), "127.0.0.1:0".to_owned());
        assert!(!are_unreachable(&[]));
        assert!(!are_unreachable(&[closed.clone(), open]));
        assert!(are_unreachable(&[closed]));
    }

    #[test]
    fn a_published_port_that_only_accepts_is_not_the_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        std::thread::spawn(move || drop(listener.accept()));
        assert!(connect_published(addr, "a.org").is_none());
    }

    #[test]
    fn a_refused_name_at_the_published_port_is_a_fault_of_the_certificate() {
        const UNRECOGNIZED_NAME_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let mut client = listener.accept().unwrap().0;
            client.write_all(&UNRECOGNIZED_NAME_ALERT).unwrap();
            io::copy(&mut client, &mut io::sink())
        });
        let mut check = SiteCheck { name: "a.org".into(), path: "/".into(), ..Default::default() };
        check.set_certificate(Certificate::Stored);
        let found = failure(connect_published(addr, "a.org"), 0, &check);
        assert_eq!(found.unwrap().fault(), Fault::WrongName);
    }

    #[test]
    fn a_closed_connection_is_no_answer() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || drop(listener.accept()));
        let check = SiteCheck { name: "a.org".into(), path: "/".into(), ..Default::default() };
        assert_eq!(failure(None, port, &check).unwrap().fault(), Fault::NoAnswer);
    }
}
