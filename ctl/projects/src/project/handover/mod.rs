//! Moves a project between `docker compose` and the swarm, on the project's machine.
//!
//! `adoption` takes a project over, and `way_back` returns it. Both follow two rules.
//!
//! 1. Compare what runs with what would replace it, before anything stops. `options` reads how the
//!    project was started, `setup` and `compose_config` describe containers and services in one
//!    form, and `differences` lists what would change. `images`, `own_files`, `neighbours`,
//!    `labels`, `subnets` and `updaters` add what the settings of a container do not show.
//! 2. Data has one version, and moves whole. `copies` returns it, also after a failed adoption.

mod adoption;
mod compose_config;
mod container;
mod copies;
mod differences;
mod folders;
mod images;
mod journal;
mod labels;
mod machine;
pub mod neighbours;
pub mod options;
mod own_files;
mod setup;
mod shared_bridge;
mod subnets;
mod updaters;
mod way_back;

use skep_ctl_base::errors::{Failure, one_line};

pub use self::{
    adoption::{Adoption, Consent, Leftovers, Planned},
    machine::Machine,
    subnets::LostSubnets,
    way_back::WayBack,
};

fn refusal(text: String) -> Failure {
    Failure::Invalid(one_line(&text))
}
