//! The machine of a daemon: its disk, its memory, and what the process may use.

use std::{env, fs, path::Path, thread};

use rustix::process::{Resource, getrlimit};
use skep_proto::skep::DiagnosisMachine;

use crate::disk;

/// Looks at the machine, and at the file system of the state folder. What cannot be read stays 0.
/// Blocks while it writes to the disk.
pub fn look(state_dir: &Path) -> DiagnosisMachine {
    let mut machine = DiagnosisMachine {
        system: system(),
        cpus: thread::available_parallelism().map_or(0, |cpus| cpus.get() as u32),
        state_dir: state_dir.display().to_string(),
        open_files: fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64),
        open_files_max: getrlimit(Resource::Nofile).current.unwrap_or_default(),
        memory_pressure: read("/proc/pressure/memory", memory_pressure),
        ..read("/proc/meminfo", memory)
    };
    match disk::space(state_dir) {
        Ok(space) => {
            machine.disk_bytes_total = space.total_bytes;
            machine.disk_bytes_free = space.free_bytes;
        }
        Err(error) => machine.disk_error = error.to_string(),
    }
    let sync = disk::sync_time(state_dir).unwrap_or_default();
    machine.disk_sync_micros = u64::try_from(sync.as_micros()).unwrap_or(u64::MAX);
    machine
}

fn system() -> String {
    let of_kernel =
        |name: &str| read(&format!("/proc/sys/kernel/{name}"), |text| text.trim().to_owned());
    [of_kernel("ostype"), of_kernel("osrelease"), env::consts::ARCH.to_owned()].join(" ")
}

fn read<T: Default>(path: &str, parse: fn(&str) -> T) -> T {
    fs::read_to_string(path).map(|text| parse(&text)).unwrap_or_default()
}

/// Reads the memory from lines of `/proc/meminfo`, such as `MemTotal:       24659976 kB`.
pub fn memory(text: &str) -> DiagnosisMachine {
    let bytes = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
        number.unwrap_or_default().saturating_mul(1024)
    };
    DiagnosisMachine {
        memory_bytes_total: bytes("MemTotal"),
        memory_bytes_available: bytes("MemAvailable"),
        swap_bytes_total: bytes("SwapTotal"),
        swap_bytes_free: bytes("SwapFree"),
        ..Default::default()
    }
}

/// Parses the one-minute average (`avg60`) from a line such as `some avg10=0.00 avg60=1.25
/// avg300=0.40 total=12345`. Returns it in hundredths of a percent.
fn memory_pressure(text: &str) -> u32 {
    let some = text.lines().find(|line| line.starts_with("some ")).unwrap_or_default();
    let minute = some.split_whitespace().find_map(|field| field.strip_prefix("avg60="));
    let percent = minute.and_then(|value| value.parse::<f64>().ok()).unwrap_or_default();
    (percent.clamp(0.0, 100.0) * 100.0).round() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_the_kernel_are_read() {
        let found = memory(
            "MemTotal:       24659976 kB\nMemFree:  1 kB\nMemAvailable:    2048 kB\nSwapTotal: 0 kB\n",
        );
        let expected = (24659976 * 1024, 2048 * 1024, 0, 0);
        let read = (
            found.memory_bytes_total,
            found.memory_bytes_available,
            found.swap_bytes_total,
            found.swap_bytes_free,
        );
        assert_eq!(read, expected);
        let pressure =
            "some avg10=0.00 avg60=1.25 avg300=0.40 total=1\nfull avg10=0 avg60=9 total=1\n";
        assert_eq!(memory_pressure(pressure), 125);
        assert_eq!(memory_pressure("something else"), 0);
    }

    #[test]
    fn this_machine_can_be_looked_at() {
        let dir = tempfile::tempdir().unwrap();
        let machine = look(dir.path());
        assert!(machine.system.starts_with("Linux "), "{}", machine.system);
        assert!(machine.cpus > 0 && machine.open_files > 0 && machine.memory_bytes_total > 0);
        assert!(
            machine.disk_bytes_total >= machine.disk_bytes_free && machine.disk_error.is_empty()
        );
    }
}
