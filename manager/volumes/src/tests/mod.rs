//! Pins and operations with the real store, orchestrator and scheduler, in virtual time.

mod backup_rights;
mod backups;
mod checks;
mod groups;
mod host_paths;
mod identity;
mod nodes;
mod operations;
mod repository;
mod specs;
mod stacks;
mod swarm;

use std::time::Duration;

use skep_proto::{
    skep::{volume_command::Action, volume_operation::Phase, *},
    swarmkit::{node_spec::Availability, service_spec::Mode, *},
};
use tonic::Status;

use self::{specs::*, swarm::Swarm};
use crate::error::Result;

async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T>, reason: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}
