//! `skep certificate order`.

use std::{collections::BTreeMap, time::Duration};

use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
    stored::all_done,
    wait::Wait,
};
use skep_input::duration::duration;
use skep_proto::skep::OrderWildcardRequest;

use super::{
    list, named,
    renew::{PROGRESS_TIMEOUT, Words, follow},
};

const ORDER: Words = Words { verb: "order", done: "Issued", noun: "order" };

/// Order wildcard certificates, and wait for them
///
/// A wildcard needs its zone in 'skep certificate dns ls'. It serves the names one level below it,
/// and is renewed until you remove it. Other names are ordered when a service has them.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep certificate order '*.example.org'")]
pub struct Order {
    /// Do not wait for the orders
    #[arg(short, long)]
    detach: bool,
    /// Timeout for the orders; exit code 3 on timeout [default: 2m without a result]
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "detach")]
    wait: Option<Duration>,
    /// Wildcards, in quotes
    #[arg(required = true, value_parser = super::name_argument)]
    names: Vec<String>,
}

impl Order {
    pub(super) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let before = list(&session.connection, named(&self.names)).await?.certificates;
        let (mut failures, mut open) = (Vec::new(), BTreeMap::new());
        for name in self.names {
            let request = session.connection.request(OrderWildcardRequest { name: name.clone() });
            let reply = session.connection.certificates().order_wildcard(request).await;
            match reply {
                Ok(_) if self.detach => session.output.line(name)?,
                Ok(reply) if reply.get_ref().names.is_empty() => {
                    session.output.line(format!("{name} has a certificate already"))?
                }
                Ok(_) => {
                    let summary = before.iter().find(|summary| summary.name == name);
                    open.insert(name, summary.cloned().unwrap_or_default());
                }
                Err(status) => {
                    failures.push(Failure::call(format!("order {}", one_line(&name)))(status))
                }
            }
        }
        let wait = Wait::new(self.wait, false).with_default_timeout(PROGRESS_TIMEOUT);
        failures.extend(follow(&mut session, open, wait, ORDER).await?);
        all_done(failures)
    }
}
