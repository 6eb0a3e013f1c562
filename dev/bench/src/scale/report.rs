//! The results as a table and as JSON.

use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;
use serde_json::{Value, json};

use super::measured::Measured;
use crate::statistics::Summary;

/// The only text column.
const TARGET_COLUMN: usize = 3;

/// All results.
pub struct Report {
    /// All measurements in order.
    pub measured: Vec<Measured>,
}

/// Summary of all rounds of one target under one load.
#[derive(Serialize)]
struct Line {
    target: String,
    nodes: usize,
    tasks: usize,
    networks: usize,
    rounds: usize,
    /// Whether all tasks were running at the end of every round.
    complete: bool,
    tasks_per_second: Summary,
    first_seconds: Summary,
    p50_seconds: Summary,
    p99_seconds: Summary,
    all_seconds: Summary,
    /// Over all rounds, like the next.
    lost_nodes: usize,
    started_twice: usize,
    manager_cpu_us: Summary,
    worker_cpu_us: Summary,
    peak_mib: Summary,
    /// Ratio to Docker's tasks per second under the same load.
    ratio: Option<f64>,
}

/// Identifies a line: workers, tasks, networks, target.
type Cell<'r> = (usize, usize, usize, &'r str);

impl Report {
    /// Medians as a table.
    pub fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header([
            "WORKERS",
            "TASKS",
            "NETWORKS",
            "TARGET",
            "TASKS/S",
            "RATIO",
            "FIRST S",
            "P50 S",
            "P99 S",
            "ALL S",
            "LOST",
            "TWICE",
            "MANAGERS' CPU µs",
            "WORKERS' CPU µs",
            "PEAK MiB",
        ]);

        for line in self.lines() {
            let of = |summary: Summary, digits: usize| format!("{:.*}", digits, summary.median);
            let more = if line.complete { "" } else { " (not all)" };
            table.add_row([
                line.nodes.to_string(),
                line.tasks.to_string(),
                line.networks.to_string(),
                line.target,
                of(line.tasks_per_second, 0),
                line.ratio.map(|ratio| format!("{ratio:.1}x")).unwrap_or_default(),
                of(line.first_seconds, 3),
                of(line.p50_seconds, 2),
                of(line.p99_seconds, 2),
                format!("{}{more}", of(line.all_seconds, 2)),
                line.lost_nodes.to_string(),
                line.started_twice.to_string(),
                of(line.manager_cpu_us, 0),
                of(line.worker_cpu_us, 0),
                of(line.peak_mib, 1),
            ]);
        }

        align(&mut table, Some(TARGET_COLUMN));
        table.trim_fmt()
    }

    /// Returns a table of the effects of the faults in each measurement, or `None` if there were no
    /// faults.
    pub fn faults(&self) -> Option<String> {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header([
            "WORKERS",
            "TASKS",
            "LEADER",
            "REGISTERED S",
            "FROZEN",
            "UNKNOWN",
            "DOWN",
            "MOVED TASKS",
            "SETTLED S",
            "RECONNECTED",
            "ASSIGNED S",
            "EACH CONNECTED",
            "IN SESSION",
            "ASSIGNED",
        ]);

        let seconds = |time: Option<f64>| time.map_or("-".to_owned(), |time| format!("{time:.1}"));
        for measured in &self.measured {
            let Some(faults) = &measured.faults else { continue };
            let [connected, in_session, assigned] =
                faults.steps.map(|step| step.map(|all| format!("{all:.1}")).unwrap_or_default());
            table.add_row([
                measured.nodes.to_string(),
                measured.tasks.to_string(),
                if faults.leader_killed { "killed" } else { "" }.to_owned(),
                seconds(faults.registered_seconds),
                faults.frozen.to_string(),
                faults.frozen_unknown.to_string(),
                faults.frozen_down.to_string(),
                faults.moved.to_string(),
                seconds(faults.settled_seconds),
                faults.reconnected.to_string(),
                seconds(faults.assigned_seconds),
                connected,
                in_session,
                assigned,
            ]);
        }

        align(&mut table, None);
        (table.row_count() > 0).then(|| table.trim_fmt())
    }

    /// The summaries and all single measurements.
    pub fn json(&self) -> Value {
        json!({ "lines": self.lines(), "measurements": self.measured })
    }

    fn lines(&self) -> Vec<Line> {
        let mut cells: Vec<Cell> = Vec::new();
        for m in &self.measured {
            let cell = (m.nodes, m.tasks, m.networks, m.target.as_str());
            if !cells.contains(&cell) {
                cells.push(cell);
            }
        }
        cells.into_iter().filter_map(|cell| self.line(cell)).collect()
    }

    fn line(&self, cell: Cell) -> Option<Line> {
        let (nodes, tasks, networks, target) = cell;
        let rounds = self.rounds(cell);
        let of = |value: fn(&Measured) -> f64| Summary::of(rounds.iter().map(|m| value(m)));
        let tasks_per_second = of(Measured::per_second)?;
        let docker = self.rounds((nodes, tasks, networks, "docker"));
        let docker = Summary::of(docker.iter().map(|m| m.per_second()));
        Some(Line {
            target: target.to_owned(),
            nodes,
            tasks,
            networks,
            rounds: rounds.len(),
            complete: rounds.iter().all(|m| m.running == m.tasks),
            tasks_per_second,
            first_seconds: of(|m| m.first_seconds)?,
            p50_seconds: of(|m| m.p50_seconds)?,
            p99_seconds: of(|m| m.p99_seconds)?,
            all_seconds: of(|m| m.all_seconds)?,
            lost_nodes: rounds.iter().map(|m| m.lost_nodes).sum(),
            started_twice: rounds.iter().map(|m| m.started_twice).sum(),
            manager_cpu_us: of(Measured::manager_cpu_us)?,
            worker_cpu_us: of(Measured::worker_cpu_us)?,
            peak_mib: of(Measured::peak_mib)?,
            ratio: docker
                .filter(|_| target != "docker")
                .map(|docker| tasks_per_second.median / docker.median),
        })
    }

    fn rounds(&self, cell: Cell) -> Vec<&Measured> {
        let same = |m: &&Measured| (m.nodes, m.tasks, m.networks, m.target.as_str()) == cell;
        self.measured.iter().filter(same).collect()
    }
}

