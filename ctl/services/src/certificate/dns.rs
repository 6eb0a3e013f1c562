//! `skep certificate dns`.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
    output::{Column, ListOptions, column},
    session::Session,
    stored::all_done,
};
use skep_input::InvalidValue;
use skep_proto::skep::{
    AddDnsZoneRequest, DnsProvider, DnsZone, ListDnsZonesRequest, RemoveDnsZoneRequest,
};

use super::{name_argument, tsig_key, warn};

const DNS_PORT: u16 = 53;
const COLUMNS: &[Column] = &[
    column("Name", "ZONE"),
    column("Provider", "PROVIDER"),
    column("Server", "SERVER"),
    column("Key", "KEY"),
];

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Add(Add),
    #[command(name = "ls", visible_alias = "list")]
    List(List),
    #[command(name = "rm", visible_alias = "remove")]
    Remove(Remove),
}

/// Add a zone, or replace its credentials
///
/// The leader tests the credentials by writing and removing a TXT record. From then on, each name
/// whose _acme-challenge is in the zone, or is a CNAME into it, is ordered with DNS-01.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep certificate dns add example.org --cloudflare-token-file token.txt
  skep certificate dns add example.org --rfc2136 ns1.example.org --tsig-key-file skep.key")]
#[command(group = clap::ArgGroup::new("provider").required(true))]
pub struct Add {
    /// File with a Cloudflare API token that may edit the zone's DNS; '-' reads standard input
    #[arg(long, value_name = "FILE", group = "provider")]
    cloudflare_token_file: Option<PathBuf>,
    /// Primary server of the zone, which accepts dynamic updates: HOST or HOST:PORT
    #[arg(long, value_name = "SERVER", group = "provider", requires = "tsig_key_file")]
    #[arg(value_parser = server)]
    rfc2136: Option<String>,
    /// File with the key for the updates, from tsig-keygen or keymgr; '-' reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "cloudflare_token_file")]
    tsig_key_file: Option<PathBuf>,
    /// Name of the TXT record for the test [default: _acme-challenge.ZONE]
    #[arg(long, value_name = "NAME", value_parser = name_argument)]
    test_record: Option<String>,
    /// Name of the zone
    #[arg(value_parser = name_argument)]
    zone: String,
}

/// List the zones, without their credentials
#[derive(Debug, clap::Args)]
pub struct List {
    #[command(flatten)]
    options: ListOptions,
}

/// Remove zones and their credentials
///
/// Their names are ordered with HTTP-01 again, and their wildcards are no longer renewed.
#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Names of zones
    #[arg(required = true, value_parser = name_argument)]
    zones: Vec<String>,
}

impl Command {
    pub(super) async fn run(self, session: Session) -> Result<(), Failure> {
        match self {
            Command::Add(add) => add.run(session).await,
            Command::List(list) => list.run(session).await,
            Command::Remove(remove) => remove.run(session).await,
        }
    }
}

impl Add {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut zone = DnsZone { name: self.zone.clone(), ..Default::default() };
        if let Some(file) = &self.cloudflare_token_file {
            zone.set_provider(DnsProvider::Cloudflare);
            zone.secret = token(file)?.into();
        }
        if let Some((server, file)) = self.rfc2136.zip(self.tsig_key_file) {
            let key = tsig_key::parse(&input::text(&file)?)
                .map_err(|error| Failure::Invalid(format!("--tsig-key-file: {error}")))?;
            (zone.server, zone.key_name, zone.key_algorithm) = (server, key.name, key.algorithm);
            zone.secret = key.secret.into();
        }
        let test_record = self.test_record.unwrap_or_default();
        let request =
            session.connection.request(AddDnsZoneRequest { zone: Some(zone), test_record });
        let reply = session.connection.certificates().add_dns_zone(request).await;
        reply.map_err(Failure::call(format!("add zone {}", one_line(&self.zone))))?;
        session.output.line(self.zone)
    }
}

impl List {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = session.connection.request(ListDnsZonesRequest {});
        let reply = session.connection.certificates().list_dns_zones(request).await;
        let reply = reply.map_err(Failure::call("list zones"))?.into_inner();
        let rows = Vec::from_iter(reply.zones.iter().map(row));
        session.output.list(COLUMNS, &rows, &self.options)?;
        warn(&reply.warnings);
        Ok(())
    }
}

impl Remove {
    async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut failures = Vec::new();
        for name in self.zones {
            let request = session.connection.request(RemoveDnsZoneRequest { name: name.clone() });
            match session.connection.certificates().remove_dns_zone(request).await {
                Ok(reply) => {
                    session.output.line(name)?;
                    warn(&reply.get_ref().warnings);
                }
                Err(status) => {
                    failures.push(Failure::call(format!("remove zone {}", one_line(&name)))(status))
                }
            }
        }
        all_done(failures)
    }
}

fn row(zone: &DnsZone) -> Value {
    let provider = match zone.provider() {
        DnsProvider::Rfc2136 => "rfc2136",
        DnsProvider::Cloudflare => "cloudflare",
    };
    json!({
        "ID": zone.name,
        "Name": zone.name,
        "Provider": provider,
        "Server": zone.server,
        "Key": zone.key_name,
    })
}

fn token(file: &Path) -> Result<Vec<u8>, Failure> {
    let text = input::text(file)?;
    let token = text.trim().trim_matches(['"', '\'']);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if token.is_empty() || !token.bytes().all(is_plain) {
        return Err(Failure::Invalid("--cloudflare-token-file must contain only the token".into()));
    }
    Ok(token.into())
}

/// Returns `HOST:PORT`.
fn server(text: &str) -> Result<String, InvalidValue> {
    let text = text.trim();
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(SocketAddr::new(address, DNS_PORT).to_string());
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Ok(address.to_string());
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()),
        None => (text, Some(DNS_PORT)),
    };
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    match port {
        Some(port) if !host.is_empty() && host.bytes().all(is_plain) => {
            Ok(format!("{host}:{port}"))
        }
        _ => Err(InvalidValue::new("write a server such as ns1.example.org or 192.0.2.1:5353")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_gets_the_default_port() {
        for (text, expected) in [
            ("ns1.a.org", Some("ns1.a.org:53")),
            ("ns1:5353", Some("ns1:5353")),
            ("2001:db8::1", Some("[2001:db8::1]:53")),
            ("[2001:db8::1]:54", Some("[2001:db8::1]:54")),
            ("dns://ns1", None),
            ("", None),
        ] {
            assert_eq!(server(text).ok().as_deref(), expected, "{text}");
        }
    }
}
