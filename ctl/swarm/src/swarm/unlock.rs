//! `skep swarm unlock`.

use skep_ctl_base::{errors::Failure, input, session::Session};
use skep_proto::skep::UnlockRequest;

/// Unlock a manager
///
/// Prompts for the unlock key, or reads it from standard input.
#[derive(Debug, clap::Args)]
pub struct Unlock {}

impl Unlock {
    /// Prompts for the key and unlocks the manager.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        let connection = &session.connection;
        let key = input::key("Enter unlock key: ", skep_input::UNLOCK_KEY_PREFIX)?;
        let request = connection.request(UnlockRequest { unlock_key: key.to_string() });
        let reply = connection.daemon().unlock(request).await;
        reply.map_err(Failure::call("unlock this manager"))?;
        Ok(())
    }
}
