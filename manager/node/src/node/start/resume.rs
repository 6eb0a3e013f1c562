//! Starts a node from its existing state folder.

use std::{error::Error as _, net::SocketAddr, sync::Arc, time::SystemTime};

use skep_agent::{Remote as KnownManager, remembered};
use skep_ca::{
    KeyFile, Role, RootCa, SecurityConfig, UnlockKey,
    files::RootFileError,
    key_file::{KeyFileError, KeyFileState},
    root::RootError,
};
use tracing::{info, warn};

use super::{NodeStarter, NodeTask, blocking, key_file_error};
use crate::{
    config::{Address, host_and_port},
    node::{
        Node, NodeError, NodeFiles,
        error::chain,
        is_specific,
        manager::ManagerStart,
        supervise::{self, FirstManager},
    },
};

impl NodeStarter<'_> {
    /// Opens the node's identity, checks that this machine is no clone, and runs the node.
    pub(super) async fn resume(
        self,
        unlock_key: Option<UnlockKey>,
        force_new_cluster: bool,
    ) -> Result<(Arc<Node>, NodeTask), NodeError> {
        // A worker binds nothing itself, but its engine would listen on all addresses.
        if self.config.listen.is_none() {
            self.files.check_listen_ip()?;
        }

        let (files, now) = (self.files.clone(), self.clock.now());
        let (root, key_file) = blocking(move || open_identity(&files, unlock_key, now)).await?;
        let security = SecurityConfig::new(root, key_file.credentials(), self.clock.clone())
            .map_err(|error| NodeError::Identity(error.to_string()))?;
        let identity = security.identity();
        let known = self.known_managers(identity.role)?;
        info!(cluster = %identity.cluster_id, node = %identity.node_id,
            role = identity.role.organizational_unit(), "resuming as a node of the swarm");

        if force_new_cluster && identity.role == Role::Manager {
            // The operator has decided that this machine is a swarm of its own.
            self.files.write_original(None)?;
        } else if let Some(original) = supervise::original_among(&security, &known).await {
            warn!(original, "another machine has the identity of this node; see 'skep status'");
            self.files.write_original(Some(&original))?;
        }
        let is_clone = self.files.read_original().is_some();

        let (first, advertise) = if identity.role == Role::Manager && !is_clone {
            let (first, advertise) =
                self.prepare_manager(&security, &known, force_new_cluster).await?;
            (Some(first), advertise)
        } else if force_new_cluster {
            return Err(NodeError::NotManager);
        } else {
            (None, String::new())
        };
        self.run(security, key_file, known, advertise, first).await
    }

    /// Binds the manager's port, and returns how the manager starts and the address that it
    /// advertises.
    async fn prepare_manager(
        &self,
        security: &SecurityConfig,
        known: &[KnownManager],
        force_new_cluster: bool,
    ) -> Result<(FirstManager, String), NodeError> {
        let identity = security.identity();
        let own = known.iter().find(|known| known.node_id == identity.node_id.as_str());
        let own = own
            .filter(|known| is_specific(&known.addr))
            .and_then(|known| host_and_port(&known.addr).ok());
        let moved = self.files.read_address().filter(|record| record.overrides_group);
        let moved_to = moved.map(|record| record.ip).filter(|_| self.config.advertise.is_none());

        // The only member of a new group has no leader that could fill in its host.
        let towards = known.first().filter(|_| own.is_some() || !force_new_cluster);
        let ip = self.advertise_ip(towards.map(|known| known.addr.as_str())).await?;
        let (remote, has_changed) = self.port_binder(security).for_restart(own.as_ref()).await?;

        let advertise = self.advertise(ip, remote.addr);
        let advertise = match (moved_to, own) {
            (Some(ip), own) => {
                let port = own.and_then(|addr| addr.port).filter(|_| !has_changed);
                SocketAddr::new(ip, port.unwrap_or(remote.addr.port())).to_string()
            }
            // Only an address with a specific host is announced to the group.
            (None, Some(own)) if (has_changed || force_new_cluster) && !is_specific(&advertise) => {
                Address { port: None, ..own }.with_default_port(remote.addr.port())
            }
            _ => advertise,
        };

        let start =
            if force_new_cluster { ManagerStart::ForceNewCluster } else { ManagerStart::Restart };
        Ok((FirstManager { start, remote: Some(remote) }, advertise))
    }

    /// Reads the addresses of the managers that the node has stored. A manager can start without
    /// them, because its raft log has them too. A worker would never find its swarm again.
    fn known_managers(&self, role: Role) -> Result<Vec<KnownManager>, NodeError> {
        let path = self.files.remotes();
        let what = match (remembered::load(&path), role) {
            (Ok(known), Role::Worker) if known.is_empty() => "it names none".to_owned(),
            (Ok(known), _) => return Ok(known),
            (Err(error), Role::Manager) => {
                warn!(%error, "the list of known managers cannot be read; the node continues without it");
                return Ok(Vec::new());
            }
            (Err(error), Role::Worker) => {
                error.source().map_or_else(|| error.to_string(), ToString::to_string)
            }
        };
        Err(NodeError::Files {
            path: path.display().to_string(),
            reason: format!(
                "this worker does not know the addresses of its managers ({what}): write \
                 [{{\"node_id\":\"\",\"addr\":\"HOST:2377\"}}] into the file, or `skep swarm leave --force` and join again"
            ),
        })
    }
}

/// Reads the root certificate and the node's key. Returns [`NodeError::Locked`] if the key is
/// encrypted, and the unlock key is missing or wrong.
fn open_identity(
    files: &NodeFiles,
    unlock_key: Option<UnlockKey>,
    now: SystemTime,
) -> Result<(RootCa, KeyFile), NodeError> {
    let folder = files.certificates();
    let root = folder.read_root(now).map_err(root_error)?;

    let key_file = match KeyFile::open(&folder).map_err(key_file_error)? {
        KeyFileState::Locked(locked) => match unlock_key {
            Some(key) => match locked.unlock(&key) {
                Ok(file) => file,
                Err(KeyFileError::InvalidKey) => return Err(NodeError::Locked),
                Err(error) => return Err(key_file_error(error)),
            },
            None => return Err(NodeError::Locked),
        },
        KeyFileState::Open(file) => file,
        KeyFileState::Absent => {
            return Err(NodeError::Files {
                        path: folder.key().display().to_string(),
                        reason: "the node's key is missing: restore it, or `skep swarm leave --force` and join again"
                            .to_owned(),
                    });
        }
    };

    let root = root.ok_or_else(|| NodeError::Files {
        path: folder.root().display().to_string(),
        reason: "the swarm's root CA is missing: restore it from another node".to_owned(),
    })?;
    Ok((root, key_file))
}

fn root_error(error: RootFileError) -> NodeError {
    match error {
        RootFileError::Root { source: RootError::NotValidNow(_), .. } => {
            NodeError::RootNotValidNow(chain(&error))
        }
        _ => NodeError::Identity(chain(&error)),
    }
}
