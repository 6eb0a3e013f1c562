//! CPU time and memory of the processes during a measurement.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::process::{cpu_time, peak_resident_bytes};

/// CPU time and memory of a process.
#[derive(Clone, Debug, Serialize)]
pub struct Usage {
    /// CPU time during the measurement.
    pub cpu_seconds: f64,
    /// Peak resident memory.
    pub peak_bytes: u64,
    /// Peak resident memory before the measurement.
    pub peak_bytes_before: u64,
}

impl Usage {
    /// The usage of several processes together.
    pub fn sum(all: Vec<Usage>) -> Usage {
        Usage {
            cpu_seconds: all.iter().map(|usage| usage.cpu_seconds).sum(),
            peak_bytes: all.iter().map(|usage| usage.peak_bytes).sum(),
            peak_bytes_before: all.iter().map(|usage| usage.peak_bytes_before).sum(),
        }
    }
}

/// CPU time in seconds and peak memory of each process since its start.
pub struct Reading(BTreeMap<u32, (f64, u64)>);

impl Reading {
    /// Reads them.
    pub fn of(pids: &[u32]) -> anyhow::Result<Reading> {
        let of =
            |pid: &u32| Ok((*pid, (cpu_time(*pid)?.as_secs_f64(), peak_resident_bytes(*pid)?)));
        Ok(Reading(pids.iter().map(of).collect::<anyhow::Result<_>>()?))
    }

    /// CPU time of these processes together.
    pub fn cpu_seconds(&self, pids: &[u32]) -> f64 {
        pids.iter().filter_map(|pid| self.0.get(pid)).map(|(cpu_seconds, _)| cpu_seconds).sum()
    }

    /// Adds a later reading. Processes that have ended keep their last one.
    pub fn update(&mut self, later: Reading) {
        self.0.extend(later.0);
    }

    /// The usage of each process from `before` until this reading.
    pub fn since(self, before: &Reading) -> Vec<Usage> {
        let usage = |(pid, (cpu, peak_bytes)): (u32, (f64, u64))| {
            let (cpu_before, peak_bytes_before) = before.0.get(&pid).copied().unwrap_or_default();
            Usage { cpu_seconds: cpu - cpu_before, peak_bytes, peak_bytes_before }
        };
        self.0.into_iter().map(usage).collect()
    }
}
