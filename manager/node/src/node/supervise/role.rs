//! Starts and stops the manager as the role in the certificate changes.

use std::time::Duration;

use skep_agent::AgentState;
use skep_ca::{Role, SecurityConfig, enroll::Managers, renewal::Renewals};
use skep_work::Activity;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use super::Supervisor;
use crate::node::{
    NodeExit,
    manager::{ManagerExit, ManagerStart, ManagerTask},
    removal::{promoted_again, removal_reason},
};

/// How long a manager that was removed from the raft group waits for its worker certificate before
/// it asks (SwarmKit's figure).
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(16);
/// Pause before a manager that did not come up is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// The error of a manager that was restored from an old copy.
const LOST_LOG: &str = "this manager's log lacks what it has acknowledged, as after putting its state folder back from an older copy; \
     it joins the raft group anew under another raft id, which needs a majority of the other managers";

impl Supervisor {
    /// Runs a manager whenever the certificate has the manager role, until `stop`.
    pub(super) async fn follow_role(
        &self,
        first: Option<ManagerTask>,
        session: watch::Receiver<AgentState>,
        managers: &dyn Managers,
        renewals: &Renewals,
        stop: &CancellationToken,
    ) -> NodeExit {
        // A manager's certificate without a running manager means that its first start found no
        // log.
        let mut lost_log = first.is_none();
        let mut running = first;
        let mut was_worker = false;
        loop {
            if stop.is_cancelled() {
                return NodeExit::Stopped;
            }

            // While no manager runs, wait for the manager role, and start one.
            let Some(mut manager) = running.take() else {
                if self.parts.security.identity().role == Role::Worker {
                    (was_worker, lost_log) = (true, false);
                    self.manager_error.send_replace(None);
                }
                tokio::select! {
                    () = role_becomes(&self.parts.security, Role::Manager) => {}
                    () = stop.cancelled() => return NodeExit::Stopped,
                }
                // A manager that lost its log has to give up its raft ID first, which `Restart`
                // does.
                let next =
                    if lost_log { ManagerStart::Restart } else { ManagerStart::Join(Vec::new()) };
                let started = tokio::select! {
                    started = self.start_manager(next, None) => started,
                    () = stop.cancelled() => return NodeExit::Stopped,
                };
                match started {
                    Ok(manager) => {
                        Activity::ManagerStart.succeeded();
                        // An operator has promoted it.
                        if std::mem::take(&mut was_worker) {
                            self.parts.files.delete_removed_manager().await;
                        }
                        lost_log = false;
                        self.manager_error.send_replace(None);
                        running = Some(manager);
                    }
                    Err(error) => {
                        warn!(failing = Activity::ManagerStart.id(), %error, "starting the manager failed; retrying");
                        if lost_log {
                            let text = format!("{LOST_LOG}; not yet: {error}");
                            self.manager_error.send_replace(Some(text));
                        }
                        tokio::select! {
                            () = tokio::time::sleep(RESTART_PAUSE) => {}
                            () = stop.cancelled() => return NodeExit::Stopped,
                        }
                    }
                }
                continue;
            };

            // Wait until the manager ends, or has to be stopped.
            let exit = tokio::select! {
                exit = manager.ended() => exit,
                () = self.until_worker() => {
                    info!("this node is now a worker; stopping its manager");
                    manager.stop();
                    match manager.ended().await {
                        failed @ ManagerExit::Failed(_) => failed,
                        ManagerExit::Stopped
                        | ManagerExit::Removed
                        | ManagerExit::LostEntries(_) => ManagerExit::Removed,
                    }
                }
                () = stop.cancelled() => {
                    manager.stop();
                    manager.ended().await
                }
            };

            self.forget_manager();
            match exit {
                ManagerExit::Stopped => return NodeExit::Stopped,
                ManagerExit::Failed(error) => return NodeExit::Failed { error },
                ManagerExit::LostEntries(reason) => match self.archive_old_copy().await {
                    Ok(folder) => {
                        error!(%reason, folder = %folder.display(), "{LOST_LOG}; the old log is kept");
                        self.manager_error.send_replace(Some(LOST_LOG.to_owned()));
                        lost_log = true;
                    }
                    Err(error) => return NodeExit::Failed { error: format!("{reason}; {error}") },
                },
                ManagerExit::Removed => {
                    let promoted = promoted_again(session.clone());
                    if let Err(error) = self.archive().await {
                        return NodeExit::Failed { error: error.to_string() };
                    }
                    let removal = tokio::select! {
                        reason = self.await_worker_role(managers, renewals, stop) => reason,
                        () = promoted, if !self.leaving.is_cancelled() => None,
                    };
                    if let Some(reason) = removal {
                        return NodeExit::Removed { reason };
                    }
                }
            }
        }
    }

    /// Waits for the worker certificate after a removal from the raft group. Returns a reason if
    /// the cluster has removed the node.
    async fn await_worker_role(
        &self,
        managers: &dyn Managers,
        renewals: &Renewals,
        stop: &CancellationToken,
    ) -> Option<String> {
        for _ in 0..2 {
            tokio::select! {
                () = role_becomes(&self.parts.security, Role::Worker) => return None,
                () = stop.cancelled() => return None,
                () = tokio::time::sleep(ROLE_CHANGE_TIMEOUT) => {}
            }
            if let Some(reason) = removal_reason(managers, &self.parts.security).await {
                return Some(reason);
            }
            renewals.renew_now();
        }
        warn!("this node still has a manager certificate; joining the raft group again");
        None
    }

    /// Resolves when the node is a worker. Until then, remembers its latest manager credentials.
    async fn until_worker(&self) {
        let security = &self.parts.security;
        let mut changes = security.watch();
        loop {
            changes.mark_unchanged();
            let credentials = security.credentials();
            if credentials.identity().role == Role::Worker {
                return;
            }
            *self.manager_credentials.lock() = credentials;
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

async fn role_becomes(security: &SecurityConfig, role: Role) {
    let mut changes = security.watch();
    loop {
        changes.mark_unchanged();
        if security.identity().role == role {
            return;
        }
        if changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
