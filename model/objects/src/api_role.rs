//! The label that limits a service's mount of Docker's socket to the role `discovery`.

use std::path::{Path, PathBuf};

use skep_proto::swarmkit::{Annotations, ServiceSpec};

use crate::labels::{self, API_ROLE, InvalidLabel};

/// Whether a service with these annotations gets the discovery socket. Any value counts, so that none gives more.
pub fn is_limited(annotations: Option<&Annotations>) -> bool {
    annotations.is_some_and(|annotations| annotations.labels.contains_key(API_ROLE))
}

/// Refuses other values than `discovery`.
pub fn validate(spec: &ServiceSpec) -> Result<(), InvalidLabel> {
    let parse = |text: &str| match text.eq_ignore_ascii_case("discovery") {
        true => Ok(()),
        false => Err("write discovery; for another role, give the service a token".to_owned()),
    };
    labels::read(spec, API_ROLE, parse).map(drop)
}

/// The discovery socket of a daemon that serves Docker's API at `socket`.
pub fn discovery_socket(socket: &Path) -> PathBuf {
    let mut name = socket.file_stem().unwrap_or_default().to_owned();
    name.push("-discovery.sock");
    socket.with_file_name(name)
}
