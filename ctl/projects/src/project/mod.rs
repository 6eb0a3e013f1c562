//! `skep up`, `down`, `env` and the daily commands: a Compose project as a stack.
//!
//! The crate `skep-compose` translates the project, and [`crate::stack`] deploys and removes the
//! result like any other stack. `stored_project` reads what the swarm has of earlier deployments.
//! `handover` takes a project over from `docker compose`, and gives it back.

pub(crate) mod anonymous;
mod checkout;
pub(crate) mod choice;
mod down;
pub mod env;
mod files;
mod handover;
mod host_names;
mod images;
mod in_place;
mod lifecycle;
mod logs;
pub(crate) mod merges;
mod new_images;
pub(crate) mod orphans;
mod other_stacks;
pub(crate) mod partial;
pub(crate) mod ps;
mod restarts;
mod run;
pub(crate) mod seed;
mod steps;
pub(crate) mod stored_project;
mod up;
pub(crate) mod volumes;

pub use down::Down;
pub(crate) use handover::Adoption;
pub use lifecycle::{Restart, Start, Stop};
pub use logs::Logs;
pub use ps::Ps;
pub use run::Run;
pub(crate) use steps::{ComposeOptions, Resolved};
pub use up::Up;
