//! The exceptions that amount to root on a node, or that also restrict a stack.

use std::path::{Component, Path};

use skep_store::Kind;

use crate::policy::{Exception, Feature};

/// Paths with sockets, devices or keys. A read-only mount does not protect these.
const READABLE_AS_ROOT: &[&str] = &[
    "/dev",
    "/etc/shadow",
    "/etc/skep",
    "/etc/ssh",
    "/proc",
    "/root",
    "/run",
    "/var/lib/containerd",
    "/var/lib/docker",
    "/var/lib/skep",
    "/var/run",
];
/// Paths from which the system runs programs or reads its settings.
const WRITABLE_AS_ROOT: &[&str] =
    &["/bin", "/boot", "/etc", "/lib", "/lib64", "/sbin", "/sys", "/usr", "/var/spool"];
/// Capabilities with known ways out of a container.
const ROOT_CAPABILITIES: &[&str] = &[
    "ALL",
    "BPF",
    "DAC_READ_SEARCH",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_PTRACE",
    "SYS_RAWIO",
];

impl Exception {
    /// Returns a warning if the exception does more than its name says.
    pub fn warning(&self) -> Option<String> {
        let is_root = match self {
            Exception::Bind { path, is_read_only } => is_root_path(Path::new(path), *is_read_only),
            Exception::Shared(Kind::Network, name) => name == "host",
            Exception::Capability(name) => ROOT_CAPABILITIES.contains(&name.as_str()),
            Exception::Feature(Feature::HostAccess) => true,
            Exception::SecretDriver(_) => {
                return Some(format!("with {self}, deployers can ask for all that the driver has"));
            }
            Exception::Cpus(_) | Exception::Memory(_) => {
                return Some(format!(
                    "with {self}, each task of the stack needs a limit within that"
                ));
            }
            _ => false,
        };
        is_root.then(|| format!("{self} can make the stack's deployers root on a node"))
    }
}

fn is_root_path(path: &Path, is_read_only: bool) -> bool {
    let overlaps = |other: &&str| path.starts_with(other) || Path::new(other).starts_with(path);
    READABLE_AS_ROOT.iter().any(overlaps)
        || !is_read_only && (WRITABLE_AS_ROOT.iter().any(overlaps) || has_whole_home(path))
        || path.ends_with("docker.sock")
        || path.components().any(|part| part == Component::ParentDir)
}

/// An administrator's home has the keys for SSH, and the scripts of the shell.
fn has_whole_home(path: &Path) -> bool {
    path.strip_prefix("/home").is_ok_and(|rest| rest.iter().count() <= 1) || path.ends_with(".ssh")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exceptions_that_amount_to_root_have_a_warning() {
        let warns = |text: &str| text.parse::<Exception>().unwrap().warning().is_some();
        let root = "bind=/:ro bind=/var//run/docker.sock:ro bind=/etc/cron.d bind=/srv/../etc \
                    bind=/home/a network=host capability=cap_sys_admin host-access";
        let others =
            "bind=/srv/shop bind=/etc/localtime:ro bind=/runner bind=/home/a/site network=proxy";
        root.split(' ').for_each(|text| assert!(warns(text), "{text}"));
        others.split(' ').for_each(|text| assert!(!warns(text), "{text}"));
    }
}
