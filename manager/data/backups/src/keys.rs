//! Which nodes have had the keys of the storage.

use std::collections::BTreeSet;

use skep_objects::node::machines;
use skep_proto::{
    pairing::{has_managers_state, partner_id},
    skep::{BackupRepository, KeyRecipients, ResticAccess},
    swarmkit::{Node, NodeRole},
};
use skep_records::save;
use skep_store::{By, Tables, Tx};
use skep_volumes::{Result, VolumeError};

use crate::{Backups, stored_repository};

impl Backups {
    /// Records the managers, whose state has the keys. They stay recorded after a demotion.
    pub(crate) async fn record_managers(&self) -> Result<()> {
        let node_ids = manager_ids(&self.volumes.store.view());
        self.record_recipients(&node_ids).await
    }

    pub(crate) async fn record_recipients(&self, node_ids: &[String]) -> Result<()> {
        if !add_recipients(&mut self.repository()?, node_ids) {
            return Ok(());
        }
        let record = |tx: &mut Tx| {
            let mut repository = stored_repository(tx)?;
            add_recipients(&mut repository, node_ids);
            Ok::<_, VolumeError>(save(tx, &repository)?)
        };
        Ok(self.volumes.store.update(record).await?)
    }
}

/// Adds nodes to the recipients, and returns whether one is new. Without a list, all nodes count.
fn add_recipients(repository: &mut BackupRepository, node_ids: &[String]) -> bool {
    let Some(KeyRecipients { node_ids: recipients }) = &mut repository.key_recipients else {
        return false;
    };
    let all = BTreeSet::from_iter(recipients.iter().chain(node_ids).cloned());
    let is_changed = all.len() != recipients.len();
    *recipients = Vec::from_iter(all);
    is_changed
}

fn manager_ids(tables: &Tables) -> Vec<String> {
    let managers = tables.find::<Node>(By::Role(NodeRole::Manager));
    let pairs = managers.flat_map(|node| [Some(node.id.as_str()), partner_id(node)]);
    pairs.flatten().map(str::to_owned).collect()
}

/// Returns the machines that run a manager, and therefore have the repository's keys anyway.
pub fn machines_of_managers(tables: &Tables) -> impl Iterator<Item = &Node> {
    machines(tables).filter(|node| has_managers_state(node))
}

/// Returns the key recipients of a repository that replaces `old`. Earlier recipients count until
/// both the password and the storage credentials have changed.
pub fn recipients_after(
    old: Option<&BackupRepository>,
    new: &ResticAccess,
) -> Option<KeyRecipients> {
    let shares_keys = |old: &&BackupRepository| {
        let old = old.access.clone().unwrap_or_default();
        old.password == new.password
            || old.environment == new.environment && old.ssh_key == new.ssh_key
    };
    old.filter(shares_keys).map_or(Some(KeyRecipients::default()), |old| old.key_recipients.clone())
}
