//! The connection and the output that a command uses.

use crate::{connect::Connection, output::Output};

/// A daemon and the standard output.
pub struct Session {
    /// The connection to the daemon.
    pub connection: Connection,
    /// Where results go; all other messages go to standard error.
    pub output: Output,
}
