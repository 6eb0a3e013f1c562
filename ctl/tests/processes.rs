//! `skep` with real daemons and engines.

mod daemon;
mod docker;
mod stack_files;
