//! Runs the host's `curl` in containers, because busybox cannot connect to a unix socket.

use std::path::Path;

use skep_testkit::command::CommandError;

use super::machine::{ENGINE_SOCKET, Machine};

/// The start of a command that calls the mounted socket.
pub const CURL: &[&str] = &["curl", "--silent", "--unix-socket", ENGINE_SOCKET];

/// The options that make `curl` available in a container or service.
pub fn mounts() -> Vec<String> {
    let folders = ["/usr", "/lib", "/lib64"].into_iter().filter(|path| Path::new(path).exists());
    folders.map(|path| format!("--mount=type=bind,src={path},dst={path},readonly")).collect()
}

/// The HTTP status that a container gets for a path.
pub fn status(machine: &Machine, container: &str, path: &str) -> Result<String, CommandError> {
    let request =
        ["--output", "/dev/null", "--write-out", "%{http_code}", &format!("docker{path}")];
    machine.engine_docker(&[&["exec", container], CURL, &request].concat())
}
