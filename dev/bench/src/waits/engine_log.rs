//! Splits a wait into the time of the engines and that of the control plane, by the engines' debug
//! logs.
//!
//! An engine works on a task from an assignment until the task is in the state that was asked for.
//! The time in which no engine works is the control plane's, and each such gap is a step.

use std::collections::HashMap;

use jiff::Timestamp;
use serde::Serialize;

/// States that an engine leaves without being told.
const TRANSIENT: [&str; 3] = ["ACCEPTED", "PREPARING", "STARTING"];

const STORED_BY_MANAGER: &str = "dispatcher committed status update";

/// The time from an event until the last task runs.
#[derive(Debug, PartialEq, Serialize)]
pub struct Wait {
    pub seconds: f64,
    /// The part in which no engine worked.
    pub control_ms: f64,
    /// The longest such time in one piece.
    pub longest_step_ms: f64,
}

/// The wait since `start`. An engine also works until its first line with the text `begins_with`,
/// such as the end of its boot. `None` if no task has started.
pub fn wait(logs: &[String], start: Timestamp, begins_with: Option<&str>) -> Option<Wait> {
    let (mut work, mut end) = (Vec::new(), None);
    for log in logs {
        let (mut tasks, mut marker) = (HashMap::new(), begins_with);
        // A stock manager writes into the same log, and repeats each change of state when it stores
        // it.
        for line in log.lines().filter(|line| !line.contains(STORED_BY_MANAGER)) {
            let time = field(line, "time=").and_then(|time| time.parse::<Timestamp>().ok());
            let Some(at) = time
                .filter(|time| *time >= start)
                .map(|time| time.duration_since(start).as_secs_f64())
            else {
                continue;
            };
            if marker.take_if(|text| line.contains(*text)).is_some() {
                work.push((0.0, at));
            }
            let reached =
                field(line, "state.transition=").and_then(|states| states.split("->").nth(1));
            let is_event = reached.is_some() || line.contains("msg=assigned ");
            let Some(task) = field(line, "task.id=").filter(|_| is_event) else { continue };
            let (since, state) = tasks.entry(task).or_insert((at, ""));
            if reached.is_some() || TRANSIENT.contains(state) {
                work.push((*since, at));
            }
            (*since, *state) = (at, reached.unwrap_or(state));
            if reached == Some("RUNNING") && !line.contains("RUNNING->") {
                end = Some(end.map_or(at, |end| at.max(end)));
            }
        }
    }
    let seconds = end?;
    work.retain(|(from, _)| *from <= seconds);
    work.sort_by(|one, other| one.0.total_cmp(&other.0));
    let (mut until, mut wait) = (0.0, Wait { seconds, control_ms: 0.0, longest_step_ms: 0.0 });
    for (from, to) in work {
        let step_ms = 1e3 * f64::max(from - until, 0.0);
        wait.control_ms += step_ms;
        wait.longest_step_ms = wait.longest_step_ms.max(step_ms);
        until = to.max(until);
    }
    Some(wait)
}

fn field<'l>(line: &'l str, key: &str) -> Option<&'l str> {
    line.split(' ').find_map(|word| word.strip_prefix(key)).map(|value| value.trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(lines: &[(u32, &str, &str)]) -> String {
        let line = |(second, task, change): &(u32, &str, &str)| {
            let what = match *change {
                "" => "msg=assigned".to_owned(),
                _ => format!(r#"msg="state changed" state.transition="{change}""#),
            };
            format!("time=\"2026-01-01T00:00:{second:02}Z\" {what} task.id={task}\n")
        };
        lines.iter().map(line).collect()
    }

    #[test]
    fn only_the_time_in_which_no_engine_works_is_the_control_planes() {
        let crashed = log(&[
            (1, "old", "STARTING->RUNNING"),
            (12, "old", "RUNNING->FAILED"),
            (40, "old", ""),
        ]);
        let replaced = log(&[
            (13, "new", ""),
            (13, "new", "ACCEPTED->PREPARING"),
            (14, "new", ""),
            (15, "new", "PREPARING->READY"),
            (18, "new", ""),
            (18, "new", "READY->STARTING"),
            (20, "new", "STARTING->RUNNING"),
        ]);
        let stored =
            log(&[(21, "new", "ASSIGNED->RUNNING")]).replace("state changed", STORED_BY_MANAGER);
        let (logs, start) = ([crashed, replaced, stored], "2026-01-01T00:00:10Z".parse().unwrap());
        let expected = Wait { seconds: 10.0, control_ms: 4000.0, longest_step_ms: 3000.0 };
        assert_eq!(wait(&logs, start, Some("->FAILED")), Some(expected));
        assert_eq!(wait(&logs[..1], start, None), None);
    }
}
