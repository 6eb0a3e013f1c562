//! `skep stack config`.

use skep_ctl_base::{errors::Failure, output::Output};

use super::files::Files;

/// Print the merged Compose file, with variables filled in
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  skep stack config -c compose.yaml -c compose.production.yaml")]
pub struct Config {
    #[command(flatten)]
    files: Files,
}

impl Config {
    /// Prints the file. No daemon is asked.
    pub fn run(self) -> Result<(), Failure> {
        let text = self.files.read()?.to_yaml();
        Output::stdout().raw(text.as_bytes())
    }
}
