//! The engine itself, and its images, volumes, plugins and events.

use std::path::PathBuf;

use serde_json::Value;

use crate::{Config, Labels};

answers! {
    "PascalCase";

    /// The answer of `docker info`.
    struct Info {
        /// The host name.
        name: String,
        server_version: String,
        docker_root_dir: PathBuf,
        /// Pairs of a name and a value.
        driver_status: Vec<Vec<String>>,
        security_options: Vec<String>,
        logging_driver: String,
        live_restore_enabled: bool,
        containers_running: u64,
        containers_paused: u64,
        swarm: SwarmInfo,
        /// Engines before version 27 do not report it.
        containerd: Option<Containerd>,
        /// Engines before 28.2 do not report it, and support only iptables.
        firewall_backend: FirewallBackend,
    }

    struct Containerd {
        /// The path of its socket.
        address: String,
    }

    struct FirewallBackend {
        /// Such as `iptables`, `nftables` or `iptables+firewalld`.
        driver: String,
    }

    /// The engine's report about its own membership in a swarm.
    struct SwarmInfo {
        local_node_state: String,
        node_addr: String,
        node_id "NodeID": String,
        /// Whether the engine is a manager.
        control_available: bool,
        error: String,
        remote_managers: Vec<RemoteManager>,
        cluster: Swarm,
    }

    struct RemoteManager {
        node_id "NodeID": String,
        addr: String,
    }

    /// The swarm of an engine that is a manager.
    struct Swarm {
        id "ID": String,
        join_tokens: JoinTokens,
    }

    struct JoinTokens {
        manager: String,
    }

    /// The answer of `docker version`.
    struct Version {
        version: String,
        api_version: String,
        min_api_version "MinAPIVersion": String,
    }

    /// An image, as the engine lists or inspects it.
    struct Image {
        id: String,
        repo_tags: Vec<String>,
        repo_digests: Vec<String>,
        /// A text in an inspection, and Unix seconds in a list.
        created: Value,
        size: i64,
        config: Config,
        root "RootFS": RootFs,
        /// Present only if the engine uses the containerd image store.
        descriptor: Option<Descriptor>,
    }

    struct RootFs {
        /// The digests of the uncompressed layers.
        layers: Vec<String>,
    }

    /// What a registry has under the name of an image.
    struct Distribution {
        descriptor: Descriptor,
    }

    struct Volume {
        name: String,
        driver: String,
        mountpoint: PathBuf,
        labels: Labels,
        options: Labels,
    }

    struct Volumes {
        volumes: Vec<Volume>,
    }

    struct Plugin {
        id: String,
        name: String,
        enabled: bool,
        config: PluginConfig,
        settings: PluginSettings,
    }

    struct PluginConfig {
        interface: PluginInterface,
    }

    struct PluginInterface {
        types: Vec<String>,
        socket: String,
    }

    struct PluginSettings {
        mounts: Vec<crate::Mount>,
    }

    struct Event {
        action: String,
        actor: Actor,
        unix_nanos "timeNano": i64,
    }

    /// The object of an event.
    struct Actor {
        id "ID": String,
        /// The object's labels, and the details of the event.
        attributes: Labels,
    }
}

answers! {
    "camelCase";

    struct Descriptor {
        digest: String,
    }

    /// The body of a refusal, or a line in the progress of a pull or a push. Those fail with the
    /// status 200, and `error_detail` in their last line.
    struct Message {
        message: String,
        error_detail: Option<Box<Message>>,
    }
}

impl SwarmInfo {
    /// Returns whether the engine is in no swarm.
    pub fn is_inactive(&self) -> bool {
        matches!(self.local_node_state.as_str(), "" | "inactive")
    }

    /// Returns whether the engine has had a session with a manager since its start.
    pub fn is_active(&self) -> bool {
        self.local_node_state == "active"
    }

    /// Returns whether the engine's node has stopped with an error.
    pub fn has_failed(&self) -> bool {
        self.local_node_state == "error"
    }
}
