//! A swarm for tests, with the real store, orchestrator and scheduler, in virtual time.

#![allow(missing_docs)]

mod nodes;
mod repository;
mod specs;
mod swarm;

use std::time::Duration;

use skep_proto::{
    skep::{volume_command::Action, volume_operation::Phase, *},
    swarmkit::{node_spec::Availability, service_spec::Mode, *},
};
use skep_store::Tables;
pub use skep_test_swarm::pass;
use tonic::Status;

pub use self::{
    repository::{FakeRepository, of_worker, worker_of},
    specs::*,
    swarm::Swarm,
};
use crate::{Rights, VolumeError, error::Result};

#[track_caller]
pub fn assert_refused<T: std::fmt::Debug>(result: Result<T>, reason: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

/// A deployer of this stack, which has only the volume `data`.
pub struct Deployer(pub &'static str);

impl Rights for Deployer {
    fn may_use_backup(&self, _: &Tables, stack: &str, _: &str) -> bool {
        stack == self.0
    }

    fn check_volume_change(&self, _: &Tables, name: &str) -> Result<()> {
        if name == "data" { Ok(()) } else { Err(VolumeError::Denied("it is foreign".into())) }
    }
}
