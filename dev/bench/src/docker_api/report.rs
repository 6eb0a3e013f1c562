//! The results as a table and as JSON.

use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;
use serde_json::{Value, json};

use super::measure::Measured;
use crate::statistics::Summary;

/// The number of leading columns that hold text. The others hold numbers.
const TEXT_COLUMNS: usize = 2;

/// All results.
pub struct Report {
    /// All measurements in order.
    pub measured: Vec<Measured>,
}

/// Summary of all rounds of one load on one target.
#[derive(Serialize)]
struct Line {
    load: &'static str,
    target: String,
    clients: usize,
    rounds: usize,
    per_second: Summary,
    /// Ratio to Docker's rate under the same load.
    ratio: Option<f64>,
    p50_ms: Summary,
    p99_ms: Summary,
    manager_cpu_us: Summary,
    peak_mib: Summary,
    answer_kib: Summary,
    /// Whether no round had an election.
    is_quiet: bool,
}

impl Report {
    /// Medians as a table, with the range of the rates.
    pub fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header([
            "LOAD",
            "TARGET",
            "CLIENTS",
            "PER SECOND",
            "(MIN - MAX)",
            "RATIO",
            "P50 MS",
            "P99 MS",
            "MANAGERS' CPU µs",
            "PEAK MiB",
            "ANSWER KiB",
            "ELECTIONS",
        ]);

        for line in self.lines() {
            let rate = line.per_second;
            table.add_row([
                line.load.to_owned(),
                line.target,
                line.clients.to_string(),
                format!("{:.0}", rate.median),
                format!("({:.0} - {:.0})", rate.min, rate.max),
                line.ratio.map(|ratio| format!("{ratio:.1}x")).unwrap_or_default(),
                format!("{:.2}", line.p50_ms.median),
                format!("{:.2}", line.p99_ms.median),
                format!("{:.0}", line.manager_cpu_us.median),
                format!("{:.0}", line.peak_mib.median),
                format!("{:.0}", line.answer_kib.median),
                if line.is_quiet { "none" } else { "yes" }.to_owned(),
            ]);
        }

        for (number, column) in table.column_iter_mut().enumerate() {
            column.set_padding((0, 2));
            if number >= TEXT_COLUMNS {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        table.trim_fmt()
    }

    /// The summaries and all single measurements.
    pub fn json(&self) -> Value {
        json!({ "lines": self.lines(), "measurements": self.measured })
    }

    fn lines(&self) -> Vec<Line> {
        let mut cells: Vec<(&'static str, &str)> = Vec::new();
        for m in &self.measured {
            if !cells.contains(&(m.load, &m.target)) {
                cells.push((m.load, &m.target));
            }
        }
        // The targets of a load below each other, in the order of the loads.
        let place = |load| self.measured.iter().position(|m| m.load == load);
        cells.sort_by_key(|(load, _)| place(*load));
        cells.into_iter().filter_map(|(load, target)| self.line(load, target)).collect()
    }

    fn line(&self, load: &'static str, target: &str) -> Option<Line> {
        let rounds = self.rounds(load, target);
        let of = |value: fn(&Measured) -> f64| Summary::of(rounds.iter().map(|m| value(m)));
        let per_second = of(Measured::per_second)?;
        let docker = self.rounds(load, "docker");
        let docker = Summary::of(docker.iter().map(|m| m.per_second()));
        Some(Line {
            load,
            target: target.to_owned(),
            clients: rounds.first()?.clients,
            rounds: rounds.len(),
            per_second,
            ratio: docker
                .filter(|_| target != "docker")
                .map(|docker| per_second.median / docker.median),
            p50_ms: of(|m| m.p50_ms)?,
            p99_ms: of(|m| m.p99_ms)?,
            manager_cpu_us: of(|m| m.manager_cpu_us)?,
            peak_mib: of(|m| m.peak_bytes as f64 / f64::from(1 << 20))?,
            answer_kib: of(|m| m.answer_bytes as f64 / 1024.0)?,
            is_quiet: rounds.iter().all(|m| m.is_quiet),
        })
    }

    fn rounds(&self, load: &str, target: &str) -> Vec<&Measured> {
        self.measured.iter().filter(|m| m.load == load && m.target == target).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(load: &'static str, target: &str, count: usize) -> Measured {
        Measured {
            target: target.into(),
            load,
            clients: 2,
            count,
            seconds: 1.0,
            p50_ms: 1.0,
            p99_ms: 2.0,
            manager_cpu_us: 50.0,
            peak_bytes: 3 << 20,
            answer_bytes: 4 << 10,
            is_quiet: count != 7,
        }
    }

    #[test]
    fn the_targets_of_a_load_are_below_each_other() {
        let report = Report {
            measured: vec![
                measured("tasks", "skep", 100),
                measured("services", "skep", 7),
                measured("tasks", "docker", 10),
                measured("tasks", "skep", 300),
            ],
        };
        let expected = "\
LOAD      TARGET  CLIENTS  PER SECOND  (MIN - MAX)  RATIO  P50 MS  P99 MS  MANAGERS' CPU µs  PEAK MiB  ANSWER KiB  ELECTIONS
tasks     skep          2         200  (100 - 300)  20.0x    1.00    2.00                50         3           4       none
tasks     docker        2          10    (10 - 10)           1.00    2.00                50         3           4       none
services  skep          2           7      (7 - 7)           1.00    2.00                50         3           4        yes";
        assert_eq!(report.table(), expected);
    }
}
