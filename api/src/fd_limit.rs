//! File descriptor limits: raises the process limit, and reserves some descriptors from remote
//! connections.
//!
//! Each connection takes a descriptor. If workers used all of them, the operator could not connect,
//! the log could not create a file, and other managers could not be called.

use std::{io, os::fd::AsRawFd};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors reserved for everything but remote connections: the control socket, log and
/// snapshots, connections to other managers.
const RESERVED: u64 = 256;

/// If the limit is low, reserve only one in this many.
const RESERVED_ONE_IN: u64 = 4;

/// Raises this process's limit to the allowed maximum. Shells and service managers set 1,024 by
/// default, for old programs. Returns the new limit; `None` means unlimited.
pub fn raise() -> io::Result<Option<u64>> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })?;
    }
    Ok(limit.maximum)
}

/// Returns whether a connection uses a reserved descriptor. The system assigns the lowest free
/// number, so in that case all unreserved descriptors are in use.
pub(crate) fn is_reserved(connection: &impl AsRawFd) -> bool {
    let number = u64::try_from(connection.as_raw_fd()).unwrap_or_default();
    getrlimit(Resource::Nofile).current.is_some_and(|limit| number >= unreserved(limit))
}

fn unreserved(limit: u64) -> u64 {
    limit - RESERVED.min(limit / RESERVED_ONE_IN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_raised_to_the_highest_that_is_allowed() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: Some(512), maximum }).unwrap();
        assert_eq!(raise().unwrap(), maximum);
        assert_eq!(getrlimit(Resource::Nofile).current, maximum);
    }

    #[test]
    fn descriptors_are_reserved_under_low_limits_too() {
        let table = [(1 << 20, (1 << 20) - 256), (1_024, 768), (100, 75), (3, 3), (0, 0)];
        for (limit, expected) in table {
            assert_eq!(unreserved(limit), expected, "{limit}");
        }
    }
}
