//! Removes the images of old tasks from nodes.
//!
//! A node lists the images that it could remove, and knows nothing of specs. The manager decides
//! which are still `wanted`, and has the others removed one by one (`cleaner`): on request
//! (`service`), or as the leader when a disk fills up (`automatic`).
//!
//! `stored` and `pullers` connect the images that the managers keep to clients and the scheduler.

mod automatic;
mod cleaner;
mod pullers;
mod service;
mod stored;
mod wanted;

pub use self::{
    automatic::run,
    cleaner::{Cleaner, Nodes},
    pullers::label_pullers,
    stored::SwarmImagesService,
};
