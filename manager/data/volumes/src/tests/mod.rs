//! Pins and operations with the real store, orchestrator and scheduler, in virtual time.

mod checks;
mod files;
mod groups;
mod host_paths;
mod identity;
mod kills;
mod operations;
mod stacks;

use std::time::Duration;

use skep_proto::{
    skep::{volume_command::Action, volume_operation::Phase, *},
    swarmkit::{node_spec::Availability, service_spec::Mode, *},
};
use tonic::Status;

use crate::{error::Result, testing::*};
