//! Stops all processes of a host with SIGSTOP, as when a virtual machine is paused.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use rustix::process::{Pid, Signal, kill_process};

use super::DockerHost;

/// The stopped processes of a host. They continue when this is dropped.
pub struct Suspended {
    stopped: BTreeSet<u32>,
    /// The `nsenter` processes, which stop when their child does.
    parents: BTreeSet<u32>,
}

impl DockerHost {
    /// Stops all processes of the host, also those of its containers. Its kernel still answers.
    pub fn suspend(&self) -> Suspended {
        let init = self.init_pid();
        let mut suspended = Suspended { stopped: BTreeSet::new(), parents: BTreeSet::new() };
        let Some(namespace) = pid_namespace(init) else { return suspended };
        // Each pass finds the children of the last one, and those that were forked meanwhile.
        loop {
            let before = suspended.stopped.len();
            for (pid, parent) in parents() {
                let is_child = suspended.stopped.contains(&parent);
                let is_inside = is_child || pid_namespace(pid).as_ref() == Some(&namespace);
                if is_inside && suspended.stopped.insert(pid) {
                    signal(pid, Signal::STOP);
                    if !is_child {
                        suspended.parents.insert(parent);
                    }
                }
            }
            if suspended.stopped.len() == before {
                return suspended;
            }
        }
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        for &pid in self.stopped.iter().chain(&self.parents) {
            signal(pid, Signal::CONT);
        }
    }
}

fn pid_namespace(pid: u32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/pid")).ok()
}

/// The parent of each process.
fn parents() -> BTreeMap<u32, u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let parents = entries.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        // The name in parentheses may have spaces. The state and the parent follow it.
        Some((pid, stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()?))
    });
    parents.collect()
}

fn signal(pid: u32, signal: Signal) {
    if let Some(pid) = pid.try_into().ok().and_then(Pid::from_raw) {
        // The process may have exited.
        let _ = kill_process(pid, signal);
    }
}
