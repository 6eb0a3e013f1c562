//! `skep dashboard --https`: the route from the swarm's proxies to this process.
//!
//! The port is open to the network, so it takes only TLS connections with the certificate that the
//! route gives to the proxies. The keys of both sides are new at each start.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use rcgen::{CertifiedKey, KeyPair, generate_simple_self_signed};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_listener::tls::{self, TlsAcceptor};
use skep_objects::https::DASHBOARD_SERVER_NAME;
use skep_proto::skep::DashboardRoute;
use tokio::time::sleep;
use tonic::{Code, Status};

/// Several checks fit into the time after which another dashboard may take the name.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CLIENT_NAME: &str = "proxy.skep.invalid";

pub struct Route {
    connection: Connection,
    route: DashboardRoute,
    acceptor: TlsAcceptor,
    /// The address by which the other machines reach this one.
    advertised: IpAddr,
}

impl Route {
    pub async fn new(connection: &Connection, name: &str) -> Result<Route, Failure> {
        let advertised = connection.status().await?.advertise_addr.parse::<SocketAddr>();
        let advertised = advertised.map_err(|_| {
            let text = "--https needs a manager of a swarm on this machine; see 'skep status'";
            Failure::Invalid(text.into())
        })?;
        let (server, client) = (self_signed(DASHBOARD_SERVER_NAME)?, self_signed(CLIENT_NAME)?);
        let route = DashboardRoute {
            name: name.to_owned(),
            address: String::new(),
            server_certificate: server.cert.pem(),
            client_certificate: client.cert.pem(),
            client_key: client.signing_key.serialize_pem(),
        };
        let acceptor =
            tls::acceptor_for(client.cert.into(), server.cert.into(), server.signing_key.into());
        let acceptor = acceptor.map_err(no_keys)?;
        Ok(Route { connection: connection.clone(), route, acceptor, advertised: advertised.ip() })
    }

    pub fn acceptor(&self) -> TlsAcceptor {
        self.acceptor.clone()
    }

    /// All addresses, because behind NAT the machine does not have the advertised one.
    pub fn default_listen_ip(&self) -> IpAddr {
        if self.advertised.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        }
    }

    /// Points the route to a listener, unless the proxies could not reach that.
    pub fn set_listener(&mut self, listening: SocketAddr) -> Result<(), Failure> {
        self.route.address = address_for_proxies(listening, self.advertised)?.to_string();
        Ok(())
    }

    /// Keeps the route stored, and prints each change of its state. Never returns.
    pub async fn keep(self) {
        let mut printed = String::new();
        loop {
            let state = self.check().await.unwrap_or_else(failure);
            if state != printed {
                eprintln!("{}", one_line(&state));
                printed = state;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Sets the route if it is due, and returns its state as a sentence.
    async fn check(&self) -> Result<String, Status> {
        let DashboardRoute { name, address, .. } = &self.route;
        let request = || self.connection.request(self.route.clone());
        let mut certificates = self.connection.certificates();
        let reply = certificates.check_dashboard_route(request()).await?.into_inner();
        if !reply.other_address.is_empty() {
            let other = reply.other_address;
            return Ok(format!(
                "The dashboard at {other} has the name {name}. This one takes over when it stops."
            ));
        }
        if reply.must_set {
            for warning in certificates.set_dashboard_route(request()).await?.into_inner().warnings
            {
                eprintln!("Warning: {}", one_line(&warning));
            }
        }
        Ok(format!(
            "The proxies send the requests for {name} to {address}. A firewall must let them in."
        ))
    }
}

/// Chooses the address to which the proxies connect. It is written into a URL, so it cannot have an
/// IPv6 zone.
fn address_for_proxies(listening: SocketAddr, advertised: IpAddr) -> Result<SocketAddr, Failure> {
    let (advertised, port) = (advertised.to_canonical(), listening.port());
    let why = match listening.ip().to_canonical() {
        IpAddr::V4(ip) if ip.is_unspecified() && advertised.is_ipv6() => format!(
            "it takes only IPv4, and the proxies connect to {advertised}; write [::]:{port}, or \
             one address of this machine"
        ),
        IpAddr::V6(ip) if ip.is_unicast_link_local() => {
            "the proxies cannot reach a link-local address; leave it out".to_owned()
        }
        ip if ip.is_unspecified() => return Ok(SocketAddr::new(advertised, port)),
        ip => return Ok(SocketAddr::new(ip, port)),
    };
    Err(Failure::Usage(format!("--listen {listening}: {why}")))
}

fn failure(status: Status) -> String {
    if status.code() == Code::Unimplemented {
        return "Warning: the dashboard has no route while a stock manager leads; finish the takeover"
            .to_owned();
    }
    format!("Warning: {}; trying again", Failure::call("set the dashboard's route")(status))
}

fn self_signed(name: &str) -> Result<CertifiedKey<KeyPair>, Failure> {
    generate_simple_self_signed([name.to_owned()]).map_err(no_keys)
}

fn no_keys(error: impl std::error::Error) -> Failure {
    Failure::Invalid(format!("cannot create the keys for the proxies: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxies_get_an_address_at_which_the_dashboard_listens() {
        for (listening, advertised, expected) in [
            ("0.0.0.0:8377", "192.0.2.1", Some("192.0.2.1:8377")),
            ("[::]:8377", "192.0.2.1", Some("192.0.2.1:8377")),
            ("[::]:8377", "2001:db8::1", Some("[2001:db8::1]:8377")),
            ("192.0.2.2:8377", "2001:db8::1", Some("192.0.2.2:8377")),
            ("[::ffff:192.0.2.2]:8377", "192.0.2.1", Some("192.0.2.2:8377")),
            ("0.0.0.0:8377", "2001:db8::1", None),
            ("[fe80::1%2]:8377", "2001:db8::1", None),
        ] {
            let found =
                address_for_proxies(listening.parse().unwrap(), advertised.parse().unwrap());
            let found = found.ok().map(|address| address.to_string());
            assert_eq!(found.as_deref(), expected, "{listening} {advertised}");
        }
    }
}
