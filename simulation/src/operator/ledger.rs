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
}

impl Ledger {
    /// Forgets what was acknowledged after a backup began.
    pub fn restore(&mut self, at_backup: &Ledger) {
        let unwanted_services = std::mem::take(&mut self.unwanted_services);
        *self = Ledger { unwanted_services, ..at_backup.clone() };
    }
}
