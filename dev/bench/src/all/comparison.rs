//! The table that compares the new version with an earlier one and with a peer.

use serde_json::Value;

use crate::statistics::Summary;

/// Which values are the better ones.
#[derive(Clone, Copy, PartialEq)]
pub enum Better {
    Higher,
    Lower,
}

/// A figure in the results of a part.
pub struct Row {
    pub work: &'static str,
    pub unit: &'static str,
    pub part: &'static str,
    pub better: Better,
    digits: usize,
    /// The figure of a measurement; `None` if that is of other work.
    value: fn(&Value) -> Option<f64>,
}

const fn rate(work: &'static str, part: &'static str, value: fn(&Value) -> Option<f64>) -> Row {
    Row { work, unit: "per second", part, better: Better::Higher, digits: 0, value }
}

const fn cost(
    work: &'static str,
    unit: &'static str,
    part: &'static str,
    value: fn(&Value) -> Option<f64>,
) -> Row {
    let digits = if matches!(unit.as_bytes(), b"s") { 2 } else { 0 };
    Row { work, unit, part, better: Better::Lower, digits, value }
}

pub static ROWS: [Row; 16] = [
    rate("64 writers over HTTP", "http", |m| creates(m, 64)),
    rate("1 writer over HTTP", "http", |m| creates(m, 1)),
    rate("64 writers over gRPC", "grpc", |m| creates(m, 64)),
    rate("1 writer over gRPC", "grpc", |m| creates(m, 1)),
    rate("10,000 tasks on 100 workers", "scale", |m| {
        Some(m["running"].as_f64()? / m["all_seconds"].as_f64()?)
    }),
    cost("the first of those tasks", "ms", "scale", |m| Some(1e3 * m["first_seconds"].as_f64()?)),
    cost("the leader's memory for them", "MiB", "scale", |m| {
        let peaks =
            m["managers"].as_array()?.iter().filter_map(|manager| manager["peak_bytes"].as_u64());
        Some(peaks.max()? as f64 / f64::from(1 << 20))
    }),
    cost("pause after a kill of the leader", "ms", "failover", |m| m["pause_ms"].as_f64()),
    cost("list of 100,000 tasks", "s", "lists", |m| m["seconds"].as_f64()),
    cost("the client's memory for it", "MiB", "lists", |m| m["client_mib"].as_f64()),
    cost("a follower's memory for 16 such clients", "MiB", "lists", |m| m["follower_mib"].as_f64()),
    cost("first deploy of ten services", "s", "waits", |m| wait(m, "deploy")),
    cost("rolling update of three replicas", "s", "waits", |m| wait(m, "update")),
    cost("a crashed container is replaced", "s", "waits", |m| wait(m, "crash")),
    cost("a lost node's tasks run again", "s", "waits", |m| wait(m, "lost node")),
    cost("all run again after a power cut", "s", "waits", |m| wait(m, "power cut")),
];

fn creates(measured: &Value, writers: u64) -> Option<f64> {
    (measured["writers"] == writers)
        .then_some(measured["creates"].as_f64()? / measured["elapsed_seconds"].as_f64()?)
}

fn wait(measured: &Value, event: &str) -> Option<f64> {
    measured["seconds"].as_f64().filter(|_| measured["event"] == event)
}

/// The names of Skep's versions in results. Any other target is the peer.
pub struct Targets {
    /// A part names it by its path if it has several programs. `failover` always does.
    pub new: [String; 2],
    pub earlier: Option<String>,
}

/// The figures of a row.
pub struct Comparison {
    pub row: &'static Row,
    pub new: Summary,
    pub earlier: Option<Summary>,
    pub peer: Option<(&'static str, Summary)>,
}

impl Comparison {
    /// `None` if the results have no figure of the new version.
    pub fn of(row: &'static Row, results: &Value, targets: &Targets) -> Option<Comparison> {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut measured: Vec<_> = list(&results["measurements"])
            .into_iter()
            .map(|one| (one["target"].clone(), one))
            .collect();
        // `failover` has the rounds of each program together.
        for program in list(results) {
            measured.extend(
                list(&program["rounds"]).into_iter().map(|one| (program["program"].clone(), one)),
            );
        }
        let is_new = |name: &Value| targets.new.iter().any(|new| name == new);
        let is_earlier =
            |name: &Value| targets.earlier.as_ref().is_some_and(|earlier| name == earlier);
        let of = |is_it: &dyn Fn(&Value) -> bool| {
            Summary::of(
                measured
                    .iter()
                    .filter(|(name, _)| is_it(name))
                    .filter_map(|(_, one)| (row.value)(one)),
            )
        };
        let peer =
            if measured.iter().any(|(name, _)| name == "docker") { "Docker" } else { "Nomad" };
        let of_peer = of(&|name| !is_new(name) && !is_earlier(name));
        Some(Comparison {
            row,
            new: of(&is_new)?,
            earlier: of(&is_earlier),
            peer: of_peer.map(|summary| (peer, summary)),
        })
    }

    /// How many times better than the peer the new version is, by their medians.
    pub fn ratio(&self) -> Option<f64> {
        let ratio = self.new.median / self.peer?.1.median;
        Some(if self.row.better == Better::Higher { ratio } else { ratio.recip() })
    }
}

/// Medians and ranges as a Markdown table.
pub fn markdown(comparisons: &[Comparison]) -> String {
    let line = |one: &Comparison| {
        let Row { work, unit, digits, .. } = *one.row;
        let earlier = one.earlier.map(|summary| format!("{summary:.digits$}")).unwrap_or_default();
        let peer = one
            .peer
            .map(|(name, summary)| format!("{name} {summary:.digits$}"))
            .unwrap_or_default();
        let ratio = one.ratio().map(|ratio| format!("{ratio:.1}")).unwrap_or_default();
        format!("| {work} | {unit} | {:.digits$} | {earlier} | {peer} | {ratio} |\n", one.new)
    };
    "| work | unit | Skep | earlier version | peer | times better |\n|---|---|---|---|---|---|\n"
        .to_owned()
        + &comparisons.iter().map(line).collect::<String>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rates_and_times_are_compared_by_their_medians() {
        let targets = Targets { new: ["skep".into(), "/new".into()], earlier: Some("/old".into()) };
        let write = |target, writers, creates| json!({ "target": target, "writers": writers, "creates": creates, "elapsed_seconds": 2 });
        let writes = json!({ "measurements": [write("skep", 64, 800), write("skep", 1, 2), write("/old", 64, 400), write("docker", 64, 200)] });
        let pauses = |program, ms: &[u32]| json!({ "program": program, "rounds": Vec::from_iter(ms.iter().map(|ms| json!({ "pause_ms": ms }))) });
        let failover = json!([pauses("/new", &[10, 90, 20]), pauses("nomad", &[3000])]);
        let rows = [(2, writes), (7, failover)]
            .map(|(row, results)| Comparison::of(&ROWS[row], &results, &targets).unwrap());
        assert_eq!(
            markdown(&rows).lines().skip(2).collect::<Vec<_>>(),
            [
                "| 64 writers over gRPC | per second | 400 (400 to 400) | 200 (200 to 200) | Docker 100 (100 to 100) | 4.0 |",
                "| pause after a kill of the leader | ms | 20 (10 to 90) |  | Nomad 3000 (3000 to 3000) | 150.0 |",
            ]
        );
    }
}
