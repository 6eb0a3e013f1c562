//! Removes the images of old tasks from nodes.
//!
//! A node lists the images that it could remove, and knows nothing of specs. The manager decides
//! which are still `wanted`, and has the others removed one by one (`cleaner`): on request
//! (`service`), or as the leader when a disk fills up (`automatic`).

mod automatic;
mod cleaner;
mod service;
mod wanted;

pub use self::{
    automatic::run,
    cleaner::{Cleaner, Nodes},
};
