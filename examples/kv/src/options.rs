//! The command line.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::anyhow;
use clap::{Args, Parser, Subcommand};

/// A replicated key/value store over HTTP
#[derive(Debug, Parser)]
#[command(name = "kv", version, args_conflicts_with_subcommands = true)]
pub struct Options {
    /// Subcommands.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Options of a member.
    #[command(flatten)]
    pub serve: Option<ServeOptions>,
}

/// Subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a CA and a folder with a certificate for each member, for --tls
    Certificates {
        /// Output folder
        #[arg(long)]
        out: PathBuf,
        /// IDs of the members, plus some spares: the key of the CA is not saved
        #[arg(required = true)]
        ids: Vec<String>,
    },
}

/// Options of a member.
#[derive(Args, Clone, Debug)]
#[group(id = "serve")]
pub struct ServeOptions {
    /// Unique ID of this member
    #[arg(long)]
    pub id: String,
    /// Members that form the group: ID=HOST:PORT,…, the same list on all of them
    #[arg(long, value_parser = parse_peers, conflicts_with = "join")]
    pub peers: Option<Peers>,
    /// Members of an existing group to join: HOST:PORT,…
    #[arg(long, value_delimiter = ',', requires = "addr")]
    pub join: Vec<String>,
    /// Address for other members [default: from --peers]
    #[arg(long)]
    pub addr: Option<String>,
    /// Listen address for members [default: the address for other members]
    #[arg(long)]
    pub listen: Option<String>,
    /// Listen address for clients
    #[arg(long)]
    pub http: String,
    /// Folder for the files of this member
    #[arg(long)]
    pub dir: PathBuf,
    /// Folder with the certificate of this member. Without it, members use plaintext on loopback
    /// addresses only
    #[arg(long)]
    pub tls: Option<PathBuf>,
    /// Threads for requests, besides the one that writes the log. One needs the least CPU and
    /// handles tens of thousands of requests per second
    #[arg(long, default_value = "1", value_parser = parse_threads)]
    pub threads: usize,
    /// Log filter, as in RUST_LOG
    #[arg(long, default_value = "info")]
    pub log: String,
}

/// Addresses by id.
pub type Peers = BTreeMap<String, String>;

/// More than any machine has processors.
const THREADS_MAX: usize = 1024;

fn parse_threads(text: &str) -> anyhow::Result<usize> {
    let threads = text.parse().ok().filter(|threads| (1..=THREADS_MAX).contains(threads));
    threads.ok_or_else(|| anyhow!("expected a number from 1 to {THREADS_MAX}"))
}

fn parse_peers(text: &str) -> anyhow::Result<Peers> {
    let mut peers = Peers::new();
    for one in text.split(',') {
        let (id, addr) = one
            .split_once('=')
            .ok_or_else(|| anyhow!("{one:?} is not of the form ID=HOST:PORT"))?;
        let port = addr.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if id.is_empty() || port.and_then(|(_, port)| port.parse::<u16>().ok()).is_none() {
            return Err(anyhow!("{one:?} is not of the form ID=HOST:PORT"));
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
        let peers = parse_peers("1=127.0.0.1:7001,2=[::1]:7002").unwrap();
        assert_eq!(peers.into_keys().collect::<Vec<_>>(), ["1", "2"]);
        for (text, wrong) in [
            ("", "not of the form"),
            ("1", "not of the form"),
            ("1=host", "not of the form"),
            ("1=:7001", "not of the form"),
            ("=host:1", "not of the form"),
            ("1=a:1,1=a:2", "1 is listed twice"),
            ("1=a:1,2=a:1", "a:1 is listed twice"),
        ] {
            let error = parse_peers(text).expect_err(text);
            assert!(error.to_string().contains(wrong), "{text}: {error}");
        }
    }
}
