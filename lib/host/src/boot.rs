//! Tells one boot of the machine from the next.

use std::fs;

/// Identifies the current boot by the kernel's boot ID and the start time of the init process. The
/// boot ID alone is not enough, because a system container keeps it when it reboots.
pub fn current_boot() -> String {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let stat = read("/proc/1/stat");
    // The start time is the 20th field after the name, which may contain spaces.
    let started = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(19));
    format!("{} {}\n", read("/proc/sys/kernel/random/boot_id").trim(), started.unwrap_or_default())
}
