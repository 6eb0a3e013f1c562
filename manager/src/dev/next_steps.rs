//! What `skepd dev` prints when its swarm is up.

use std::{env, ffi::OsStr, path::Path};

use skep_host::outln;

use super::{Workers, demo, group::Group, usage};
use crate::docker_api;

/// The suggested commands that demonstrate the raft group.
const MANAGER_STEPS: &str = "\
The managers are real processes, and agree by Raft:

    skep raft status                list the members with their IDs
    skepd dev kill                  kill the leader; see the next one, and the pause
    skepd dev start                 bring it back, with the log on its disk
    skepd dev add                   let another manager join by token
    skepd dev remove                remove that one, and see its ID refused
    skepd dev call-as-worker        see a worker refused by the raft services
";

/// Prints how to use the swarm. `compose_file` is that of the demo, if it runs.
pub fn print(group: &Group, workers: &Workers, compose_file: Option<&Path>) {
    let socket = &group.folder.control_socket();
    let [engines, others] = workers.fleets.each_ref().map(|fleet| fleet.workers().len());
    let count = engines + others;
    outln!(
        "A swarm of {count} nodes is up on loopback, {others} of them simulated workers. In another \
         terminal:\n\n    \
         export SKEP_SOCKET={}\n    \
         export SKEP_RESOLVE_IMAGE=never",
        quoted(socket)
    );
    if let Some(file) = compose_file {
        outln!("    export COMPOSE_FILE={}", quoted(file));
    }

    let program = group.launcher.program.with_file_name("skep");
    let search = env::var_os("PATH").unwrap_or_default();
    if let Some(line) = client_setup(&program, &search, env::var_os("CARGO").is_some()) {
        outln!("    {line}");
    }

    outln!(
        "    skep node ls\n\n\
         or with Docker's own client:\n\n    \
         export DOCKER_HOST=unix://{docker}\n    \
         docker node ls\n\n\
         A Docker Engine joins it as a worker with:\n\n    \
         docker swarm join --token {token} {addr}\n\n\
         Control sockets:",
        docker = quoted(&docker_api::default_socket(socket)),
        token = workers.token,
        addr = workers.addr,
    );
    for manager in &group.managers {
        outln!("    {}", manager.control_socket().display());
    }

    if count > usage::NODES_MAX {
        outln!("\nOnly the first {} nodes report usage.", usage::NODES_MAX);
    }
    if group.managers.len() > 1 {
        outln!("\n{}", MANAGER_STEPS.trim_end());
    }
    if compose_file.is_some() {
        outln!("\n{}", demo::NEXT_STEPS.trim_end());
    }
    outln!("\nCtrl-C stops it and deletes its folder.");
}

/// Returns the shell line that makes the `skep` beside this program available, if one is needed.
fn client_setup(beside: &Path, search: &OsStr, is_run_by_cargo: bool) -> Option<String> {
    if is_run_by_cargo {
        return Some(
            "alias skep='cargo skep' skepd='cargo -q skepd'    # in this checkout; the first call builds skep"
                .into(),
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
