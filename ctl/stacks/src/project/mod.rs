//! `skep up` and `skep down`: a Compose project as a stack.
//!
//! The crate `skep-stack` translates the project, and [`crate::stack`] deploys and removes the
//! result like any other stack.

mod anonymous;
mod down;
mod files;
mod images;
mod seed;
mod up;
mod volumes;

pub use down::Down;
pub(crate) use up::Login;
pub use up::Up;
