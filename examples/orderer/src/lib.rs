//! An ordering service on `skep-raft`: clients submit envelopes to any orderer, and every orderer
//! writes the same chain of blocks.
//!
//! It shows what a program adds to the raft crate: a [`StateMachine`](skep_raft::StateMachine), a
//! leader that proposes entries, and its own storage.
//!
//! - [`core`] makes all decisions without I/O: how blocks are cut and linked, which submissions are
//!   duplicates, what the ledger is missing, and the next membership change.
//! - [`ledger`] stores the blocks.
//! - [`machine`] connects the core to raft. The simulation in `tests/simulation` uses it with a
//!   simulated disk and clock.
//! - [`node`] is the process: disk, network and clock.
//!
//! # The path of an envelope
//!
//! The leader adds it to the open block ([`core::cutter`]). It closes the block when it is full or
//! its time is over, links it to the previous block, which may still be in flight, and proposes it.
//! This is safe because of raft's epochs: only a prefix of an epoch's proposals commits, so no
//! block commits without the one before it. After the commit, each orderer writes the block to its
//! ledger, and the leader answers when its own write is durable.
//!
//! # The meaning of an answer
//!
//! An acknowledged envelope is in the chain, once. A refused one is not, and will not be. If
//! leadership is lost while a block is in flight, the outcome is unknown, and the submitter gets
//! that answer. It can submit the envelope again with the same id: it is then found or ordered, as
//! long as it was ordered within the last few blocks, the window ([`core::window`]).
//!
//! # Storage
//!
//! Raft's log has the blocks since the last snapshot. A snapshot has the last block's header, but
//! not the chain, which is in the ledger. So a snapshot is taken only when the ledger is durable up
//! to it. An orderer that receives a snapshot ahead of its ledger fetches the missing blocks from
//! others, and accepts only those that lead to the header in the snapshot ([`core::ledger_sync`]).
//!
//! # Membership
//!
//! The list of orderers is in configuration blocks of the chain. The leader makes raft's membership
//! match it, one member at a time, and orders nothing meanwhile. If a leader fails during a change,
//! the next one finishes it ([`core::consenters`]).

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod core;
pub mod ledger;
pub mod machine;
pub mod node;
pub mod wire;
