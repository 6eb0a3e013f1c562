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

    /// Keeps the route to a listener stored, and prints each change of its state. Never returns.
    pub async fn keep(mut self, mut listening: SocketAddr) {
        if listening.ip().is_unspecified() {
            listening.set_ip(self.advertised);
        }
        self.route.address = listening.to_string();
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

fn failure(status: Status) -> String {
    if status.code() == Code::Unimplemented {
        return "Warning: the dashboard has no route while this manager or the leader is a stock \
                or older one; upgrade all managers"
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
