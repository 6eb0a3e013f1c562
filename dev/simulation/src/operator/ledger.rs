//! What the managers have acknowledged to the operator.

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
}

impl Ledger {
    /// Forgets what was acknowledged after a backup began.
    pub fn restore(&mut self, at_backup: &Ledger) {
        let unwanted_services = std::mem::take(&mut self.unwanted_services);
        *self = Ledger {
            unwanted_services,
            released: std::mem::take(&mut self.released),
            ..at_backup.clone()
        };
    }
}
