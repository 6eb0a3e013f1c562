//! `skep swarm ca`.

use std::{path::PathBuf, time::Duration};

use bytes::Bytes;
use skep_ca::rotation::ExpectedTls;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    input::{self, wire_duration},
    session::Session,
    wait::{Messages, Progress, Wait},
};
use skep_ctl_operations::cluster::{cluster, update_cluster};
use skep_diagnosis::{certificates::root_rotates, finding::shortened};
use skep_objects::names::hostnames;
use skep_proto::swarmkit::{
    CaConfig, Cluster, ExternalCa, KeyRotation, ListNodesRequest, Node, external_ca::CaProtocol,
};

/// Show or rotate the root certificate
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep swarm ca > root.pem
  skep swarm ca --rotate --ca-cert root.pem --ca-key root.key")]
pub struct Ca {
    /// Rotate the root: use the given certificate, or generate one
    #[arg(long)]
    rotate: bool,
    /// New root certificate, a PEM file
    #[arg(long, value_name = "FILE", requires = "rotate")]
    ca_cert: Option<PathBuf>,
    /// Private key of the new root, a PEM file
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// Validity period of node certificates
    #[arg(long, value_name = "DURATION", value_parser = skep_input::duration::duration, requires = "rotate")]
    cert_expiry: Option<Duration>,
    /// External CA: protocol=cfssl,url=URL[,cacert=FILE]; can be repeated
    #[arg(long, value_name = "SPEC", requires = "rotate")]
    external_ca: Vec<String>,
    /// Exit without waiting for the rotation
    #[arg(short, long, requires = "rotate")]
    detach: bool,
    /// Timeout for the rotation; exit code 3 on timeout
    #[arg(long, value_name = "DURATION", value_parser = skep_input::duration::duration, requires = "rotate")]
    wait: Option<Duration>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Ca {
    /// Prints the root, after rotating it if so asked.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        if !self.rotate {
            return output.raw(&root(&cluster(connection).await?)?);
        }

        let change = self.read()?;
        update_cluster(connection, KeyRotation::default(), |spec| {
            change.apply(spec.ca_config.get_or_insert_default());
        })
        .await?;

        if !self.quiet {
            eprintln!(
                "Note: nodes will not trust a swarm that is restored from an earlier backup. Take a new one when the rotation has finished."
            );
        }
        if !self.external_ca.is_empty() && self.ca_key.is_none() {
            eprintln!(
                "Warning: without the root's key, a backup cannot restore the swarm. Keep a copy of a manager's state folder."
            );
        }
        if self.detach {
            return Ok(());
        }

        let hint = "still in progress; it waits for nodes that are down until they return or are removed \
                    ('skep doctor' names them)";
        let messages = Messages {
            timed_out: "the root rotation did not finish".into(),
            hint: hint.into(),
            interrupted: format!("interrupted; the root rotation is {hint}"),
        };
        let poll = async || self.progress(connection).await;
        let rotated = Wait::new(self.wait, self.quiet).until(messages, poll).await?;
        output.raw(&root(&rotated)?)
    }

    fn read(&self) -> Result<Change, Failure> {
        let bytes = |path: &PathBuf| input::pem(path).map(|b| Bytes::copy_from_slice(&b));
        Ok(Change {
            certificate: self.ca_cert.as_ref().map(bytes).transpose()?,
            key: self.ca_key.as_ref().map(bytes).transpose()?,
            expiry: self.cert_expiry,
            external: self.external_ca.iter().map(|s| external_ca(s)).collect::<Result<_, _>>()?,
        })
    }

    /// Reads the state of the rotation. It is done when all nodes trust the new root.
    async fn progress(&self, connection: &Connection) -> Result<Progress<Cluster>, Failure> {
        let cluster = cluster(connection).await?;
        // The list of nodes can be large.
        if self.quiet && root_rotates(&cluster) {
            return Ok(Progress::Running(String::new()));
        }

        let request = connection.request(ListNodesRequest::default());
        let reply = connection.control().list_nodes(request).await;
        let nodes = reply.map_err(Failure::call("list nodes"))?.into_inner().nodes;
        let root = cluster.root_ca.clone().unwrap_or_default();
        let expected = ExpectedTls::of(&root);
        let late: Vec<&Node> = nodes.iter().filter(|node| expected.is_late(node)).collect();
        if late.is_empty() && !root_rotates(&cluster) {
            return Ok(Progress::Done(cluster));
        }

        let what =
            if root_rotates(&cluster) { "rotated node certificates" } else { "installed new root" };
        let mut line = format!("{what}: {}/{}", nodes.len() - late.len(), nodes.len());
        if !late.is_empty() {
            line = format!("{line}; waiting for {}", shortened(&hostnames(late)));
        }
        Ok(Progress::Running(one_line(&line)))
    }
}

/// The changes that a rotation makes.
struct Change {
    certificate: Option<Bytes>,
    key: Option<Bytes>,
    expiry: Option<Duration>,
    external: Vec<ExternalCa>,
}

impl Change {
    fn apply(&self, config: &mut CaConfig) {
        config.signing_ca_cert = self.certificate.clone().unwrap_or_default();
        config.signing_ca_key = self.key.clone().unwrap_or_default();
        // Only with no certificate given does the counter make the leader generate a root.
        config.force_rotate = config.force_rotate.wrapping_add(1);
        if let Some(expiry) = self.expiry {
            config.node_cert_expiry = Some(wire_duration(expiry));
        }
        if !self.external.is_empty() {
            config.external_cas = self.external.clone();
        }
    }
}

/// A signer from its text `protocol=cfssl,url=URL[,cacert=FILE][,OPTION=VALUE…]`.
pub fn external_ca(text: &str) -> Result<ExternalCa, Failure> {
    let refused = |why: &str| Failure::Usage(format!("--external-ca {text}: {why}"));
    let mut ca = ExternalCa::default();
    let mut protocol = false;
    for field in text.split(',') {
        let (key, value) = field.split_once('=').ok_or_else(|| refused("write KEY=VALUE,…"))?;
        match key.trim().to_ascii_lowercase().as_str() {
            "protocol" if value.eq_ignore_ascii_case("cfssl") => {
                ca.protocol = CaProtocol::Cfssl.into();
                protocol = true;
            }
            "protocol" => return Err(refused("the protocol must be cfssl")),
            "url" => ca.url = value.to_owned(),
            "cacert" => ca.ca_cert = Bytes::copy_from_slice(&input::pem(value.as_ref())?),
            other => {
                ca.options.insert(other.to_owned(), value.to_owned());
            }
        }
    }
    if !protocol || ca.url.is_empty() {
        return Err(refused("protocol=cfssl and url=URL are required"));
    }
    Ok(ca)
}

fn root(cluster: &Cluster) -> Result<Bytes, Failure> {
    let certificate = cluster.root_ca.as_ref().map(|ca| ca.ca_cert.clone());
    let missing = || Failure::Incomplete {
        doing: "read the root certificate".into(),
        missing: "root certificate",
    };
    certificate.filter(|c| !c.is_empty()).ok_or_else(missing)
}
