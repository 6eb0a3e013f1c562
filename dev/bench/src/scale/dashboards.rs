//! Measures the load that open dashboards put on the leader while tasks start.

use std::{
    io::{self, BufRead as _},
    path::Path,
    thread,
};

use anyhow::Context as _;
use skep_testkit::dashboard_process::Dashboard;

use super::measured::Measured;
use crate::statistics::Summary;

/// The name of the target whose leader has the dashboards.
pub const TARGET: &str = "dashboards";

/// Starts `skep dashboard` on a manager, with so many readers. Returns when each has seen the
/// nodes.
pub fn open(socket: &Path, count: u8) -> anyhow::Result<Dashboard> {
    let skep = std::env::current_exe()?.with_file_name("skep");
    let mut dashboard = Dashboard::start(&skep, socket).with_context(|| {
        format!("cannot start {}: build it (cargo build --release -p skep)", skep.display())
    })?;
    for _ in 0..count {
        let mut changes = dashboard.changes()?;
        let has_nodes =
            (&mut changes).lines().map_while(Result::ok).any(|l| l.contains("\"node\":{"));
        anyhow::ensure!(has_nodes, "the dashboard has ended");
        // Ends with the dashboard.
        thread::spawn(move || io::copy(&mut changes, &mut io::sink()));
    }
    Ok(dashboard)
}

/// Compares each measurement with dashboards to the one before it, which has none. `None` if there
/// are none.
pub fn cost(measured: &[Measured]) -> Option<String> {
    // The leader is the busiest manager.
    let leader =
        |m: &Measured| m.managers.iter().map(|usage| usage.cpu_seconds).fold(0.0, f64::max);
    let pairs = measured.windows(2).filter(|pair| pair[1].target == TARGET);
    let rise = Summary::of(pairs.map(|pair| 100.0 * (leader(&pair[1]) / leader(&pair[0]) - 1.0)))?;
    Some(format!(
        "the leader's CPU with dashboards: {:+.1} % ({:+.1} to {:+.1})",
        rise.median, rise.min, rise.max
    ))
}
