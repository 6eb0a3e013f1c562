//! Options of the logging driver.

use skep_ctl_base::{
    errors::Failure,
    input::{label, pairs},
};
use skep_proto::swarmkit::{Driver, TaskSpec};

/// Options of the log driver.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Logging")]
pub struct LoggingOptions {
    /// Logging driver; '' for that of the engine
    #[arg(long, value_name = "NAME")]
    log_driver: Option<String>,
    /// Logging driver option
    #[arg(long, value_name = "KEY=VALUE", value_parser = label)]
    log_opt: Vec<String>,
}

impl LoggingOptions {
    /// Writes what was given into `task`. The driver and its options go together: both are
    /// replaced.
    pub(crate) fn apply(&self, task: &mut TaskSpec) -> Result<(), Failure> {
        match self.log_driver.as_deref() {
            None if self.log_opt.is_empty() => {}
            None => {
                let text = "--log-opt requires --log-driver";
                return Err(Failure::Usage(text.into()));
            }
            Some("") => task.log_driver = None,
            Some(name) => {
                task.log_driver = Some(Driver { name: name.into(), options: pairs(&self.log_opt) });
            }
        }
        Ok(())
    }
}
