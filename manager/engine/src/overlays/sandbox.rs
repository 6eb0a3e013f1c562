//! Finds the network namespace of the engine's load balancer in an overlay network. It belongs to
//! no container.

use std::fs::{self, File};

use skep_docker_client::Engine;
use skep_proto::skep::OverlayProbes;
use tokio::net::UnixStream;

use crate::local_engine::unit;

/// The characters of a network's ID that are in the name of its namespace.
const ID_CHARS: usize = 9;

/// Opens the namespace of the network's load balancer. Returns `None` if the engine has none, or
/// the daemon cannot see it.
pub async fn open(engine: &Engine, probes: &OverlayProbes) -> Option<File> {
    let name = if probes.is_ingress {
        "ingress_sbox".to_owned()
    } else {
        format!("lb_{}", probes.network_id.chars().take(ID_CHARS).collect::<String>())
    };
    if let Some(namespace) = mounted_for("self", &name) {
        return Some(namespace);
    }
    // The engine may have a mount namespace of its own.
    if unit::is_stopped(engine.socket()).await {
        return None;
    }
    let pid = UnixStream::connect(engine.socket()).await.ok()?.peer_cred().ok()?.pid()?;
    mounted_for(&pid.to_string(), &name)
}

/// Opens the network namespace `name` by searching the mounts of `process`. The engine mounts its
/// namespaces below a folder that its API does not reveal.
fn mounted_for(process: &str, name: &str) -> Option<File> {
    let mounts = fs::read(format!("/proc/{process}/mountinfo")).ok()?;
    let (mounts, suffix) = (String::from_utf8_lossy(&mounts), format!("/netns/{name}"));
    let lines = mounts.lines().filter(|line| line.contains(" - nsfs "));
    let mut paths = lines.filter_map(|line| line.split(' ').nth(4));
    let path = paths.find(|path| path.ends_with(&suffix))?;
    File::open(format!("/proc/{process}/root{path}")).ok()
}
