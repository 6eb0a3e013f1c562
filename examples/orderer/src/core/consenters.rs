//! The configured orderers, and the steps that make raft's membership match.
//!
//! A change is first ordered as a configuration block. Then the leader changes raft's membership.
//! Every leader compares the two, so it can finish a change of an earlier one. Until they match,
//! nothing else is ordered, and the only other change allowed is the one that reverts the current
//! one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use skep_raft::Membership;

use super::limits::Limits;
use crate::wire;

/// One orderer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consenter {
    /// The id from its settings.
    pub id: String,
    /// Its address when it was added. The current one is in raft's membership.
    pub addr: String,
}

/// The content of a configuration block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// Identifies the chain.
    pub chain_id: String,
    /// The limits of blocks.
    pub limits: Limits,
    /// The orderers by ID.
    pub consenters: BTreeMap<String, Consenter>,
}

/// A change of the configured orderers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds an orderer.
    Add(Consenter),
    /// Removes an orderer.
    Remove(String),
}

/// Why a change is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// There is no first block yet.
    #[error("the chain has no first block yet; try again")]
    NoChain,
    /// Another change is in progress.
    #[error(
        "another change of the orderers is in progress; wait for it, or revert it with the opposite change"
    )]
    InProgress,
    /// The id is in use.
    #[error("orderer {id} is a member already, at {addr}; remove it first, or use another id")]
    Taken {
        /// The ID that is in use.
        id: String,
        /// The address of the orderer with this ID.
        addr: String,
    },
    /// The orderer is configured already.
    #[error("orderer {0} is a member already")]
    Present(String),
    /// Another orderer has the address.
    #[error("the address {addr} belongs to orderer {id}")]
    AddressTaken {
        /// The ID of the orderer that has the address.
        id: String,
        /// The address that is in use.
        addr: String,
    },
    /// There is no such orderer.
    #[error("orderer {0} is not a member")]
    Unknown(String),
    /// The orderer to remove is the last one.
    #[error("orderer {0} is the last one and cannot be removed")]
    Last(String),
}

/// A step that makes raft's membership match the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait until this orderer joins.
    Admit(Consenter),
    /// Remove the member with this id.
    Remove(String),
}

impl Configuration {
    /// Encodes the item of a configuration block.
    pub fn encode(&self) -> Bytes {
        self.to_wire().encode_to_vec().into()
    }

    /// Encodes the configuration for a block or a snapshot.
    pub fn to_wire(&self) -> wire::Configuration {
        let consenter = |consenter: &Consenter| wire::Consenter {
            id: consenter.id.clone(),
            addr: consenter.addr.clone(),
        };
        wire::Configuration {
            chain_id: self.chain_id.clone(),
            limits: Some(self.limits.to_wire()),
            consenters: self.consenters.values().map(consenter).collect(),
        }
    }

    /// Decodes the item of a configuration block; `None` if it is invalid.
    pub fn decode(bytes: &Bytes) -> Option<Configuration> {
        Configuration::from_wire(wire::Configuration::decode(bytes.clone()).ok()?)
    }

    /// Decodes a configuration; `None` if it is invalid.
    pub fn from_wire(configuration: wire::Configuration) -> Option<Configuration> {
        let limits = Limits::from_wire(configuration.limits.as_ref()?).ok()?;
        let consenters = configuration
            .consenters
            .into_iter()
            .map(|c| (c.id.clone(), Consenter { id: c.id, addr: c.addr }));
        Some(Configuration {
            chain_id: configuration.chain_id,
            limits,
            consenters: consenters.collect(),
        })
    }

    /// The steps that make raft's membership match. Admissions come first, because a larger group
    /// is safer.
    pub fn steps(&self, members: &Membership) -> Vec<Step> {
        let present: BTreeSet<&str> =
            members.members().map(|member| name_of(&member.node_id)).collect();
        let missing = self.consenters.values().filter(|c| !present.contains(c.id.as_str()));
        let admit = missing.map(|consenter| Step::Admit(consenter.clone()));
        let surplus = present.iter().filter(|id| !self.consenters.contains_key(**id));
        let remove = surplus.map(|id| Step::Remove((*id).to_owned()));
        admit.chain(remove).collect()
    }

    /// Whether an orderer with this id may join with this address.
    pub fn admits(&self, id: &str, addr: &str) -> bool {
        self.consenters.get(id).is_some_and(|consenter| consenter.addr == addr)
    }

    /// The configuration after a change, if the change is allowed now.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn changed(
        &self,
        change: &Change,
        members: &Membership,
    ) -> Result<Configuration, ChangeError> {
        let mut next = self.clone();
        match change {
            Change::Add(new) => {
                match self.consenters.get(&new.id).cloned() {
                    Some(old) if old == *new => return Err(ChangeError::Present(old.id)),
                    Some(Consenter { id, addr }) => return Err(ChangeError::Taken { id, addr }),
                    None => {}
                }
                if let Some(other) = self.consenters.values().find(|c| c.addr == new.addr) {
                    let Consenter { id, addr } = other.clone();
                    return Err(ChangeError::AddressTaken { id, addr });
                }
                next.consenters.insert(new.id.clone(), new.clone());
            }
            Change::Remove(id) => {
                if next.consenters.remove(id).is_none() {
                    return Err(ChangeError::Unknown(id.clone()));
                }
                if next.consenters.is_empty() {
                    return Err(ChangeError::Last(id.clone()));
                }
            }
        }

        // While raft's membership has not caught up with the configuration, allow only changes that
        // reduce the difference.
        let (before, after) = (self.steps(members).len(), next.steps(members).len());
        if before > 0 && after >= before {
            return Err(ChangeError::InProgress);
        }
        Ok(next)
    }

    /// The configuration without this step, to revert a change that raft refuses.
    pub fn without(&self, step: &Step, members: &Membership) -> Option<Configuration> {
        let mut next = self.clone();
        match step {
            Step::Admit(consenter) => {
                next.consenters.remove(&consenter.id)?;
            }
            Step::Remove(id) => {
                let mut members = members.members();
                let addr = members.find(|m| name_of(&m.node_id) == id)?.addr.clone();
                next.consenters.insert(id.clone(), Consenter { id: id.clone(), addr });
            }
        }
        (!next.consenters.is_empty()).then_some(next)
    }
}

