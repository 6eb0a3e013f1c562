//! `skep swarm unlock-key`.

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    output::Output,
    session::Session,
    wait::{Messages, Progress, Wait},
};
use skep_ctl_operations::cluster::update_cluster;
use skep_proto::{skep::GetKeysRequest, swarmkit::KeyRotation};
use zeroize::Zeroizing;

/// Show or rotate the unlock key
#[derive(Debug, clap::Args)]
pub struct UnlockKey {
    /// Generate a new key; keep the old one until all managers have the new one
    #[arg(long)]
    rotate: bool,
    /// Show the key only
    #[arg(short, long)]
    quiet: bool,
}

impl UnlockKey {
    /// Prints the key.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let Session { connection, output } = &mut session;
        let mut key = current(connection).await?;
        if key.is_empty() {
            return Err(Failure::Invalid(
                "no unlock key is set; enable autolock with 'skep swarm update --autolock=true'"
                    .into(),
            ));
        }
        if self.rotate {
            let rotation = KeyRotation { manager_unlock_key: true, ..KeyRotation::default() };
            update_cluster(connection, rotation, |_| {}).await?;
            key = changed(connection, &key, self.quiet).await?;
        }
        if self.quiet {
            return output.line(key.as_str());
        }
        if self.rotate {
            output.line("Successfully rotated manager unlock key.\n")?;
        }
        print_instructions(output, &key)
    }
}

/// Fetches the unlock key from the daemon. It is empty if the swarm does not lock its managers.
pub async fn current(connection: &Connection) -> Result<Zeroizing<String>, Failure> {
    let reply = connection.daemon().get_keys(connection.request(GetKeysRequest {})).await;
    let reply = reply.map_err(Failure::call("read the unlock key"))?.into_inner();
    Ok(Zeroizing::new(reply.unlock_key))
}

/// Waits until the daemon has another key than `old`: the leader has it first, and this may be a
/// follower.
pub async fn changed(
    connection: &Connection,
    old: &str,
    is_quiet: bool,
) -> Result<Zeroizing<String>, Failure> {
    let hint = "show it later with 'skep swarm unlock-key'";
    let messages = Messages {
        timed_out: "the new unlock key did not reach this manager".into(),
        hint: hint.into(),
        interrupted: format!("interrupted; the swarm has a new unlock key; {hint}"),
    };
    let poll = async || {
        let key = current(connection).await?;
        let is_new = !key.is_empty() && key.as_str() != old;
        Ok(if is_new { Progress::Done(key) } else { Progress::Running(String::new()) })
    };
    Wait::new(None, is_quiet).with_default_timeout(connection.timeout()).until(messages, poll).await
}

/// Prints the key with what it is for.
pub fn print_instructions(output: &mut Output, key: &str) -> Result<(), Failure> {
    output.line(format!(
        "To unlock a swarm manager after it restarts, run 'skep swarm unlock' and enter this key:\n\n    \
         {key}\n\n\
         Store the key in a password manager: a manager cannot be restarted without it."
    ))
}
