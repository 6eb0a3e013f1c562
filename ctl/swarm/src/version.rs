//! `skep version`: which program this is, and which one answers.

use std::time::Duration;

use serde_json::json;
use skep_ctl_base::{
    errors::Failure,
    output::{Format, InspectOptions, Output},
    target::Target,
};

use crate::status;

/// Show the versions of skep and of the daemon
#[derive(Debug, clap::Args)]
pub struct Version {
    #[command(flatten)]
    options: InspectOptions,
}

impl Version {
    /// Prints both versions; its own also when no daemon answers.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let own = env!("CARGO_PKG_VERSION");
        let daemon = status::ask(target, timeout).await;
        if self.options.format != Format::Table {
            let daemon = daemon.as_ref().map(|status| json!({ "Version": status.version })).ok();
            let both = json!({ "Client": { "Version": own }, "Server": daemon });
            return output.inspect(&[both], &self.options);
        }
        output.line(format!("Client: skep {own}"))?;
        output.line(format!("Server: skepd {}", daemon?.version))
    }
}