/// Aligns all columns to the right, except one with text.
pub fn align(table: &mut Table, text_column: Option<usize>) {
    for (number, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if Some(number) != text_column {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scale::{faults::FaultResult, usage::Usage};

    fn usage(cpu_seconds: f64, peak_mib: u64) -> Usage {
        Usage { cpu_seconds, peak_bytes: peak_mib << 20, peak_bytes_before: 0 }
    }

    pub(crate) fn measured(target: &str, running: usize, all_seconds: f64) -> Measured {
        Measured {
            target: target.into(),
            round: 1,
            nodes: 10,
            tasks: 100,
            services: 1,
            networks: 0,
            running,
            lost_nodes: 0,
            started_twice: 0,
            faults: None,
            lists: Default::default(),
            joined_seconds: 1.0,
            created_seconds: 0.1,
            first_seconds: 0.25,
            p50_seconds: 0.5,
            p99_seconds: 0.75,
            all_seconds,
            assignment_messages: 20,
            reports: 20,
            managers: vec![usage(0.02, 50), usage(0.01, 20)],
            workers: usage(0.005, 10),
            curve: vec![0.25, 0.5, all_seconds],
        }
    }

    #[test]
    fn a_line_has_the_medians_of_its_rounds_and_the_ratio_to_docker() {
        let report = Report {
            measured: vec![
                measured("skep", 100, 1.0),
                measured("docker", 100, 10.0),
                measured("skep", 100, 2.0),
                measured("docker", 50, 10.0),
                measured("skep", 100, 0.5),
                measured("docker", 100, 20.0),
            ],
        };
        let expected = "\
WORKERS  TASKS  NETWORKS  TARGET  TASKS/S  RATIO  FIRST S  P50 S  P99 S            ALL S  LOST  TWICE  MANAGERS' CPU µs  WORKERS' CPU µs  PEAK MiB
     10    100         0  skep        100  20.0x    0.250   0.50   0.75             1.00     0      0               300               50      50.0
     10    100         0  docker        5           0.250   0.50   0.75  10.00 (not all)     0      0               300               50      50.0";
        assert_eq!(report.table(), expected);
        assert_eq!(report.faults(), None);
        assert_eq!(report.json()["measurements"].as_array().unwrap().len(), 6);
    }

    #[test]
    fn faults_are_shown_with_what_followed() {
        let mut faulty = measured("skep", 100, 1.0);
        faulty.faults = Some(FaultResult {
            leader_killed: true,
            registered_seconds: Some(2.5),
            assigned_seconds: Some(3.5),
            reconnected: 4,
            steps: [[1.0, 2.0], [1.5, 2.5], [2.5, 3.5]].map(Summary::of),
            frozen: 3,
            frozen_unknown: 3,
            frozen_down: 2,
            moved: 20,
            settled_seconds: None,
        });
        let expected = "\
WORKERS  TASKS  LEADER  REGISTERED S  FROZEN  UNKNOWN  DOWN  MOVED TASKS  SETTLED S  RECONNECTED  ASSIGNED S    EACH CONNECTED        IN SESSION          ASSIGNED
     10    100  killed           2.5       3        3     2           20          -            4         3.5  1.5 (1.0 to 2.0)  2.0 (1.5 to 2.5)  3.0 (2.5 to 3.5)";
        let failure =
            "skep, round 1, 10 workers, 100 tasks: the cluster has not settled after the faults";
        assert_eq!(faulty.failure().as_deref(), Some(failure));
        assert_eq!(Report { measured: vec![faulty] }.faults().unwrap(), expected);
    }

    #[test]
    fn a_plot_has_a_curve_for_each_target() {
        let picture =
            crate::scale::plot::svg(&[measured("skep", 100, 1.0), measured("docker", 100, 10.0)]);
        assert_eq!(picture.matches("<polyline").count(), 2);
        assert!(picture.starts_with("<svg") && picture.ends_with("</svg>\n"));
        assert!(picture.contains("10 workers, 100 tasks"), "{picture}");
    }
}
