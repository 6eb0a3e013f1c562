//! What the managers and the holder's program agree on.

use serde_json::{Map, Value, json};

use crate::{Config, HostConfig, Labels, typed};

/// The label of a container spec with the fields that need a holder. In the holder's container, it
/// has the [`HolderPlan`].
pub const LABEL: &str = "skep.container";
/// The label of a real container that has the ID of its holder.
pub const HELD_BY_LABEL: &str = "org.skep.held-by";
/// The folder in a holder with the mounts that the real container does not get.
pub const MOUNT_FOLDER: &str = "/.skep";
/// The names of the program and of the link to the engine's socket, in that folder and in a node's
/// folder for holders.
pub const FILES: [&str; 2] = ["holder", "engine.sock"];
/// The path of the machine's `/run` in a holder.
pub const RUN_MOUNT: &str = "/.skep/run";
/// The exit code of a holder that could not start the real container, as that of `docker run`.
pub const EXIT_NOT_STARTED: u8 = 125;

answers! {
    "PascalCase";

    /// How the real container differs from its holder. A running task keeps the plan of the release
    /// that has started it, so the keys never change.
    struct HolderPlan {
        /// The holder passes this and `host_config` to the engine.
        config: Map<String, Value>,
        host_config: Map<String, Value>,
        /// The paths of the secrets and configs.
        files: Vec<String>,
        labels: Labels,
        /// The name of the service whose network the container joins.
        network_of: Option<String>,
        /// Whether a task that fails gets a next one.
        is_restarted: bool,
        service: String,
        is_job: bool,
    }
}

impl HolderPlan {
    pub fn typed_config(&self) -> Config {
        typed(&json!(self.config))
    }

    pub fn typed_host_config(&self) -> HostConfig {
        typed(&json!(self.host_config))
    }
}
