//! The commands of `skep` that deploy Compose files: `stack`, `proxy`, and those of a project.

#![forbid(unsafe_code)]

// Replaces `eprint!` and `eprintln!`, so that the dashboard can capture a command's messages.
#[macro_use]
extern crate skep_ctl_base;

pub mod project;
pub mod proxy;
mod sequence;
pub mod stack;
