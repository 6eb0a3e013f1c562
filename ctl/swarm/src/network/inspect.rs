//! `skep network inspect`: prints JSON in Docker's format with the address usage, or text.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_ctl_base::{
    errors::Failure,
    resolve::resolve,
    session::Session,
    stored::{self, Shown as _},
};
use skep_proto::swarmkit::Network;

use super::{pretty, status, usage};

/// Show details and address usage of networks
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep network inspect --pretty --verbose back")]
pub struct Inspection {
    /// Show the main settings as text
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    /// Show who uses each address
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    inspect: stored::Inspect,
}

impl Inspection {
    /// Prints the named networks. Those that are found are printed even if others are not.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut found = Vec::new();
        let mut failures = Vec::new();
        for name in &self.inspect.names {
            match resolve::<Network>(&session.connection, name).await {
                Ok(network) => found.push(network),
                Err(failure) => failures.push(failure),
            }
        }

        let ids = || found.iter().map(|network| network.id.clone()).collect();
        let usages = if found.is_empty() {
            None
        } else {
            usage::of(&session.connection, ids(), self.verbose).await?
        };
        let usage = |network: &Network| usages.as_ref().and_then(|all| all.get(&network.id));

        if self.pretty {
            for (number, network) in found.iter().enumerate() {
                if number > 0 {
                    session.output.line("")?;
                }
                let lines = pretty::lines(network, usage(network));
                lines.iter().try_for_each(|line| session.output.line(line))?;
            }
        } else {
            let statuses = if found.is_empty() {
                BTreeMap::new()
            } else {
                status::of(&session.connection, ids()).await?
            };
            let value = |network: &Network| {
                let mut value = network.inspected();
                if let Some(status) = statuses.get(&network.id) {
                    value["Status"] = status.clone();
                }
                value["Usage"] =
                    usage(network).map_or(Value::Null, |u| usage::value(u, self.verbose));
                value
            };
            let values: Vec<Value> = found.iter().map(value).collect();
            session.output.inspect(&values, &self.inspect.options)?;
        }

        stored::all_done(failures)
    }
}
