//! The command line.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::anyhow;
use clap::{Args, Parser, Subcommand};
use skep_orderer::core::limits::Limits;

/// An ordering service: every node writes the same hash chain of blocks
#[derive(Debug, Parser)]
#[command(name = "orderer", version, args_conflicts_with_subcommands = true)]
pub struct Options {
    /// Subcommands.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Options of an orderer.
    #[command(flatten)]
    pub serve: Option<ServeOptions>,
}

/// Subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Submit an envelope, and print the number of its block
    Submit {
        #[command(flatten)]
        at: At,
        /// Name of the submitter
        #[arg(long)]
        submitter: String,
        /// ID of the envelope, unique per submitter. Repeated submissions with the same ID are
        /// ordered once
        #[arg(long)]
        id: String,
        /// Content
        payload: String,
    },
    /// Print and verify the chain
    Deliver {
        #[command(flatten)]
        at: At,
        /// First block
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// Wait for new blocks
        #[arg(long)]
        follow: bool,
        /// Also print the envelopes
        #[arg(long)]
        envelopes: bool,
    },
    /// Manage the orderers of the chain
    Member {
        #[command(flatten)]
        at: At,
        /// Subcommands.
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Show the state of orderers
    Status {
        #[command(flatten)]
        at: At,
    },
    /// Measure the throughput of three orderers in a temporary folder
    Bench(BenchOptions),
    /// Create a CA and a folder with a certificate for each orderer, for --tls
    Certificates {
        /// Output folder
        #[arg(long)]
        out: PathBuf,
        /// IDs of the orderers, plus some spares: the key of the CA is not saved
        #[arg(required = true)]
        ids: Vec<String>,
    },
}

/// Orderers to use.
#[derive(Args, Clone, Debug)]
pub struct At {
    /// Orderers to try in turn: HOST:PORT,…
    #[arg(long, env = "ORDERER_AT", value_delimiter = ',', global = true)]
    pub at: Vec<String>,
}

/// Subcommands of `member`.
#[derive(Clone, Debug, Subcommand)]
pub enum MemberCommand {
    /// Add an orderer that was started with an empty folder and --join
    Add {
        /// ID of the orderer
        id: String,
        /// Its address for other orderers
        addr: String,
    },
    /// Permanently remove an orderer
    Remove {
        /// ID of the orderer
        id: String,
    },
    /// List the orderers
    List,
}

/// Options of an orderer.
#[derive(Args, Clone, Debug)]
#[group(id = "serve")]
pub struct ServeOptions {
    /// Unique ID of this orderer
    #[arg(long)]
    pub id: String,
    /// Orderers that create the chain: ID=HOST:PORT,…, the same list on all of them
    #[arg(long, value_parser = parse_peers, conflicts_with = "join")]
    pub peers: Option<Peers>,
    /// Orderers of an existing chain to join: HOST:PORT,…
    #[arg(long, value_delimiter = ',', requires = "addr")]
    pub join: Vec<String>,
    /// Address for other orderers [default: from --peers]
    #[arg(long)]
    pub addr: Option<String>,
    /// Listen address for orderers [default: the address for other orderers]
    #[arg(long)]
    pub listen: Option<String>,
    /// Listen address for clients
    #[arg(long)]
    pub clients: String,
    /// Listen address for Prometheus metrics
    #[arg(long)]
    pub metrics: Option<String>,
    /// Folder for the files of this orderer
    #[arg(long)]
    pub dir: PathBuf,
    /// Folder with the certificate of this orderer. Without it, orderers use plaintext on loopback
    /// addresses only
    #[arg(long)]
    pub tls: Option<PathBuf>,
    /// Take a snapshot when the entries since the last one have this many bytes
    #[arg(long, default_value_t = 16 * 1024 * 1024)]
    pub snapshot_bytes: u64,
    /// Log filter, as in RUST_LOG
    #[arg(long, default_value = "info")]
    pub log: String,
    /// Maximum number of envelopes in a block. This and the following options apply only to a new
    /// chain
    #[arg(long, default_value_t = Limits::default().messages_max)]
    pub messages_max: usize,
    /// Maximum bytes of a block, unless it has only one envelope
    #[arg(long, default_value_t = Limits::default().preferred_bytes)]
    pub preferred_bytes: usize,
    /// Maximum bytes of an envelope
    #[arg(long, default_value_t = Limits::default().absolute_bytes)]
    pub absolute_bytes: usize,
    /// Close a block this many milliseconds after its first envelope
    #[arg(long, default_value_t = 2_000)]
    pub timeout_ms: u64,
    /// Maximum number of blocks in flight; beyond it, submitters wait
    #[arg(long, default_value_t = Limits::default().in_flight_max)]
    pub in_flight_max: usize,
    /// Number of recent blocks in which a repeated submission is recognized
    #[arg(long, default_value_t = Limits::default().window_blocks)]
    pub window_blocks: u64,
}

impl ServeOptions {
    /// The limits for a new chain.
    pub fn limits(&self) -> Limits {
        Limits {
            messages_max: self.messages_max,
            preferred_bytes: self.preferred_bytes,
            absolute_bytes: self.absolute_bytes,
            timeout: Duration::from_millis(self.timeout_ms),
            in_flight_max: self.in_flight_max,
            window_blocks: self.window_blocks,
        }
    }
}

/// Options of `bench`.
#[derive(Args, Clone, Debug)]
pub struct BenchOptions {
    /// Duration in seconds
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
    /// Number of envelope streams, spread over the orderers
    #[arg(long, default_value_t = 6)]
    pub streams: usize,
    /// Maximum envelopes in flight per stream
    #[arg(long, default_value_t = 500)]
    pub under_way: usize,
    /// Size of an envelope's content in bytes
    #[arg(long, default_value_t = 1024)]
    pub bytes: usize,
    /// Maximum number of envelopes in a block
    #[arg(long, default_value_t = 500)]
    pub messages_max: usize,
    /// Send all envelopes to the leader
    #[arg(long)]
    pub leader_only: bool,
}

/// Addresses by id.
pub type Peers = BTreeMap<String, String>;

fn parse_peers(text: &str) -> anyhow::Result<Peers> {
    let mut peers = Peers::new();
    for one in text.split(',') {
        let wrong = || anyhow!("{one:?} is not of the form ID=HOST:PORT");
        let (id, addr) = one.split_once('=').ok_or_else(wrong)?;
        let (host, port) = addr.rsplit_once(':').ok_or_else(wrong)?;
        if id.is_empty() || host.is_empty() || port.parse::<u16>().is_err() {
            return Err(wrong());
        }
        if peers.values().any(|known| known == addr) {
            return Err(anyhow!("{addr} is listed twice"));
        }
        if peers.insert(id.to_owned(), addr.to_owned()).is_some() {
            return Err(anyhow!("{id} is listed twice"));
        }
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_valid() {
        Options::command().debug_assert();
    }

    #[test]
    fn peers_are_parsed_as_ids_and_addresses() {
        let peers = parse_peers("1=127.0.0.1:7051,2=[::1]:7052").unwrap();
        assert_eq!(peers.into_keys().collect::<Vec<_>>(), ["1", "2"]);
        for (text, wrong) in [
            ("", "not of the form"),
            ("1=host", "not of the form"),
            ("1=:7051", "not of the form"),
            ("=host:1", "not of the form"),
            ("1=a:1,1=a:2", "1 is listed twice"),
            ("1=a:1,2=a:1", "a:1 is listed twice"),
        ] {
            let error = parse_peers(text).expect_err(text);
            assert!(error.to_string().contains(wrong), "{text}: {error}");
        }
    }
}