/// The orderer's id in a raft node id, which also identifies its data folder.
pub fn name_of(node_id: &str) -> &str {
    node_id.rsplit_once('#').map_or(node_id, |(name, _)| name)
}

#[cfg(test)]
pub(crate) mod tests {
    use skep_raft::{Member, RaftId};

    use super::*;

    pub(crate) fn consenter(id: u32) -> Consenter {
        Consenter { id: id.to_string(), addr: format!("host{id}:7050") }
    }

    type Ids = &'static [u32];

    fn configuration(ids: &[u32]) -> Configuration {
        Configuration {
            chain_id: "chain".to_owned(),
            limits: Limits::default(),
            consenters: ids.iter().map(|id| (id.to_string(), consenter(*id))).collect(),
        }
    }

    fn members(ids: &[u32]) -> Membership {
        let member = |id: &u32| {
            let Consenter { id: name, addr } = consenter(*id);
            Member { raft_id: RaftId(u64::from(*id)), node_id: format!("{name}#7"), addr }
        };
        Membership::new(ids.iter().map(member), [])
    }

    #[test]
    fn the_membership_follows_the_chain_step_by_step() {
        let admit = |id| Step::Admit(consenter(id));
        let remove = |id: u32| Step::Remove(id.to_string());
        let remove2 = remove(2);
        for (what, wanted, present, expected) in [
            ("in line", &[1, 2, 3][..], &[1, 2, 3][..], vec![]),
            ("a founder admits the others", &[1, 2, 3], &[1], vec![admit(2), admit(3)]),
            ("one more", &[1, 2, 3, 4], &[1, 2, 3], vec![admit(4)]),
            ("one less", &[1, 3], &[1, 2, 3], vec![remove2.clone()]),
            ("admissions come first", &[1, 4], &[1, 2], vec![admit(4), remove2]),
        ] {
            assert_eq!(configuration(wanted).steps(&members(present)), expected, "{what}");
        }
    }

    #[test]
    fn a_change_is_refused_while_another_is_in_progress() {
        let add = |id| Change::Add(consenter(id));
        let remove = |id: u32| Change::Remove(id.to_string());
        let moved = Change::Add(Consenter { addr: "host7:7050".into(), ..consenter(2) });
        let bearer = ChangeError::Taken { id: "2".into(), addr: "host2:7050".into() };
        let squatter = Change::Add(Consenter { addr: "host1:7050".into(), ..consenter(4) });
        let taken = ChangeError::AddressTaken { id: "1".into(), addr: "host1:7050".into() };
        use ChangeError::{InProgress, Last, Present, Unknown};
        type Row = (&'static str, Ids, Ids, Change, Result<Ids, ChangeError>);
        let rows: Vec<Row> = vec![
            ("one more", &[1, 2, 3], &[1, 2, 3], add(4), Ok(&[1, 2, 3, 4])),
            ("one less", &[1, 2, 3], &[1, 2, 3], remove(2), Ok(&[1, 3])),
            ("there already", &[1, 2], &[1, 2], add(2), Err(Present("2".into()))),
            ("there, and elsewhere", &[1, 2], &[1, 2], moved, Err(bearer)),
            ("another's address", &[1, 2], &[1, 2], squatter, Err(taken)),
            ("not there", &[1, 2], &[1, 2], remove(9), Err(Unknown("9".into()))),
            ("the last one", &[1], &[1], remove(1), Err(Last("1".into()))),
            ("while one is being added", &[1, 2, 3], &[1, 2], add(4), Err(InProgress)),
            ("another leaves meanwhile", &[1, 2, 3], &[1, 2], remove(2), Err(InProgress)),
            ("it is taken back", &[1, 2, 3], &[1, 2], remove(3), Ok(&[1, 2])),
            ("a removal is taken back", &[1, 2], &[1, 2, 3], add(3), Ok(&[1, 2, 3])),
            ("a founder goes on without one", &[1, 2, 3], &[1], remove(3), Ok(&[1, 2])),
        ];
        for (what, wanted, present, change, expected) in rows {
            let found = configuration(wanted).changed(&change, &members(present));
            assert_eq!(found, expected.map(configuration), "{what}");
        }
    }

    #[test]
    fn a_step_that_raft_refuses_can_be_reverted() {
        let present = members(&[1, 2]);
        for (wanted, remains) in [(&[1, 2, 3][..], &[1, 2][..]), (&[1], &[1, 2])] {
            let wanted = configuration(wanted);
            let step = wanted.steps(&present).remove(0);
            assert_eq!(wanted.without(&step, &present), Some(configuration(remains)));
        }
    }

    #[test]
    fn a_configuration_survives_its_encoding() {
        let configuration = configuration(&[1, 5, 9]);
        assert_eq!(Configuration::decode(&configuration.encode()), Some(configuration));
        assert_eq!(Configuration::decode(&Bytes::from_static(b"junk")), None);
    }
}
