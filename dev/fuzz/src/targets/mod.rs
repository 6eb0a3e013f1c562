//! One file for each target, with the functions `run` and `seeds` of a [`Target`].

mod backup;
mod compose;
mod dotenv;
mod engine_json;
mod http2;
mod keys;
mod log_entry;
mod log_frames;
mod template;

use crate::Target;

macro_rules! targets {
    ($($name:ident),*) => {
        &[$(Target { name: stringify!($name), run: $name::run, seeds: $name::seeds }),*]
    };
}

/// All targets.
pub const TARGETS: &[Target] =
    targets!(backup, compose, dotenv, engine_json, http2, keys, log_entry, log_frames, template);
