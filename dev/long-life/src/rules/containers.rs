//! Rule 5: what the engines' events say about the containers of each slot.

use std::{
    collections::BTreeMap,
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
}

#[derive(Default)]
pub struct Verdict {
    pub violations: Vec<String>,
    /// The starts of stop-first tasks.
    starts: usize,
    /// Those of them that were under way when `docker start` brought an old container back.
    simultaneous_starts: usize,
    /// How long each stray has run.
    strays: Vec<Duration>,
}

impl Event {
    pub fn parse(line: &str) -> Option<Event> {
        let [nanos, action, name] = Vec::from_iter(line.split(' ')).try_into().ok()?;
        let at = UNIX_EPOCH + Duration::from_nanos(nanos.parse().ok()?);
        Some(Event { at, is_start: action == "start", name: name.to_owned() })
    }
}

impl Verdict {
    pub fn summary(&self) -> String {
        let longest = self.strays.iter().max().copied().unwrap_or_default();
        let (starts, simultaneous) = (self.starts, self.simultaneous_starts);
        let strays = self.strays.len();
        format!(
            "{starts} starts of stop-first tasks, {simultaneous} of them at the same time as a 'docker start' in their slot; {strays} strays, the longest for {longest:.2?}"
        )
    }

    fn end_stray(&mut self, name: &str, since: Option<SystemTime>, until: SystemTime) {
        let Some(time) = since.and_then(|since| until.duration_since(since).ok()) else { return };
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
    // For each running container, since when it is a stray.
    let mut running = BTreeMap::<&str, Option<SystemTime>>::new();
    let mut exits = BTreeMap::<&str, SystemTime>::new();

    for Event { at, is_start, name } in &events {
        if !is_start {
            exits.insert(name, *at);
            let since = running.remove(name.as_str()).flatten();
            verdict.end_stray(name, since, *at);
            continue;
        }
        if running.contains_key(name.as_str()) {
            continue;
        }

        let is_first = !exits.contains_key(name.as_str());
        let service = name.split('.').next().and_then(Service::named);
        if is_first && *at > UNIX_EPOCH && service.is_some_and(|it| stop_first.contains(&it)) {
            verdict.starts += 1;
            for (other, since) in running.iter().filter(|(other, _)| slot(other) == slot(name)) {
                // The start of a `docker restart` follows its exit at once, and is no excuse.
                let is_simultaneous = since.is_some_and(|since| {
                    *at < since + START_TIME && exits[other] + START_TIME < since
                });
                if is_simultaneous {
                    verdict.simultaneous_starts += 1;
                } else {
                    verdict.violations.push(format!("{name} started beside {other}"));
                }
            }
        }
        running.insert(name, (!is_first).then_some(*at));
    }
    running.into_iter().for_each(|(name, since)| verdict.end_stray(name, since, end));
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
            ("0 start a, 1 die a, 6 start a, 7 start b, 8 die a", 0),
            ("0 start a, 1 die a, 6 start a, 9 start b, 10 die a", 1),
            ("0 start a, 0 die a, 0 start b, 6 start a, 7 die a", 0),
            ("0 start a, 5 die a, 6 start a, 17 die a", 1),
            ("0 start a, 5 die a, 6 start a", 1),
        ] {
            let event = |text: &str| {
                let (seconds, rest) = text.split_once(' ')?;
                Event::parse(&format!("{seconds}000000000 {}", rest.replace(' ', " shop_db.1.")))
            };
            let events = history.split(", ").filter_map(event).collect();
            let verdict = judge(events, &[Service::Database], UNIX_EPOCH + Duration::from_secs(60));
            assert_eq!(verdict.violations.len(), violations, "{history}");
        }
    }
}
