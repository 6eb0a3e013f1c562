//! The label that limits a service's mount of Docker's socket to the role `discovery`.

use std::path::{Path, PathBuf};

use skep_proto::swarmkit::Annotations;

use crate::labels::API_ROLE;

/// Whether a service with these annotations gets the discovery socket. Any value counts, so that
/// none gives more.
pub fn is_limited(annotations: Option<&Annotations>) -> bool {
    annotations.is_some_and(|annotations| annotations.labels.contains_key(API_ROLE))
}

/// Returns the path of the discovery socket of a daemon that serves Docker's API at `socket`.
pub fn discovery_socket(socket: &Path) -> PathBuf {
    let mut name = socket.file_stem().unwrap_or_default().to_owned();
    name.push("-discovery.sock");
    socket.with_file_name(name)
}
