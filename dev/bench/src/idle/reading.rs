//! The counters of a machine, from its `/proc`. Reading them starts no process there.

use std::{fs, path::Path, time::Duration};

use anyhow::Context as _;
use serde::Serialize;
use skep_testkit::docker_hosts::DockerHost;

use crate::process::{cpu_times, field, folder};

/// The counters of some processes.
#[derive(Clone, Copy, Default)]
struct Counters {
    /// With that of the programs that they have run, such as `runc`.
    cpu: Duration,
    written_bytes: u64,
    resident_kib: u64,
    anonymous_kib: u64,
}

/// The counters of a machine.
#[derive(Default)]
pub struct Reading {
    /// CPU time also counts containerd and its shims.
    engine: Counters,
    skepd: Counters,
    /// The wake-ups of those threads of `skepd` that still exist.
    wake_ups: u64,
    sent_bytes: u64,
}

/// The resources that a group of processes has used between two readings.
#[derive(Serialize)]
pub struct ProcessCost {
    pub cpu_ms_per_minute: f64,
    pub written_mb_per_day: f64,
    pub resident_mib: f64,
    /// Without the pages of programs and libraries, which the kernel can drop.
    pub anonymous_mib: f64,
}

/// The resources that a machine has used between two readings.
#[derive(Serialize)]
pub struct Cost {
    pub engine: ProcessCost,
    pub skepd: ProcessCost,
    pub skepd_wake_ups_per_minute: f64,
    pub sent_kib_per_minute: f64,
}

impl Reading {
    pub fn of(host: &DockerHost) -> anyhow::Result<Reading> {
        let engine = folder(host.pid().context("no engine runs")?);
        let mut reading = Reading { sent_bytes: sent_bytes(&engine)?, ..Reading::default() };
        for process in fs::read_dir(engine.join("root/proc"))?.flatten().map(|entry| entry.path()) {
            let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
            match name.trim() {
                "dockerd" => reading.engine.add(&process)?,
                "containerd" | "containerd-shim" => reading.engine.cpu += cpu_time(&process)?,
                "skepd" => {
                    reading.skepd.add(&process)?;
                    let threads = fs::read_dir(process.join("task"))?.flatten();
                    let switches = |thread: fs::DirEntry| {
                        field(&thread.path().join("status"), "voluntary_ctxt_switches:").ok()
                    };
                    reading.wake_ups += threads.filter_map(switches).sum::<u64>();
                }
                _ => {}
            }
        }
        Ok(reading)
    }

    pub fn since(&self, earlier: &Reading, time: Duration) -> Cost {
        let minutes = time.as_secs_f64() / 60.0;
        let per_minute = |now: u64, before: u64| now.saturating_sub(before) as f64 / minutes;
        let cost = |now: Counters, before: Counters| ProcessCost {
            cpu_ms_per_minute: now.cpu.saturating_sub(before.cpu).as_secs_f64() * 1e3 / minutes,
            written_mb_per_day: per_minute(now.written_bytes, before.written_bytes) * 1440.0 / 1e6,
            resident_mib: now.resident_kib as f64 / 1024.0,
            anonymous_mib: now.anonymous_kib as f64 / 1024.0,
        };
        Cost {
            engine: cost(self.engine, earlier.engine),
            skepd: cost(self.skepd, earlier.skepd),
            skepd_wake_ups_per_minute: per_minute(self.wake_ups, earlier.wake_ups),
            sent_kib_per_minute: per_minute(self.sent_bytes, earlier.sent_bytes) / 1024.0,
        }
    }
}

impl Counters {
    fn add(&mut self, process: &Path) -> anyhow::Result<()> {
        self.cpu += cpu_time(process)?;
        self.written_bytes += field(&process.join("io"), "write_bytes:")?;
        self.resident_kib += field(&process.join("status"), "VmRSS:")?;
        self.anonymous_kib += field(&process.join("status"), "RssAnon:")?;
        Ok(())
    }
}

fn cpu_time(process: &Path) -> anyhow::Result<Duration> {
    let (itself, children) = cpu_times(process)?;
    Ok(itself + children)
}

/// Returns the bytes that the process's machine has sent on `eth0`, including packet headers.
fn sent_bytes(process: &Path) -> anyhow::Result<u64> {
    let interfaces = fs::read_to_string(process.join("net/dev"))?;
    let counters = interfaces.lines().find_map(|line| line.trim().strip_prefix("eth0:"));
    let sent = counters.and_then(|counters| counters.split_whitespace().nth(8));
    Ok(sent.context("the machine has no eth0")?.parse()?)
}
