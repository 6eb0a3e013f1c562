//! The process of an orderer: disk, network and clock. It decides nothing about the order.
//!
//! | file | does |
//! |---|---|
//! | `context` | passes proposals to raft, answers to submitters, and notifications to the tasks below |
//! | `submit` | accepts envelopes: orders them, or forwards them to the leader |
//! | `ledger_task` | writes the ledger, and fetches missing blocks |
//! | `clock` | closes the open block when its time is over |
//! | `reconcile` | on the leader, makes raft's membership match the chain |
//! | `read` | streams blocks and headers from the ledger |
//! | `clients`, `members` | the two gRPC services: for clients, and for other orderers |
//! | `connections` | connections to the other orderers |
//! | `metrics` | the Prometheus metrics page |
//! | `run` | starts and stops everything |

mod clients;
mod clock;
mod connections;
mod context;
mod ledger_task;
mod members;
mod metrics;
mod read;
mod reconcile;
mod run;
mod submit;

pub use run::{NewChain, Settings, Stopped, run};
