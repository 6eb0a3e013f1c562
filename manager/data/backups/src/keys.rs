//! Which nodes have had the keys of the repository, and the end of keys that were replaced.

use std::collections::BTreeSet;

use skep_objects::node::machines;
use skep_proto::{
    pairing::{is_managers_engine, partner_id},
    skep::{BackupRepository, KeyHolders, ResticAccess},
    swarmkit::{Node, NodeRole},
};
use skep_records::save;
use skep_store::{By, Tables, Tx};
use skep_volumes::{Result, VolumeError};

use crate::{Backups, stored_repository, swarm_name};

impl Backups {
    /// Returns the repository credentials to send to a node, after recording the node as a key
    /// holder.
    pub(crate) async fn access_for_node(&self, node_id: &str) -> Result<ResticAccess> {
        let repository = self.record_holders(&[node_id.to_owned()]).await?;
        let lock_owner = swarm_name(&self.volumes.store.view())?;
        Ok(ResticAccess { lock_owner, ..repository.node_access.unwrap_or_default() })
    }

    /// Records the managers, whose state has the keys. They stay recorded after a demotion.
    pub(crate) async fn record_managers(&self) -> Result<()> {
        let node_ids = manager_ids(&self.volumes.store.view());
        self.record_holders(&node_ids).await.map(drop)
    }

    async fn record_holders(&self, node_ids: &[String]) -> Result<BackupRepository> {
        let mut repository = self.repository()?;
        if !add_holders(&mut repository, node_ids) {
            return Ok(repository);
        }
        let record = |tx: &mut Tx| {
            let mut repository = stored_repository(tx)?;
            add_holders(&mut repository, node_ids);
            save(tx, &repository)?;
            Ok::<_, VolumeError>(repository)
        };
        Ok(self.volumes.store.update(record).await?)
    }

    /// Removes the keys that nodes had under earlier passwords. Returns a warning if it cannot.
    pub(crate) async fn remove_old_keys(
        &self,
        old: Option<BackupRepository>,
        new: &BackupRepository,
    ) -> Option<String> {
        let key_id = |access: &Option<ResticAccess>| Some(access.as_ref()?.key_id.clone());
        let old_id = old.filter(|old| old.id == new.id).and_then(|old| key_id(&old.node_access))?;
        let access = new.access.clone()?;
        let current_id = key_id(&new.node_access)?;
        let error = self.repositories.remove_node_keys(access, &current_id, &old_id).await.err()?;
        // Older versions of restic list only 8 digits.
        let is_current = old_id.starts_with(&current_id) || current_id.starts_with(&old_id);
        let command = if is_current { "list".to_owned() } else { format!("remove {old_id}") };
        Some(format!(
            "an earlier key of the nodes may still open the repository ({error}); when no backup \
             runs, run 'restic key {command}'"
        ))
    }
}

/// Adds nodes to the holders, and returns whether one is new. Without a list, all nodes count.
fn add_holders(repository: &mut BackupRepository, node_ids: &[String]) -> bool {
    let Some(KeyHolders { node_ids: holders }) = &mut repository.key_holders else { return false };
    let all = BTreeSet::from_iter(holders.iter().chain(node_ids).cloned());
    let is_changed = all.len() != holders.len();
    *holders = Vec::from_iter(all);
    is_changed
}

fn manager_ids(tables: &Tables) -> Vec<String> {
    let managers = tables.find::<Node>(By::Role(NodeRole::Manager));
    let pairs = managers.flat_map(|node| [Some(node.id.as_str()), partner_id(node)]);
    pairs.flatten().map(str::to_owned).collect()
}

/// Returns the machines that run a manager, and therefore have the repository's keys anyway.
pub fn machines_of_managers(tables: &Tables) -> impl Iterator<Item = &Node> {
    machines(tables).filter(|node| node.role() == NodeRole::Manager || is_managers_engine(node))
}

/// Returns the key holders of a repository that replaces `old`. Earlier holders count until both
/// the password and the storage credentials have changed.
pub fn holders_after(old: Option<&BackupRepository>, new: &ResticAccess) -> Option<KeyHolders> {
    let shares_keys = |old: &&BackupRepository| {
        let old = old.access.clone().unwrap_or_default();
        old.password == new.password
            || old.environment == new.environment && old.ssh_key == new.ssh_key
    };
    old.filter(shares_keys).map_or(Some(KeyHolders::default()), |old| old.key_holders.clone())
}
