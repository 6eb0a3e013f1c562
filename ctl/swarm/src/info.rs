//! `skep info`: this daemon and its swarm on one page.

use std::time::Duration;

use skep_ctl_base::{
    errors::Failure,
    objects::{Selection, Stored as _},
    output::{Format, InspectOptions, Output},
    target::Target,
};
use skep_proto::{
    skep::DaemonState,
    swarmkit::{Node, Service},
};

use crate::status;

/// Show the state of the daemon and the size of its swarm
#[derive(Debug, clap::Args)]
pub struct Info {
    #[command(flatten)]
    options: InspectOptions,
}

impl Info {
    /// Prints the state of the daemon, and on a manager the numbers of nodes and services.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let daemon = status::ask(target, timeout).await?;
        let is_manager = daemon.state() == DaemonState::Active && daemon.role == "swarm-manager";
        let counts = if is_manager { Some(counts(target, timeout).await?) } else { None };
        if self.options.format != Format::Table {
            let mut value = status::whole(&daemon);
            for (name, count) in counts.iter().flatten() {
                value[*name] = (*count).into();
            }
            return output.inspect(&[value], &self.options);
        }
        status::print(&mut output, &daemon)?;
        let lines = counts.iter().flatten().map(|(name, count)| (format!("{name}:"), count));
        lines.into_iter().try_for_each(|(name, count)| output.line(format!("{name:<13}{count}")))
    }
}

async fn counts(target: &Target, timeout: Duration) -> Result<[(&'static str, usize); 2], Failure> {
    let connection = target.open(timeout).await?;
    let nodes = Node::list(&connection, Selection::default()).await;
    let services = Service::list(&connection, Selection::default()).await;
    Ok([
        ("Nodes", nodes.map_err(Failure::call("list nodes"))?.len()),
        ("Services", services.map_err(Failure::call("list services"))?.len()),
    ])
}
