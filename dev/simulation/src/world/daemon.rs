//! `skepd` on a simulated machine.

use std::{path::PathBuf, sync::Arc};

use skep_node::{
    config::{Config, MANAGER_PORT},
    control_socket,
    daemon::{Daemon, State},
    node::{Manager, Node},
};
use skep_proto::swarmkit::node_spec::Availability;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::{HostId, host::Host, network::ip};

/// The address at which other nodes reach the manager of a machine.
pub fn manager_addr(host: HostId) -> String {
    format!("{}:{MANAGER_PORT}", ip(host))
}

pub struct DaemonProcess {
    pub daemon: Daemon,
    /// An operator's connection to the control socket. It works only in tasks of this process.
    pub control: Channel,
    shutdown: CancellationToken,
    actor: JoinHandle<()>,
}

impl DaemonProcess {
    /// Starts the daemon in the machine's new process. Its state folder has the machine's name.
    pub fn start(host: &Host) -> DaemonProcess {
        let socket = PathBuf::from("control.sock");
        let config = Config {
            state_dir: PathBuf::from(&host.name),
            listen: Some((ip(host.id), MANAGER_PORT).into()),
            advertise: None,
            control: socket.clone(),
            metrics: None,
            hostname: host.name.clone(),
            // A daemon without an engine runs no tasks.
            availability: Availability::Drain,
            unlock_key_file: None,
            force_new_cluster: false,
            engine: Default::default(),
            backups: Default::default(),
            reserves_disk_space: false,
            address: Default::default(),
        };
        let shutdown = CancellationToken::new();
        host.enter(|| {
            let started = Daemon::start(config, host.clock(), shutdown.clone());
            let (daemon, actor) = started.expect("the last process has released the state folder");
            let bound =
                control_socket::bind(&socket).expect("the last process has released the socket");
            tokio::spawn(control_socket::serve(bound, daemon.clone(), shutdown.clone()));
            let control = skep_ca::connect::unix(&socket);
            DaemonProcess { daemon, control, shutdown, actor: tokio::spawn(actor) }
        })
    }

    /// Begins a graceful shutdown, as SIGTERM does.
    pub fn terminate(&self) {
        self.shutdown.cancel();
    }

    pub fn has_exited(&self) -> bool {
        self.actor.is_finished()
    }

    /// The node, while it is in a swarm.
    pub fn node(&self) -> Option<Arc<Node>> {
        match self.daemon.state() {
            State::Active(node) => Some(node),
            _ => None,
        }
    }

    pub fn manager(&self) -> Option<Arc<Manager>> {
        self.node()?.manager()
    }
}
