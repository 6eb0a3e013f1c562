//! The stack that a command means.

use skep_ctl_base::{errors::Failure, name_arg::NameArg};
use skep_ctl_services::container::ProjectChoice;

#[derive(Debug, clap::Args)]
pub struct StackChoice {
    /// Name of the stack [default: that of the project in this folder]
    #[arg(add = NameArg::OF_GROUP)]
    stack: Option<String>,
}

impl StackChoice {
    pub fn name(&self) -> Result<String, Failure> {
        let of_folder = || ProjectChoice::default().stack().ok();
        self.stack.clone().or_else(of_folder).ok_or_else(|| {
            Failure::Usage(
                "name the stack, or run this in the folder of its project; see 'skep stack ls'"
                    .into(),
            )
        })
    }
}
