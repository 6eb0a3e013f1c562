//! `skep up` and `skep down`: a Compose project as a stack.
//!
//! The crate `skep-stack` translates the project, and [`crate::stack`] deploys and removes the
//! result like any other stack.

pub(crate) mod anonymous;
mod down;
mod files;
mod images;
pub(crate) mod seed;
mod up;
pub(crate) mod volumes;

pub use down::Down;
pub(crate) use up::ComposeOptions;
pub use up::Up;
