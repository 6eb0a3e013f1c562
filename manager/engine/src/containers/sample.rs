//! The engine's counters for one container, and the usage between two readings, computed as
//! `docker stats` does.

use skep_docker_client::Stats;
use skep_proto::skep::ResourceUsage;

#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The machine's time, by the CPU time of all its cores.
    nanos: u64,
    cpu_nanos: u64,
    memory_bytes: u64,
    /// Received, sent, read and written.
    bytes: [u64; 4],
}

impl Sample {
    /// Reads a response of `/containers/ID/stats`. `None` for a container that has stopped.
    pub fn of(stats: &Stats) -> Option<Sample> {
        let (cpu, memory) = (&stats.cpu_stats, &stats.memory_stats);
        let inactive = memory.stats.total_inactive_file.unwrap_or(memory.stats.inactive_file);
        let disk = |operation: &str| {
            let all = stats.blkio_stats.io_service_bytes_recursive.iter();
            sum(all.filter(|it| it.op.eq_ignore_ascii_case(operation)).map(|it| it.value))
        };
        let received = sum(stats.networks.values().map(|it| it.rx_bytes));
        let sent = sum(stats.networks.values().map(|it| it.tx_bytes));
        Some(Sample {
            nanos: cpu.system_cpu_usage?.checked_div(cpu.online_cpus)?,
            cpu_nanos: cpu.cpu_usage.total_usage,
            memory_bytes: memory.usage.checked_sub(inactive).unwrap_or(memory.usage),
            bytes: [received, sent, disk("read"), disk("write")],
        })
    }

    /// Computes the usage between `earlier` and this sample. Returns `None` if no time has passed.
    pub fn usage_since(&self, earlier: &Sample) -> Option<ResourceUsage> {
        let seconds =
            self.nanos.checked_sub(earlier.nanos).filter(|nanos| *nanos > 0)? as f64 / 1e9;
        let rate = |now: u64, before: u64| (now.saturating_sub(before) as f64 / seconds) as u64;
        let [receive_rate, send_rate, read_rate, write_rate] =
            std::array::from_fn(|index| rate(self.bytes[index], earlier.bytes[index]));
        let nano_cpus = rate(self.cpu_nanos, earlier.cpu_nanos);
        Some(ResourceUsage {
            nano_cpus,
            memory_bytes: self.memory_bytes,
            receive_rate,
            send_rate,
            read_rate,
            write_rate,
        })
    }
}

fn sum(numbers: impl Iterator<Item = u64>) -> u64 {
    numbers.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_docker_client::typed;

    use super::*;

    #[test]
    fn both_versions_of_cgroups_give_the_same_usage() {
        for (inactive, read) in [("total_inactive_file", "Read"), ("inactive_file", "read")] {
            let sample = |seconds: u64| {
                let stats = json!({
                    "cpu_stats": { "online_cpus": 4, "system_cpu_usage": seconds * 4_000_000_000, "cpu_usage": { "total_usage": seconds * 500_000_000 } },
                    "memory_stats": { "usage": 900, "stats": { inactive: 200 } },
                    "networks": { "eth0": { "rx_bytes": seconds, "tx_bytes": 0 }, "eth1": { "rx_bytes": seconds, "tx_bytes": 3 * seconds } },
                    "blkio_stats": { "io_service_bytes_recursive": [{ "op": read, "value": 7 * seconds }, { "op": "Total", "value": 7 * seconds }] },
                });
                Sample::of(&typed(&stats)).unwrap()
            };
            assert_eq!(
                sample(15).usage_since(&sample(10)).unwrap().values(),
                [500_000_000, 700, 2, 3, 7, 0]
            );
            assert_eq!(sample(10).usage_since(&sample(10)), None);
        }
        assert!(
            Sample::of(&typed(
                &json!({ "cpu_stats": { "cpu_usage": { "total_usage": 0 } }, "memory_stats": {} })
            ))
            .is_none()
        );
    }
}
