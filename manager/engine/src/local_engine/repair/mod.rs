//! Repairs an engine that cannot reach its swarm, because the machine has another address or had a
//! wrong date.
//!
//! Leaving and joining again would give the engine a new node ID, and pinned volumes name the old
//! one. So the daemon corrects the files in the engine's data folder. The engine reads them only
//! when it starts. The daemon restarts it if it runs no container, as after a reboot, or if the
//! operator has asked for it. Otherwise it reports that a restart is needed.

mod addresses;
mod files;

use std::{path::Path, time::Duration};

use skep_ca::{Identity, Role, certificate::Certificate};
use skep_docker_client::Info;
use skep_node::{address::AddressState, node::Node};
use skep_proto::swarmkit::{self, node_status::State};
use tokio::time::Instant;
use tracing::warn;

use self::{addresses::Addresses, files::EngineFiles};
use super::{Problem, unit};

/// Restarts for one fault. The second is for an engine that has overwritten a file as it stopped.
const RESTARTS_MAX: u32 = 2;
/// How long a wrong date or a failed start may last before the daemon acts. The date may be
/// corrected, and the engine retries some failures itself.
const REPAIR_DELAY: Duration = Duration::from_secs(30);

/// Why an engine cannot reach its swarm.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Fault {
    #[error("still uses a former address")]
    Address,
    #[error("has a certificate that is not valid at this machine's date")]
    Certificate,
    #[error("could not start its node ({0})")]
    Start(String),
}

/// When the daemon may restart the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The engine does not follow the daemon.
    Never,
    WithoutContainers,
    /// The operator has changed the addresses.
    Requested,
}

impl Restart {
    fn is_allowed(self, engine: &Info) -> bool {
        match self {
            Restart::Never => false,
            Restart::WithoutContainers => engine.containers_running + engine.containers_paused == 0,
            Restart::Requested => true,
        }
    }
}

/// The progress of a repair. It starts again when the fault is gone.
#[derive(Default)]
pub struct Repair {
    restarts: u32,
    fault_since: Option<Instant>,
    /// Whether the certificate on disk is newer than the one that the engine has loaded.
    has_new_certificate: bool,
}

impl Repair {
    /// Looks for a fault, and repairs it. Returns whether the engine was restarted.
    pub async fn pass(
        &mut self,
        node: &Node,
        address: &AddressState,
        socket: &Path,
        engine: &Info,
        restart: Restart,
    ) -> Result<bool, Problem> {
        let files = EngineFiles::new(&engine.docker_root_dir);
        let addresses = Addresses::of(node, address);
        let fault = match own_certificate(node, engine, &files).await {
            None => None,
            Some(_) if addresses.differ(&engine.swarm, restart == Restart::Requested) => {
                Some(Fault::Address)
            }
            Some((certificate, identity)) => self.date_fault(node, engine, &certificate, identity),
        };
        let Some(fault) = fault else {
            *self = Repair::default();
            return Ok(false);
        };

        // Fix the engine's files. A wrong address is fixed at once, and other faults only if they
        // last.
        let failed = |error: anyhow::Error| Problem::NotRepaired {
            fault: fault.clone(),
            error: format!("{error:#}"),
        };
        let lasted = self.fault_since.get_or_insert_with(Instant::now).elapsed();
        match fault {
            Fault::Address => files.write_addresses(addresses).await.map_err(failed)?,
            _ if lasted < REPAIR_DELAY => return Err(Problem::AwaitsRepair(fault)),
            Fault::Certificate => {
                files.replace_invalid_certificate(node).await.map_err(failed)?;
                self.has_new_certificate = true;
            }
            Fault::Start(_) => {}
        }

        // The repair takes effect only when the engine restarts.
        if !restart.is_allowed(engine) || !unit::has_unit(socket) || self.restarts >= RESTARTS_MAX {
            return Err(Problem::NeedsRestart(fault));
        }
        warn!(%fault, "restarting the Docker Engine");
        *self = Repair { restarts: self.restarts + 1, ..Repair::default() };
        unit::restart().await.map_err(failed)?;
        Ok(true)
    }

    /// Returns the fault of an engine whose certificate is not valid at the current date, or was
    /// replaced. An engine with a session is left alone, whatever its certificate says.
    fn date_fault(
        &self,
        node: &Node,
        engine: &Info,
        certificate: &Certificate,
        identity: Identity,
    ) -> Option<Fault> {
        let is_valid = certificate.is_valid_at(node.security().clock().now());
        if engine.swarm.is_active() && !is_known_to_be_down(node, identity) {
            None
        } else if !is_valid || self.has_new_certificate {
            Some(Fault::Certificate)
        } else {
            engine.swarm.has_failed().then(|| Fault::Start(engine.swarm.error.clone()))
        }
    }
}

/// Returns the engine's certificate and identity, if the engine is a worker in this node's swarm.
async fn own_certificate(
    node: &Node,
    engine: &Info,
    files: &EngineFiles,
) -> Option<(Certificate, Identity)> {
    if engine.swarm.is_inactive() {
        return None;
    }
    let certificate = files.certificate().await?;
    let identity = Identity::from_certificate(&certificate.der).ok()?;
    let is_own = identity.cluster_id == node.identity().cluster_id && identity.role == Role::Worker;
    is_own.then_some((certificate, identity))
}

fn is_known_to_be_down(node: &Node, engine: Identity) -> bool {
    let Some(view) = node.manager().map(|manager| manager.view()) else { return false };
    let status = view.get::<swarmkit::Node>(&engine.node_id).and_then(|node| node.status.as_ref());
    status.is_some_and(|status| status.state() != State::Ready)
}

#[cfg(test)]
mod tests;
