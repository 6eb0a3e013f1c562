//! Chooses how a manager starts, from what the state folder has, and starts it.

use skep_ca::connect;

use super::{Parts, Supervisor};
use crate::node::{
    Manager, NodeError,
    lock::keyring,
    manager::{ManagerConfig, ManagerStart, ManagerTask},
    port::PortBinder,
    remote::Remote,
};

impl Supervisor {
    /// Starts a manager and waits until it is ready.
    pub(super) async fn start_manager(
        &self,
        start: ManagerStart,
        remote: Option<Remote>,
    ) -> Result<ManagerTask, NodeError> {
        let Parts { config, files, clock, security, key_file, remotes, advertise } = &self.parts;
        let binder = PortBinder { config, files, security };
        let remote = match remote {
            Some(remote) => remote,
            None if advertise.is_empty() && !files.has_raft_log()? => binder.for_join().await?,
            None => binder.for_restart(None).await?.0,
        };

        // Leave this node out of the managers to join through: it does not lead, so it cannot
        // answer.
        let own_id = security.identity().node_id;
        let known = || -> Vec<String> {
            let remotes = remotes.watch();
            let others = remotes.borrow();
            let others = others.iter().filter(|known| known.node_id != own_id.as_str());
            others.map(|known| known.addr.clone()).collect()
        };
        let start = match start {
            // An earlier attempt may have created a log; continue with it.
            ManagerStart::Join(addrs) if addrs.is_empty() && files.has_raft_log()? => {
                ManagerStart::Restart
            }
            ManagerStart::Join(addrs) if addrs.is_empty() => ManagerStart::Join(known()),
            // The daemon was stopped before it had a log.
            ManagerStart::Restart if files.is_joining()? => ManagerStart::Join(known()),
            ManagerStart::Restart if !files.has_raft_log()? => ManagerStart::Rejoin(known()),
            start => start,
        };

        let advertise = match (advertise.is_empty(), &config.advertise) {
            (false, _) => advertise.clone(),
            (true, Some(advertise)) => advertise.with_default_port(remote.addr.port()),
            (true, None) => remote.addr.to_string(),
        };
        let founder = matches!(start, ManagerStart::Found(_));
        let joins = matches!(start, ManagerStart::Join(_));
        let rejoins = matches!(start, ManagerStart::Rejoin(_));
        if joins {
            files.begin_join()?;
        }

        let hostname = &config.hostname;
        let config = ManagerConfig {
            security: security.clone(),
            key_file: key_file.clone(),
            keyring: keyring(key_file).await?,
            clock: clock.clone(),
            raft_dir: files.raft(),
            engine: config.engine.clone(),
            backups: config.backups.clone(),
            address: config.address.clone(),
            remote,
            advertise,
            availability: config.availability,
        };
        let waits = !matches!(start, ManagerStart::Restart | ManagerStart::ForceNewCluster);
        let (manager, mut task) = Manager::start(config, start).await?;
        manager.access().audit.resume(hostname);
        files.end_join()?;

        // A restarted manager may have to wait for the others, but its operator needs access now.
        if waits && let Err(error) = manager.ready(founder).await {
            // The group may have removed it, after a demotion. That is handled like the end of any
            // other manager.
            if rejoins && matches!(error, NodeError::Ended(_)) {
                return Ok(task);
            }
            if joins {
                // Leave while the raft node still runs: the group may need its vote for the
                // removal.
                let left = manager.leave_raft_group().await;
                task.stop();
                task.ended().await;
                // If the group still counts the member, it continues with its log at the next
                // start.
                if left {
                    files.delete_raft()?;
                }
            }
            return Err(error);
        }

        self.manager.send_replace(Some(manager));
        self.local.send_replace(Some(connect::unix(&self.parts.config.control)));
        Ok(task)
    }
}
