//! Finds out whether the engine can use IPVS. It loads no module.

use std::{fs, io::ErrorKind, path::Path, process::Command};

use skep_host::spawn_blocking;

use crate::published_ports::Dockerd;

/// A file that exists in each network namespace once the kernel has IPVS.
const IPVS_TABLE: &str = "/proc/net/ip_vs";
/// A file that exists only if the kernel supports modules.
const MODULES_DISABLED: &str = "/proc/sys/kernel/modules_disabled";
/// The number of `CAP_SYS_MODULE`.
const SYS_MODULE_BIT: u32 = 16;
/// The `uid_map` of the initial user namespace. No process in another one may load a module.
const INITIAL_UID_MAP: [&str; 3] = ["0", "0", "4294967295"];

/// Remembers which engine process lacks IPVS.
#[derive(Default)]
pub struct IpvsCheck {
    lacking: Option<Dockerd>,
}

impl IpvsCheck {
    /// Checks the engine's process. If that was not found, the last result stays.
    pub async fn update(&mut self, dockerd: Option<Dockerd>) {
        let Some(dockerd) = dockerd else { return };

        // An engine looks for IPVS only once, so a module that arrives later needs its restart.
        if self.lacking != Some(dockerd) {
            let is_missing = spawn_blocking(move || is_missing(dockerd)).await;
            self.lacking = is_missing.unwrap_or_default().then_some(dockerd);
        }
    }

    pub fn is_missing(&self) -> bool {
        self.lacking.is_some()
    }
}

/// Whether the kernel has no IPVS and the engine cannot load it. False if that is unknown. Blocks.
fn is_missing(dockerd: Dockerd) -> bool {
    let of_engine = |file: &str| fs::read_to_string(dockerd.proc_folder().join(file)).ok();
    let kernel = Kernel {
        has_ipvs: Path::new(IPVS_TABLE).exists(),
        modules_disabled: fs::read_to_string(MODULES_DISABLED).ok(),
        engine_status: of_engine("status"),
        engine_uid_map: of_engine("uid_map"),
    };
    kernel.lacks_ipvs(is_module_installed)
}

/// What the files in `/proc` say.
struct Kernel {
    has_ipvs: bool,
    modules_disabled: Option<String>,
    engine_status: Option<String>,
    engine_uid_map: Option<String>,
}

impl Kernel {
    fn lacks_ipvs(&self, is_module_installed: impl FnOnce() -> Option<bool>) -> bool {
        if self.has_ipvs {
            return false;
        }
        !self.lets_engine_load_modules() || is_module_installed() == Some(false)
    }

    fn lets_engine_load_modules(&self) -> bool {
        if self.modules_disabled.as_deref().map(str::trim) != Some("0") {
            return false;
        }

        // An unprivileged container has a user namespace of its own.
        let uid_map = self.engine_uid_map.as_deref();
        if uid_map.is_some_and(|map| map.split_whitespace().ne(INITIAL_UID_MAP)) {
            return false;
        }

        // A privileged container drops the capability.
        let mut lines = self.engine_status.iter().flat_map(|status| status.lines());
        let mask = lines.find_map(|line| line.strip_prefix("CapEff:"));
        let mask = mask.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
        mask.is_none_or(|mask| mask & (1 << SYS_MODULE_BIT) != 0)
    }
}

/// Asks `modprobe`, which the engine runs to load the module. `None` if that cannot be asked.
fn is_module_installed() -> Option<bool> {
    for program in ["modprobe", "/sbin/modprobe"] {
        match Command::new(program).args(["--dry-run", "ip_vs"]).output() {
            Ok(output) => return output.status.code().map(|code| code == 0),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(_) => break,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_engine_outside_of_a_container_can_load_a_module() {
        let (initial, all) = ("         0          0 4294967295\n", "000001ffffffffff");
        for (what, modules_disabled, uid_map, capabilities, expected) in [
            ("a machine", Some("0\n"), initial, all, true),
            ("a kernel without modules", None, initial, all, false),
            ("a locked kernel", Some("1\n"), initial, all, false),
            ("an unprivileged container", Some("0\n"), "0 100000 65536\n", all, false),
            ("a privileged container", Some("0\n"), initial, "000001fcfdfcffff", false),
        ] {
            let kernel = Kernel {
                has_ipvs: false,
                modules_disabled: modules_disabled.map(str::to_owned),
                engine_status: Some(format!("Name:\tdockerd\nCapEff:\t{capabilities}\n")),
                engine_uid_map: Some(uid_map.to_owned()),
            };
            assert_eq!(kernel.lets_engine_load_modules(), expected, "{what}");
        }
    }

    #[test]
    fn ipvs_is_reported_as_missing_only_if_it_is_not_loaded_and_cannot_be() {
        for (what, has_ipvs, modules_disabled, is_installed, expected) in [
            ("loaded before the kernel was locked", true, "1", Some(true), false),
            ("loaded, and its file removed by an upgrade", true, "0", Some(false), false),
            ("installed", false, "0", Some(true), false),
            ("no modprobe", false, "0", None, false),
            ("not installed", false, "0", Some(false), true),
            ("a locked kernel", false, "1", Some(true), true),
        ] {
            let kernel = Kernel {
                has_ipvs,
                modules_disabled: Some(modules_disabled.to_owned()),
                engine_status: None,
                engine_uid_map: None,
            };
            assert_eq!(kernel.lacks_ipvs(|| is_installed), expected, "{what}");
        }
    }
}
