//! The deciding code. It has no clock, file, socket or random source, only inputs and outputs.
//!
//! | file | decides |
//! |---|---|
//! | [`chain`] | the content, hashes and links of blocks |
//! | [`envelope`] | the validation and identity of envelopes |
//! | [`limits`] | the limits of blocks |
//! | [`cutter`] | where a block ends |
//! | [`window`] | which envelopes were ordered already |
//! | [`consenters`] | the configured orderers, and the next change of raft's membership |
//! | [`state`] | the replicated state, its changes and its snapshots |
//! | [`leader`] | the proposals of a leader, and the answers to submitters |
//! | [`ledger_sync`] | what to write to the ledger and what to pull from others |
//! | [`orderer`] | combines all of them |

pub mod chain;
pub mod consenters;
pub mod cutter;
pub mod envelope;
pub mod leader;
pub mod ledger_sync;
pub mod limits;
pub mod orderer;
pub mod state;
pub mod window;
