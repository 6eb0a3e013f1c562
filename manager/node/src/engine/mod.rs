//! The Docker Engine of this machine, as the daemon sees it. `skep-engine` has the implementation.

mod join_options;
mod socket_mounts;

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use skep_proto::skep::GetStatusResponse;

pub use self::{
    join_options::{EngineAddresses, EngineJoinOptions},
    socket_mounts::SocketMounts,
};

/// An engine that follows the daemon into its swarm and out of it.
#[async_trait]
pub trait LocalEngine: fmt::Debug + Send + Sync {
    /// Returns whether the engine was found automatically and is in a swarm. Initializing a second
    /// swarm beside it would then be a mistake.
    async fn rules_out_init(&self) -> bool;

    /// The addresses of the engine, if it is in a swarm and they can be read.
    async fn addresses(&self) -> Option<EngineAddresses>;

    /// The engine's `--swarm-default-advertise-addr`, if it has one and is in no swarm.
    async fn default_advertise_addr(&self) -> Option<String>;

    /// The IDs of the tasks whose names the engine resolves in an overlay network; `None` if it
    /// does not say.
    async fn named_tasks(&self, network_id: &str) -> Option<BTreeSet<String>>;

    /// Asks the engine whether it runs a manager. Returns `None` if it does not answer.
    async fn is_manager(&self) -> Option<bool>;

    /// Sets how the engine joins the next swarm.
    fn set_options(&self, options: EngineJoinOptions);

    /// Waits until the engine has followed the daemon's current state, or has failed to.
    async fn follow(&self);

    /// Like [`follow`](Self::follow), but restarts the engine and its containers if it needs that
    /// to use the daemon's addresses.
    async fn follow_addresses(&self);

    /// Notes that the engine is about to stop. Returns the run ID of the machine's reports, which
    /// changes when the engine is back.
    async fn begin_stop(&self) -> u64;

    /// Explains why the engine is not paired, and what to do. Returns `None` if there is no
    /// problem.
    fn problem(&self) -> Option<String>;

    /// Adds the engine's part of the daemon's status.
    fn describe(&self, status: &mut GetStatusResponse);
}

/// Access to the loops that work with the engine, if the daemon has one. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct EngineHandle {
    engine: Arc<OnceLock<Arc<dyn LocalEngine>>>,
    /// Reports on the containers that mount a Docker socket.
    pub socket_mounts: SocketMounts,
    /// The engine's plugins.
    pub plugins: skep_plugin_client::Plugins,
    /// The registries of images.
    pub registries: skep_maintenance::RegistriesHandle,
}

impl EngineHandle {
    /// Gives the daemon its engine. Only the first call has an effect.
    pub fn set(&self, engine: Arc<dyn LocalEngine>) {
        self.engine.get_or_init(|| engine);
    }

    /// The daemon's engine.
    pub fn get(&self) -> Option<&dyn LocalEngine> {
        self.engine.get().map(Arc::as_ref)
    }
}
