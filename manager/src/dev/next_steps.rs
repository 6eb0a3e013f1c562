//! What `skepd dev` prints when its swarm is up.

use std::{env, ffi::OsStr, path::Path};

use super::{Swarm, demo, usage};
use crate::docker_api;

/// `compose_file` is that of the demo.
pub fn print(swarm: &Swarm, workers: usize, compose_file: Option<&Path>) {
    let socket = &swarm.members[0].control;
    let count = swarm.members.len() + workers;
    println!(
        "A swarm of {count} nodes is up on loopback, {workers} of them simulated workers. In another \
         terminal:\n\n    \
         export SKEP_SOCKET={}\n    \
         export SKEP_RESOLVE_IMAGE=never",
        quoted(socket)
    );
    if let Some(file) = compose_file {
        println!("    export COMPOSE_FILE={}", quoted(file));
    }
    let program = env::current_exe().unwrap_or_default().with_file_name("skep");
    let search = env::var_os("PATH").unwrap_or_default();
    if let Some(line) = client_setup(&program, &search, env::var_os("CARGO").is_some()) {
        println!("    {line}");
    }
    println!(
        "    skep node ls\n\n\
         or with Docker's own client:\n\n    \
         export DOCKER_HOST=unix://{docker}\n    \
         docker node ls\n\n\
         A Docker Engine joins it as a worker with:\n\n    \
         docker swarm join --token {token} {addr}\n\n\
         Control sockets:",
        docker = quoted(&docker_api::default_socket(socket)),
        token = swarm.worker_token,
        addr = swarm.addr,
    );
    for member in &swarm.members {
        println!("    {}", member.control.display());
    }
    if count > usage::NODES_MAX {
        println!("\nOnly the first {} nodes report usage.", usage::NODES_MAX);
    }
    if compose_file.is_some() {
        print!("\n{}", demo::NEXT_STEPS);
    }
    println!("\nCtrl-C stops it and deletes its folder.");
}

/// The line that lets a shell find the `skep` that belongs to this program, if it needs one.
fn client_setup(beside: &Path, search: &OsStr, is_run_by_cargo: bool) -> Option<String> {
    if is_run_by_cargo {
        return Some(
            "alias skep='cargo skep'    # in this checkout; the first call builds it".into(),
        );
    }
    let mut found = env::split_paths(search).map(|folder| folder.join("skep"));
    let is_found = found.find(|program| program.is_file()).is_some_and(|first| first == beside);
    let folder = beside.parent().filter(|_| beside.is_file() && !is_found)?;
    Some(format!("export PATH={}:$PATH", quoted(folder)))
}

fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    // Only a null byte cannot be quoted, and no path has one.
    shlex::try_quote(&text).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step_fits_how_the_programs_were_installed() {
        let folder = tempfile::Builder::new().suffix(" bin").tempdir().unwrap();
        let (beside, nowhere) = (folder.path().join("skep"), OsStr::new("/nowhere"));
        assert_eq!(client_setup(&beside, nowhere, false), None);
        assert!(client_setup(&beside, nowhere, true).unwrap().contains("cargo skep"));
        std::fs::write(&beside, "").unwrap();
        let export = format!("export PATH='{}':$PATH", folder.path().display());
        assert_eq!(client_setup(&beside, nowhere, false), Some(export));
        assert_eq!(client_setup(&beside, folder.path().as_os_str(), false), None);
    }
}
