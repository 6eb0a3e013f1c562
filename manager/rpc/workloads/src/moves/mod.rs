//! `skep.v1.Moves`: empties nodes, spreads tasks evenly again, and tells what moves.
//!
//! The orchestrator makes the moves. This service marks nodes and tasks, and `listing` computes
//! what they wait for.

mod listing;
mod service;

pub use service::MovesService;
