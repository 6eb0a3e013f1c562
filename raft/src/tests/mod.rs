//! Tests of the core, as scenarios with several members, and tests of whole nodes.

mod chaos;
mod clock;
mod election;
mod epochs;
mod far_apart;
mod force_new;
mod golden;
mod leader_check;
mod learners;
mod malformed;
mod members;
mod node;
mod pipeline;
mod progress;
mod quiet;
mod reads;
mod restart;
mod snapshots;
mod transfer;
