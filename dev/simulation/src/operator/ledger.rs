//! The record of the changes that the managers have acknowledged to the operator.

use std::collections::BTreeSet;

/// IDs of objects.
#[derive(Clone, Default)]
pub struct Ledger {
    /// Configs are created only to be looked for later.
    pub configs: BTreeSet<String>,
    pub services: BTreeSet<String>,
    pub removed_services: BTreeSet<String>,
    /// Services whose removal was asked for, whatever the answer.
    pub unwanted_services: BTreeSet<String>,
    /// Sticky slots whose release was asked for, by the name of their service.
    pub released: BTreeSet<(String, u64)>,
    /// Whether the operator has given up the data of the volume.
    pub has_unpinned: bool,
    /// How often the operator has told tasks to start on other data, whatever the answer.
    pub accepted_losses: u32,
}

impl Ledger {
    /// Forgets what was acknowledged after a backup began.
    pub fn restore(&mut self, at_backup: &Ledger) {
        let unwanted_services = std::mem::take(&mut self.unwanted_services);
        *self = Ledger {
            unwanted_services,
            released: std::mem::take(&mut self.released),
            has_unpinned: self.has_unpinned,
            // If the newer node is away, the restore returns to the data that was given up.
            accepted_losses: self.accepted_losses + u32::from(self.accepted_losses > 0),
            ..at_backup.clone()
        };
    }
}
