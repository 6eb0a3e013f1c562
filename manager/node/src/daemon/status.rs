//! What a daemon reports about its state.

use skep_proto::skep::{DaemonState, GetStatusResponse};

use super::{Daemon, State};

impl Daemon {
    /// Returns the current status. It is read from memory, so it is available in every state.
    pub fn status(&self) -> GetStatusResponse {
        let config = self.config();
        let mut response = GetStatusResponse {
            version: env!("CARGO_PKG_VERSION").into(),
            hostname: config.hostname.clone(),
            listen_addr: config.listen_or_default().to_string(),
            advertise_addr: config.configured_advertise().unwrap_or_default(),
            lost_address: config.address.get().lost,
            ..Default::default()
        };
        let state = match self.state() {
            State::Inactive { reason } => {
                response.error = reason.unwrap_or_default();
                response.lost_address = None;
                DaemonState::Inactive
            }
            State::Pending => DaemonState::Pending,
            State::Locked => DaemonState::Locked,
            State::Failed(error) => {
                response.error = error;
                DaemonState::Error
            }
            State::Clone { node, original } => {
                node.describe(&mut response);
                response.error = skep_proto::clones::cause(&original);
                response.original = original;
                // A clone has never had the original's address.
                response.lost_address = None;
                DaemonState::Error
            }
            State::Active(node) => {
                node.describe(&mut response);
                DaemonState::Active
            }
        };
        response.set_state(state);
        if let Some(engine) = self.engine() {
            engine.describe(&mut response);
        }
        response
    }
}
