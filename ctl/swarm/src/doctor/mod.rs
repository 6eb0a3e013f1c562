//! `skep doctor`: what is wrong with this machine's daemon and its swarm, and what to do about it.
//!
//! The daemon decides what is wrong (`skep.v1.Diagnosis`). This adds what only others can tell:
//! that no daemon answers, and what state it is in.

mod daemon_state;
mod diagnosis;
mod unit;

use std::time::Duration;

use skep_diagnosis::Severity;
use skep_proto::skep::DiagnoseRequest;

pub(crate) use self::diagnosis::Diagnosis;
use skep_ctl_base::{errors::Failure, findings::print, output::Format, target::Target};
use skep_ctl_operations::machine::Machine;

/// Check the daemon, the managers and the swarm for problems
///
/// Takes some seconds, changes nothing, and works without a quorum or a daemon too. Exit code 4 if
/// there is a problem.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep doctor --format '{{.Severity}} {{.ID}}'")]
pub struct Doctor {
    #[command(flatten)]
    machine: Machine,
    /// Output format: table (text), json, a template such as '{{.ID}}', or fields such as
    /// id,objectids
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

impl Doctor {
    /// Prints the findings, the worst first. The daemon need not run.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let request = DiagnoseRequest::default();
        let found = Diagnosis::make(target, timeout, &self.machine, request).await.findings;
        print(&found, Severity::as_str, self.format)?;
        if found.is_empty() {
            eprintln!("Nothing was found in your stacks. Only administrators see all checks.");
        }
        match found.iter().filter(|finding| finding.is_problem()).count() {
            0 => Ok(()),
            count => Err(Failure::Problems { count }),
        }
    }
}
