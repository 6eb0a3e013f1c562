//! Tells one boot of the machine from the next.

use std::fs;

/// The kernel's boot ID, and the start time of the init process. A machine that is a system
/// container keeps the former when it reboots.
pub fn current_boot() -> String {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let stat = read("/proc/1/stat");
    // The start time is the 20th field after the name, which may contain spaces.
    let started = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(19));
    format!("{} {}\n", read("/proc/sys/kernel/random/boot_id").trim(), started.unwrap_or_default())
}
