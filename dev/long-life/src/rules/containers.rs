//! Rule 5: what the engines' events say about the containers of each slot.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::workload::Service;

/// The form in which `docker events` prints what [`Event::parse`] reads.
pub const EVENT_FORMAT: &str = "{{.TimeNano}} {{.Action}} {{.Actor.Attributes.name}}";
/// How long a container may run that was started again.
const STRAY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a busy engine needs to start a container. It shows nothing of a start before the end.
const START_TIME: Duration = Duration::from_secs(2);

/// The start or the exit of a task's container. The time of a past one is the epoch.
pub struct Event {
    at: SystemTime,
    is_start: bool,
    name: String,
    machine: usize,
}

#[derive(Default)]
pub struct Verdict {
    pub violations: Vec<String>,
    /// The starts of stop-first tasks.
    starts: usize,
    /// Those of them that were under way when an old container was started on another machine.
    simultaneous_starts: usize,
    /// How long each stray has run.
    strays: Vec<Duration>,
}

impl Event {
    pub fn parse(machine: usize, line: &str) -> Option<Event> {
        let [nanos, action, name] = Vec::from_iter(line.split(' ')).try_into().ok()?;
        let at = UNIX_EPOCH + Duration::from_nanos(nanos.parse().ok()?);
        Some(Event { at, is_start: action == "start", name: name.to_owned(), machine })
    }
}

impl Verdict {
    pub fn summary(&self) -> String {
        let longest = self.strays.iter().max().copied().unwrap_or_default();
        let (starts, simultaneous) = (self.starts, self.simultaneous_starts);
        let strays = self.strays.len();
        format!(
            "{starts} starts of stop-first tasks, {simultaneous} of them at the same time as a stray on another machine; {strays} strays, the longest for {longest:.2?}"
        )
    }

    fn end_stray(&mut self, Event { at, name, .. }: &Event, until: SystemTime) {
        let Ok(time) = until.duration_since(*at) else { return };
        self.strays.push(time);
        if time > STRAY_TIMEOUT {
            self.violations.push(format!("{name} was started again, and ran for {time:.1?}"));
        }
    }
}

/// Judges the events of all machines, up to the time `end`.
pub fn judge(mut events: Vec<Event>, stop_first: &[Service], end: SystemTime) -> Verdict {
    events.sort_by_key(|event| event.at);
    let slot = |name: &str| name.rsplit_once('.').map(|(slot, _)| slot.to_owned());
    let mut verdict = Verdict::default();
    // The start of each running container, and whether that is a stray.
    let mut running = BTreeMap::<&str, (&Event, bool)>::new();
    let mut have_run = BTreeSet::new();

    for event @ Event { at, is_start, name, machine } in &events {
        if !is_start {
            if let Some((start, true)) = running.remove(name.as_str()) {
                verdict.end_stray(start, *at);
            }
            continue;
        }
        if running.contains_key(name.as_str()) {
            continue;
        }

        let is_first = have_run.insert(name);
        let service = name.split('.').next().and_then(Service::named);
        if is_first && *at > UNIX_EPOCH && service.is_some_and(|it| stop_first.contains(&it)) {
            verdict.starts += 1;
            for (other, is_stray) in running.values().filter(|(it, _)| slot(&it.name) == slot(name))
            {
                if *is_stray && other.machine != *machine && *at < other.at + START_TIME {
                    verdict.simultaneous_starts += 1;
                } else {
                    verdict.violations.push(format!("{name} started beside {}", other.name));
                }
            }
        }
        running.insert(name, (event, !is_first));
    }
    let strays = running.into_values().filter(|(_, is_stray)| *is_stray);
    strays.for_each(|(start, _)| verdict.end_stray(start, end));
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_beside_the_slots_container_and_a_lasting_stray_are_violations() {
        for (history, violations) in [
            ("0 start a, 5 die a, 6 start a, 7 die a, 9 start b", 0),
            ("0 start a, 5 die a, 6 start a, 9 start b, 12 die a", 1),
            ("0 start a, 5 die a, 6 start a, 7 start b, 8 die a", 1),
            ("0 start a, 1 die a, 6 start a, 7 start remote, 8 die a", 0),
            ("0 start a, 1 die a, 6 start a, 9 start remote, 10 die a", 1),
            ("5 start a, 6 start remote", 1),
            ("0 start a, 0 die a, 0 start b, 6 start a, 7 die a", 0),
            ("0 start a, 5 die a, 6 start a, 17 die a", 1),
            ("0 start a, 5 die a, 6 start a", 1),
        ] {
            let event = |text: &str| {
                let (seconds, rest) = text.split_once(' ')?;
                let line = format!("{seconds}000000000 {}", rest.replace(' ', " shop_db.1."));
                Event::parse(rest.ends_with("remote").into(), &line)
            };
            let events = history.split(", ").filter_map(event).collect();
            let verdict = judge(events, &[Service::Database], UNIX_EPOCH + Duration::from_secs(60));
            assert_eq!(verdict.violations.len(), violations, "{history}");
        }
    }
}
