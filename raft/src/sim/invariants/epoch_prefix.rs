//! Epoch prefix: the committed proposals of an epoch are a prefix of all its proposals. None
//! commits twice, and none that was refused commits. This is the contract of
//! [`Epoch`](crate::Epoch): later proposals are computed on top of earlier ones, so a later one
//! must not commit without the earlier ones.

use std::collections::BTreeMap;

use super::super::trace::hash_bytes;
use super::Violation;
use crate::{Committed, Epoch, Ticket};

#[derive(Clone, Copy, Debug)]
struct Proposed {
    life: u32,
    epoch: u64,
    /// The proposal's position among those of its epoch.
    number: u64,
    ticket: Ticket,
    refused: bool,
    committed: Option<u64>,
}

/// Every proposal that was made, by the hash of its bytes.
#[derive(Debug, Default)]
pub struct Ledger {
    proposed: BTreeMap<u64, Proposed>,
    by_ticket: BTreeMap<(u32, Ticket), u64>,
    taken: BTreeMap<(u32, u64), u64>,
    committed: BTreeMap<(u32, u64), u64>,
}

impl Ledger {
    /// Records a proposal. `taken` is false if it was refused at once.
    pub fn proposed(&mut self, life: u32, epoch: Epoch, ticket: Ticket, data: &[u8], taken: bool) {
        let hash = hash_bytes(data);
        let count = self.taken.entry((life, epoch.0)).or_default();
        let proposed = Proposed {
            life,
            epoch: epoch.0,
            number: *count,
            ticket,
            refused: !taken,
            committed: None,
        };
        *count += u64::from(taken);
        self.proposed.insert(hash, proposed);
        self.by_ticket.insert((life, ticket), hash);
    }

    /// Records that the proposer was told of a refusal, and checks that the proposal has not
    /// committed.
    pub fn refused(&mut self, life: u32, ticket: Ticket) -> Result<(), Violation> {
        let hash = self.by_ticket.get(&(life, ticket));
        let Some(proposed) = hash.and_then(|hash| self.proposed.get_mut(hash)) else {
            return Err(violation(format!("{ticket:?} is refused, but was never proposed")));
        };
        proposed.refused = true;
        match proposed.committed {
            None => Ok(()),
            Some(index) => {
                Err(violation(format!("{ticket:?} is refused, but was committed at {index}")))
            }
        }
    }

    /// Records that an entry is applied for the first time on any member, and checks that it is the
    /// next proposal of its epoch.
    pub fn committed(&mut self, entry: &Committed) -> Result<(), Violation> {
        let index = entry.index;
        let Some(proposed) = self.proposed.get_mut(&hash_bytes(&entry.data)) else {
            return Err(violation(format!("entry {index} was never proposed")));
        };
        let Proposed { life, epoch, number, ticket, refused, committed } = *proposed;
        if let Some(before) = committed {
            return Err(Violation::new(
                "applied_once",
                format!("{ticket:?} of life {life} is committed at {before} and again at {index}"),
            ));
        }
        if refused {
            return Err(violation(format!(
                "{ticket:?} of life {life} is committed at {index}, but was refused"
            )));
        }
        proposed.committed = Some(index);
        let next = self.committed.entry((life, epoch)).or_default();
        if number != *next {
            return Err(violation(format!(
                "of epoch {epoch} of life {life} proposal {number} is committed at {index} where {next} had to come first"
            )));
        }
        *next += 1;
        Ok(())
    }

    /// Checks that an entry that is reported as committed under a ticket is the one proposed with
    /// that ticket.
    pub fn acknowledged(
        &self,
        life: u32,
        ticket: Ticket,
        entry: &Committed,
    ) -> Result<(), Violation> {
        if self.by_ticket.get(&(life, ticket)) == Some(&hash_bytes(&entry.data)) {
            Ok(())
        } else {
            Err(violation(format!("entry {} comes with another's {ticket:?}", entry.index)))
        }
    }
}

fn violation(detail: String) -> Violation {
    Violation::new("epoch_prefix", detail)
}
