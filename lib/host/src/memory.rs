//! The memory of the machine.

/// Returns the machine's memory in bytes; `None` if the kernel does not report it.
pub fn total_memory_bytes() -> Option<i64> {
    parse_total(&std::fs::read_to_string("/proc/meminfo").ok()?)
}

fn parse_total(meminfo: &str) -> Option<i64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: i64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_read_in_bytes() {
        assert_eq!(parse_total("MemTotal:   2048000 kB\nMemFree: 1 kB\n"), Some(2_097_152_000));
        assert_eq!(parse_total("MemTotal: much"), None);
        assert_eq!(parse_total(""), None);
    }
}
