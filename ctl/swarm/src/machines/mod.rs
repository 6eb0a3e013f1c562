//! Sets machines up over SSH: `swarm init ssh://…`, `node add` and `swarm upgrade`.
//!
//! Each first examines the machines (`facts`, `obstacles`, `ports`), and changes nothing if one is
//! not fit. `release` has the packages, and `machine` runs the scripts beside this file. A step
//! that is done is recognized on the machine, so a command that was interrupted can be repeated.

mod add;
mod facts;
mod init;
mod machine;
mod members;
mod nat;
mod notes;
mod obstacles;
mod ports;
mod release;
mod subnets;
mod upgrade;

use skep_ctl_base::errors::Failure;

pub(crate) use self::init::InitOverSsh;
pub use self::{add::Add, upgrade::Upgrade};

/// Runs a command until Ctrl-C. A script that has started on a machine runs to its end there.
async fn until_interrupted(
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    tokio::select! {
        result = command => result,
        _ = tokio::signal::ctrl_c() => {
            Err(Failure::Paused("interrupted; run the command again to finish it".to_owned()))
        }
    }
}

/// Fails with all obstacles, each on a line, if there are any.
fn refuse(obstacles: &[String]) -> Result<(), Failure> {
    if obstacles.is_empty() {
        return Ok(());
    }
    let lines =
        obstacles.iter().map(|text| format!("\n  - {}", skep_ctl_base::errors::one_line(text)));
    Err(Failure::Invalid(format!("nothing was changed, because:{}", String::from_iter(lines))))
}
