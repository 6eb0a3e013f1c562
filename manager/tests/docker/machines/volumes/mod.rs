//! Volumes on real engines.

pub mod archives;
mod identity;
mod kills;
mod postgres;
mod projects;
pub mod repository;
mod restic;

use super::machine::Machine;

/// With these, the busybox image runs the programs of this machine.
const HOST_PATHS: [&str; 4] = ["/usr", "/lib", "/lib64", "/etc/passwd"];

pub fn host_paths() -> impl Iterator<Item = &'static str> {
    HOST_PATHS.into_iter().filter(|path| std::path::Path::new(path).exists())
}

/// The block of code in a page of the manual that has this text.
fn block(page: &str, text: &str) -> String {
    let block = page.split("```").skip(1).step_by(2).find(|block| block.contains(text)).unwrap();
    block.split_once('\n').unwrap().1.to_owned()
}

/// Makes the first machine a manager, and the others workers, all with `skepd`.
pub fn form_swarm(machines: &[Machine]) {
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    machines[0].init();
    machines[1..].iter().for_each(|machine| machine.join(&machines[0], "worker"));
    wait_for_reports(&machines[0]);
}

pub fn wait_for_reports(manager: &Machine) {
    manager.sh_until("skep node ls --format '{{.Status}}' > states && ! grep -v Ready states && skep volume ls > list 2>&1 && ! grep Warning list && echo all-report", "all-report");
}

fn wait_for_cleanup(machine: &Machine) {
    machine.sh_until("ls docker/volumes | grep skep-transfer || echo clean", "clean");
}
