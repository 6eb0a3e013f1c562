//! `skep` with real daemons and engines.

#[path = "."]
mod slow {
    pub mod daemon;
    pub mod docker;
    pub mod stack_files;
}

use slow::{daemon, docker};
