//! CPU time and memory of processes, from `/proc`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The unit of CPU time in `/proc`, the same on every architecture.
const TICK: Duration = Duration::from_millis(10);

/// User and system time of a process, its threads included, since it started.
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    Ok(cpu_times(&folder(pid))?.0)
}

/// User and system time of the process with this folder, and that of its ended children.
pub fn cpu_times(process: &Path) -> io::Result<(Duration, Duration)> {
    let file = process.join("stat");
    let stat = fs::read_to_string(&file)?;
    // The name of the program, in parentheses, may contain anything. The times are fields 14 to 17.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let times = fields.skip(11).take(4).filter_map(|ticks| Some(TICK * ticks.parse::<u32>().ok()?));
    match times.collect::<Vec<_>>()[..] {
        [user, system, child_user, child_system] => Ok((user + system, child_user + child_system)),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{}: {stat}", file.display()))),
    }
}

/// User and system time of several processes together.
pub fn cpu_time_of_all(pids: &[u32]) -> io::Result<Duration> {
    pids.iter().map(|pid| cpu_time(*pid)).sum()
}

/// Peak resident memory of a process.
pub fn peak_resident_bytes(pid: u32) -> io::Result<u64> {
    memory(pid, "VmHWM:")
}

/// Resident memory of a process.
pub fn resident_bytes(pid: u32) -> io::Result<u64> {
    memory(pid, "VmRSS:")
}

fn memory(pid: u32, name: &str) -> io::Result<u64> {
    Ok(field(&folder(pid).join("status"), name)? * 1024)
}

/// The number after `name` in a file such as `status`.
pub fn field(file: &Path, name: &str) -> io::Result<u64> {
    let text = fs::read_to_string(file)?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    value.and_then(|value| value.parse().ok()).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, format!("no {name} in {}", file.display()))
    })
}

/// The folder of a process in `/proc`.
pub fn folder(pid: u32) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}"))
}

/// Resets the peak to what is resident now.
pub fn forget_peak(pid: u32) -> io::Result<()> {
    fs::write(folder(pid).join("clear_refs"), "5")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_of_this_process_is_plausible() {
        let own = std::process::id();
        assert!(peak_resident_bytes(own).unwrap() > 100_000);
        assert!(cpu_time(own).unwrap() < Duration::from_secs(3600));
    }
}
