//! The store through the public interface of the crate.

mod common;
mod heads;
mod model;
mod packed;
mod recorded;
mod rules;
mod sharing;
mod update;
mod watch;
