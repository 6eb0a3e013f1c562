//! The managers of the swarm, and which of them clients reach.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail, ensure};
use skep_proto::skep::{GetRaftStatusResponse, InitRequest, JoinRequest};

use super::{
    folder::Folder,
    manager::{Launcher, Manager},
    wait::until,
};

pub struct Group {
    /// The managers, in the order in which they have joined. They must be dropped before `folder`.
    pub managers: Vec<Manager>,
    pub launcher: Launcher,
    pub folder: Folder,
    /// The number in the name of the newest manager.
    last_number: u32,
}

impl Group {
    pub fn new(launcher: Launcher, folder: Folder) -> Group {
        Group { managers: Vec::new(), launcher, folder, last_number: 0 }
    }

    /// Starts the first manager.
    pub async fn init(&mut self) -> anyhow::Result<()> {
        let manager = self.create_manager().await?;
        manager.backend().daemon().init(InitRequest::default()).await?;
        self.folder.link_to(&manager.control_socket())?;
        self.managers.push(manager);
        Ok(())
    }

    /// Starts another manager, which joins with the token. Returns its node ID.
    pub async fn join(&mut self) -> anyhow::Result<String> {
        let (leader, _) = self.leader().await?;
        let request = JoinRequest {
            remote_addrs: vec![leader.status().await?.advertise_addr],
            token: leader.join_tokens().await?.manager,
            ..JoinRequest::default()
        };
        let manager = self.create_manager().await?;
        let joined = manager.backend().daemon().join(request).await?.into_inner();
        self.managers.push(manager);
        Ok(joined.node_id)
    }

    async fn create_manager(&mut self) -> anyhow::Result<Manager> {
        self.last_number += 1;
        let name = format!("manager-{}", self.last_number);
        Manager::create(&self.launcher, self.folder.path(), name).await
    }

    /// Returns the position of a manager in [`managers`](Self::managers).
    pub fn position(&self, name: &str) -> anyhow::Result<usize> {
        self.managers.iter().position(|manager| manager.name == name).with_context(|| {
            let names: Vec<&str> = self.managers.iter().map(|manager| &*manager.name).collect();
            format!("there is no manager {name:?}; name one of {}", names.join(", "))
        })
    }

    fn running(&self) -> impl Iterator<Item = &Manager> {
        self.managers.iter().filter(|manager| manager.is_running())
    }

    /// Fails if too few managers run to elect a leader.
    pub fn check_quorum(&self) -> anyhow::Result<()> {
        let (running, all) = (self.running().count(), self.managers.len());
        let quorum = all / 2 + 1;
        ensure!(
            running >= quorum,
            "{running} of {all} managers run, and a leader needs {quorum}; run 'skepd dev start'"
        );
        Ok(())
    }

    /// Waits for a leader that accepts writes, and that a quorum confirms.
    pub async fn leader(&self) -> anyhow::Result<(&Manager, GetRaftStatusResponse)> {
        self.check_quorum()?;
        let (index, status) = until("a leader", async || self.find_leader().await).await?;
        Ok((&self.managers[index], status))
    }

    async fn find_leader(&self) -> anyhow::Result<(usize, GetRaftStatusResponse)> {
        for (index, manager) in self.managers.iter().enumerate() {
            if manager.is_running()
                && let Ok(status) = manager.raft_status().await
                && status.serving_writes
            {
                manager.join_tokens().await?;
                return Ok((index, status));
            }
        }
        bail!("no manager accepts writes")
    }

    /// Points the clients at another manager if theirs has ended.
    pub fn keep_clients_connected(&mut self) -> anyhow::Result<()> {
        self.managers.iter_mut().for_each(Manager::reap);
        let linked = fs::read_link(self.folder.control_socket())?;
        let running = Vec::from_iter(self.running().map(Manager::control_socket));
        if let Some(other) = replacement(&linked, &running) {
            self.folder.link_to(other)?;
        }
        Ok(())
    }

    /// Kills all managers. They are frozen first, so that none reports the loss of another.
    pub async fn stop(mut self) {
        self.managers.iter().for_each(Manager::freeze);
        for manager in &mut self.managers {
            manager.kill().await;
        }
    }
}

/// Returns the socket that clients should use instead of `linked`, if the manager of that one no
/// longer runs.
fn replacement<'s>(linked: &Path, running: &'s [PathBuf]) -> Option<&'s PathBuf> {
    if running.iter().any(|socket| socket == linked) {
        return None;
    }
    running.first()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_stay_with_their_manager_while_it_runs() {
        let running = ["first", "second"].map(PathBuf::from);
        assert_eq!(replacement(Path::new("second"), &running), None);
        assert_eq!(replacement(Path::new("ended"), &running), Some(&running[0]));
    }
}
