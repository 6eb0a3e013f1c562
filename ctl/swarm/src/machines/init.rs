//! `skep swarm init ssh://…`.

use std::{net::SocketAddr, time::Duration};

use skep_ca::Role;
use skep_ctl_base::{
    connect::Connection, errors::Failure, output::Output, remote::login::SshLogin,
};

use super::{
    machine::{Machine, parse_address},
    members, nat, obstacles, refuse,
    release::Release,
    until_interrupted,
};

const HEADING: &str = "Over SSH";

/// The options that make `skep swarm init` set up another machine.
#[derive(Debug, clap::Args)]
pub struct InitOverSsh {
    /// Machine to install Skep on and to sign in to [default: this one]
    #[arg(value_name = "ssh://[USER@]HOST[:PORT]", conflicts_with = "force_new_cluster")]
    pub machine: Option<String>,
    /// Folder or HTTPS address of the release to install
    #[arg(long, help_heading = HEADING, value_name = "RELEASE", requires = "machine")]
    release: Option<String>,
    /// Name of the context [default: the host]
    #[arg(long, help_heading = HEADING, value_name = "NAME", requires = "machine")]
    name: Option<String>,
    /// Install Docker without asking, if it is missing
    #[arg(short, long, help_heading = HEADING, requires = "machine")]
    yes: bool,
}

impl InitOverSsh {
    /// Prepares the machine, calls `initialize` with its daemon and whether that is in no swarm
    /// yet, and makes it the current context.
    pub async fn run(
        &self,
        timeout: Duration,
        initialize: impl AsyncFnOnce(&Connection, bool) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let host = parse_address(self.machine.as_deref().unwrap_or_default())?;
        let login = SshLogin::prepare(&host, self.name.clone())?;
        let release = self.release.as_deref().map(Release::open).transpose()?;

        until_interrupted(async {
            let machine = Machine::examine(host, release.as_ref(), timeout).await?;
            let is_new = check(&machine, release.as_ref())?;
            if is_new {
                machine.prepare(release.as_ref(), self.yes).await?;
            }

            let daemon = machine.connect().await?;
            if is_new {
                machine.report("initializing the swarm");
            } else {
                machine.report("it is the manager of a swarm already, and stays as it is");
            }
            initialize(&daemon, is_new).await?;
            members::admit(&daemon, &machine, &daemon).await?;
            if let Ok(advertised) = daemon.status().await?.advertise_addr.parse::<SocketAddr>()
                && let Some(note) =
                    nat::note_for_first_manager(&machine.host, advertised.ip()).await
            {
                machine.report(note);
            }

            Output::stdout().line(format!(
                "{} is a manager, and the current context is {}.\n\
                 To add a machine, run: skep node add ssh://USER@HOST --manager",
                machine.host.host,
                login.store()?
            ))
        })
        .await
    }
}

/// Fails if the machine cannot become the first manager. Returns whether it is in no swarm yet.
fn check(machine: &Machine, release: Option<&Release>) -> Result<bool, Failure> {
    let found = match machine.membership() {
        Ok(Some(status)) if status.role == Role::Manager.organizational_unit() => return Ok(false),
        Ok(Some(_)) => {
            vec!["it is a worker of another swarm; run 'skep swarm leave' there".to_owned()]
        }
        Ok(None) => {
            let mut found = obstacles::of_new_machine(&machine.facts, true, machine.examined_at);
            found.extend(machine.obstacle_to_release(release));
            found
        }
        Err(why) => vec![why.to_string()],
    };
    refuse(&machine.named(found)).map(|()| true)
}
