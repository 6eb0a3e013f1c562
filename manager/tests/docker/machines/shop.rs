//! The stack `shop.yml`: Traefik on the managers, a web service, and a database on a labelled node.

use std::{collections::BTreeSet, fs, net::Ipv4Addr, os::unix::fs::symlink, path::Path};

use skep_testkit::{command::CommandError, packages};
use tokio::task::block_in_place;

use super::machine::{Machine, eventually};
use crate::docker::support::http_get;

/// Deploys the stack. It is the same with stock managers and Skep's.
pub const DEPLOY: &[&str] =
    &["stack", "deploy", "--resolve-image=never", "-c", "/var/lib/shop.yml", "shop"];

/// Puts the stack file and Traefik on the machines. `None` if the test is skipped.
pub fn install(machines: Vec<Machine>) -> Option<Vec<Machine>> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
    let traefik = block_in_place(|| packages::traefik(&folder))?;
    for dir in machines.iter().map(|machine| machine.host().lib_dir()) {
        symlink(&traefik, dir.join("traefik")).unwrap();
        fs::write(dir.join("shop.yml"), include_str!("shop.yml")).unwrap();
    }
    Some(machines)
}

/// Labels a machine by the node ID in its `docker info`, deploys the stack, and waits until the
/// database runs there.
pub fn deploy(machine: &Machine, docker: fn(&Machine, &[&str]) -> Result<String, CommandError>) {
    let node = docker(machine, &["info", "--format", "{{.Swarm.NodeID}}"]).unwrap();
    eventually("the label", || docker(machine, &["node", "update", "--label-add=db=true", &node]));
    docker(machine, DEPLOY).unwrap();
    wait_for_container(machine, "shop_db");
}

/// The IDs of a service's running containers on a machine.
pub fn containers(machine: &Machine, service: &str) -> Vec<String> {
    let label = format!("com.docker.swarm.service.name={service}");
    let containers = machine.host().containers(&label, false).unwrap();
    containers.iter().map(|container| container.id().to_owned()).collect()
}

pub fn wait_for_container(machine: &Machine, service: &str) -> String {
    eventually(service, || containers(machine, service).pop().ok_or("no container"))
}

/// Sends a request through Traefik, and returns the host name of the task that answered.
pub fn request(proxy: Ipv4Addr) -> Result<String, String> {
    let response = http_get((proxy, 80).into()).map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.0 200") => Ok(body.to_owned()),
        _ => Err(response),
    }
}

/// Waits until the Traefik on each machine routes to this many tasks.
#[track_caller]
pub fn wait_for_routes(machines: &[Machine], tasks: usize) {
    for machine in machines {
        let mut seen = BTreeSet::new();
        eventually("Traefik to route to all tasks", || {
            for _ in 0..tasks {
                seen.insert(request(machine.host().addr())?);
            }
            if seen.len() == tasks { Ok(()) } else { Err(format!("{seen:?}")) }
        });
    }
}
