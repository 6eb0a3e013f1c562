//! CPU time and memory of processes, from `/proc`.

use std::{fs, io, time::Duration};

/// The unit of CPU time in `/proc`, the same on every architecture.
pub const TICK: Duration = Duration::from_millis(10);

/// User and system time of a process, its threads included, since it started.
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name of the program, in parentheses, may contain anything; utime and stime are fields 14
    // and 15.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: Vec<u32> = fields.skip(11).take(2).filter_map(|f| f.parse().ok()).collect();
    match ticks[..] {
        [user, system] => Ok(TICK * user + TICK * system),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("/proc/{pid}/stat: {stat}"))),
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

fn memory(pid: u32, field: &str) -> io::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kibibytes =
        line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
    kibibytes.map(|k| k * 1024).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, format!("no {field} in /proc/{pid}/status"))
    })
}

/// Resets the peak to what is resident now.
pub fn forget_peak(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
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
