//! `skep backup accept`.

use clap::builder::NonEmptyStringValueParser;
use skep_ctl_base::{
    errors::{Failure, one_line},
    session::Session,
};
use skep_ctl_operations::repository::{failed, slow_request};
use skep_proto::skep::AcceptBackupsRequest;

/// Accept much smaller backups, a failed drill, or foreign backups, and let the cleanup continue
///
/// These problems keep earlier backups from expiring. Afterwards the retention applies again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep backup accept shop_data
  skep backup accept --foreign")]
pub struct Accept {
    /// Accept that a copy of this swarm has made the backups that are marked as foreign; they stay
    #[arg(long)]
    foreign: bool,
    /// Names of the volumes whose backups are right
    #[arg(required_unless_present = "foreign", value_parser = NonEmptyStringValueParser::new())]
    volumes: Vec<String>,
}

impl Accept {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let request = AcceptBackupsRequest { volumes: self.volumes, foreign: self.foreign };
        let request = slow_request(&session.connection, request);
        let reply = session.connection.repository().accept_backups(request).await;
        let accepted = reply.map_err(failed("accept the backups"))?.into_inner().accepted;
        accepted.iter().try_for_each(|line| session.output.line(one_line(line)))
    }
}
