//! The CPU and the memory that all programs of the machine use.

use std::fs;

use skep_diagnosis::machine::memory;
use skep_proto::skep::MachineLoad;

/// Compares each reading with the previous one.
#[derive(Default)]
pub struct LoadMeter(Option<CpuTicks>);

#[derive(Clone, Copy)]
struct CpuTicks {
    all: u64,
    idle: u64,
    cores: u64,
}

impl LoadMeter {
    /// Reads the machine's load since the last call. Returns `None` on the first call, and without
    /// `/proc`.
    pub fn read(&mut self) -> Option<MachineLoad> {
        let read = |path| fs::read_to_string(path).ok();
        self.parse(&read("/proc/stat")?, &read("/proc/meminfo")?)
    }

    fn parse(&mut self, stat: &str, meminfo: &str) -> Option<MachineLoad> {
        let now = cpu_ticks(stat)?;
        let before = self.0.replace(now)?;
        let all = now.all.checked_sub(before.all).filter(|ticks| *ticks > 0)?;
        let busy = all.saturating_sub(now.idle.saturating_sub(before.idle));
        let memory = memory(meminfo);
        Some(MachineLoad {
            nano_cpus: (1e9 * now.cores as f64 * busy as f64 / all as f64) as u64,
            memory_bytes: memory.memory_bytes_total.saturating_sub(memory.memory_bytes_available),
        })
    }
}

fn cpu_ticks(stat: &str) -> Option<CpuTicks> {
    let mut lines = stat.lines().filter(|line| line.starts_with("cpu"));
    // The later columns, for guests, are also in the first two.
    let columns = lines.next()?.split_whitespace().skip(1).take(8);
    let ticks = Vec::from_iter(columns.map_while(|word| word.parse::<u64>().ok()));
    let [_, _, _, idle, waiting_for_disk, ..] = ticks[..] else { return None };
    let cores = lines.count() as u64;
    Some(CpuTicks { all: ticks.iter().sum(), idle: idle + waiting_for_disk, cores })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_is_the_time_between_two_readings_that_was_not_idle() {
        let meminfo = "MemTotal: 1000 kB\nMemFree: 1 kB\nMemAvailable: 900 kB\n";
        let mut meter = LoadMeter::default();
        let mut read = |ticks| meter.parse(&format!("cpu  {ticks}\ncpu0\ncpu1\nintr 1"), meminfo);
        assert_eq!(read("10 0 10 500 10 0 0 0 5 0"), None);
        let load = MachineLoad { nano_cpus: 500_000_000, memory_bytes: 100 << 10 };
        assert_eq!(read("50 0 20 600 60 0 0 0 45 0"), Some(load));
        assert_eq!(read("50 0 20 600 60 0 0 0 45 0"), None);
        assert_eq!(read("damaged"), None);
    }
}
