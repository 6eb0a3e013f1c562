//! The checks after each round. A violation is recorded with the swarm's state, and the run
//! continues from what is left.

use std::{
    collections::BTreeMap,
    fmt, fs,
    process::Child,
    thread::sleep,
    time::{Duration, Instant, SystemTime},
};

use super::Operator;
use crate::{
    journal::clock,
    observer::database::stored_rows,
    record::Fact,
    rules::{
        claims::{self, Verdict},
        list,
        outages::{self, Report},
        text, versions,
    },
    workload::Service,
};

pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A task serves if it has answered within this time. Each proxy takes the tasks in turn.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(15);
/// The job serves if it has run within this time.
const RUN_AGE_MAX: Duration = Duration::from_secs(60);
/// A scheduled backup may have stopped the database.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const STATE_COMMANDS: [&str; 7] = [
    "doctor",
    "node ls",
    "service ls",
    "service ps --no-trunc shop_web blog_web shop_db skep-proxy_traefik",
    "service runs shop_job",
    "volume ls",
    "backup status",
];

/// The tasks that serve, and the managers that answer.
#[derive(Clone, PartialEq)]
pub struct Census {
    pub tasks: BTreeMap<Service, usize>,
    managers: usize,
}

/// Which answers of tasks count.
#[derive(Clone, Copy)]
pub enum Freshness {
    Recent,
    Since(SystemTime),
}

impl Census {
    pub fn full(machines: usize) -> Census {
        let tasks = Service::ALL.map(|service| (service, service.replicas(machines)));
        Census { tasks: tasks.into(), managers: machines }
    }

    fn has_tasks_of(&self, other: &Census) -> bool {
        other.tasks.iter().all(|(service, count)| self.tasks[service] >= *count)
    }

    fn covers(&self, other: &Census) -> bool {
        self.has_tasks_of(other) && self.managers >= other.managers
    }
}

impl fmt::Display for Census {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (service, count) in &self.tasks {
            write!(f, "{} {count}, ", service.name())?;
        }
        write!(f, "managers {}", self.managers)
    }
}

impl Operator<'_, '_> {
    /// Waits until at least `expected` serves. Returns the last count.
    pub(super) fn wait_for(
        &self,
        expected: &Census,
        timeout: Duration,
        freshness: Freshness,
    ) -> Census {
        let deadline = Instant::now() + timeout;
        loop {
            self.note_recoveries();
            let is_last = Instant::now() >= deadline;
            let mut census = Census { tasks: self.serving(freshness), managers: 0 };
            // Asking the managers starts processes.
            if is_last || census.has_tasks_of(expected) {
                census.managers = self.machines.iter().filter(|at| at.manager_answers()).count();
                if is_last || census.covers(expected) {
                    return census;
                }
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Rule 1: after a fault, no fewer tasks serve than before it.
    pub(super) fn check_healing(&mut self, name: &str) {
        let (started, journal) = (Instant::now(), &self.observer.journal);
        let freshness = Freshness::Since(SystemTime::now());
        let after = self.wait_for(&self.census, self.heal_timeout, freshness);
        let seconds = started.elapsed().as_secs();
        if after.covers(&self.census) {
            journal.note(format!("healed after {seconds} s: {after}"));
        } else {
            let (round, before) = (self.round, &self.census);
            let counts = format!("before: {before}; {seconds} s after it: {after}");
            journal.violation(1, format!("round {round}, {name}: {counts}"));
            self.save_state();
        }
        self.census = after;
    }

    /// Rule 1: no acknowledged row is missing.
    pub(super) fn check_rows(&self) {
        let (deadline, journal) = (Instant::now() + READ_TIMEOUT, &self.observer.journal);
        // A database that does not serve is reported as a separate violation.
        while self.census.tasks[&Service::Database] > 0 && Instant::now() < deadline {
            let record = self.observer.record.lock();
            let (acknowledged, last_write) = (record.rows.clone(), record.last_write);
            drop(record);
            let machine = &self.machines[last_write.map_or(0, |(_, machine)| machine)];
            let Ok(stored) = stored_rows(machine.host.addr()) else {
                sleep(POLL_INTERVAL);
                continue;
            };
            let lost = Vec::from_iter(acknowledged.difference(&stored));
            if let [first, ..] = lost[..] {
                let (round, count) = (self.round, lost.len());
                journal.violation(1, format!("round {round}: {count} rows are lost, from {first}"));
                self.save_state();
                self.observer.record.lock().rows.retain(|id| lost.binary_search(&id).is_err());
            }
            return journal.count("checks of all rows");
        }
        journal.note("the rows cannot be read");
        journal.count("checks of all rows that were not possible");
    }

    /// Rule 4.
    pub(super) fn check_starts(&self) {
        let journal = &self.observer.journal;
        let violations = journal.violations();
        let mut record = self.observer.record.lock();
        for start in std::mem::take(&mut record.starts) {
            journal.count("starts whose revision was checked");
            if let Some(allowed) = versions::undercut(start, &record.oldest_allowed) {
                let (name, at) = (start.service.name(), clock(start.at));
                let text =
                    format!("{name} started at {at} with {:?}, after {allowed:?}", start.version);
                journal.violation(4, text);
            }
        }
        drop(record);
        if journal.violations() > violations {
            self.save_state();
        }
    }

    /// Rules 2 and 3. Returns the number of outages that cannot be judged yet.
    pub(super) fn check_messages(&mut self) -> usize {
        let journal = &self.observer.journal;
        let (violations, mut record) = (journal.violations(), self.observer.record.lock());

        for message in &record.messages[self.judged_messages..] {
            for item in list(&message.body, "began") {
                let (id, at) = (text(item, "id"), clock(message.received_at));
                match claims::judge(item, message, &record.facts, &self.names) {
                    Verdict::True => journal.count(format!("true finding: {id}")),
                    Verdict::NotJudged => journal.count(format!("finding, not judged: {id}")),
                    Verdict::False => {
                        journal.violation(3, format!("{id} at {at}: {}", text(item, "what")));
                    }
                }
            }
        }
        self.judged_messages = record.messages.len();

        for outage in std::mem::take(&mut record.outages) {
            match outages::report(outage, &record, SystemTime::now()) {
                Report::Message => journal.count("outages with a message"),
                Report::MissedHeartbeat => journal.count("outages with a missed heartbeat"),
                Report::Pending => record.outages.push(outage),
                Report::Missing => {
                    let (name, at) = (outage.service.name(), clock(outage.began_at));
                    journal.violation(2, format!("nothing told of the outage of {name} from {at}"));
                }
            }
        }

        let pending = record.outages.len();
        drop(record);
        if journal.violations() > violations {
            self.save_state();
        }
        pending
    }

    /// Writes what Skep says about the swarm into a file among the logs.
    pub(super) fn save_state(&self) {
        let (machine, mut state) = (self.manager(&[]), Vec::new());
        for arguments in STATE_COMMANDS {
            state.extend(format!("\n$ skep {arguments}\n").bytes());
            let command = machine.spawn_skep(&format!("--timeout 10s {arguments} 2>&1"));
            if let Ok(Ok(output)) = command.map(Child::wait_with_output) {
                state.extend(output.stdout);
            }
        }
        for machine in self.machines.iter() {
            state.extend(format!("\n$ the containers of {}\n", machine.name()).bytes());
            state.extend(machine.describe_containers());
        }
        let path = self.files.logs.join(format!("state-{}.log", clock(SystemTime::now())));
        if let Err(error) = fs::write(&path, state) {
            self.observer.journal.note(format!("cannot write {}: {error}", path.display()));
        }
    }

    fn serving(&self, freshness: Freshness) -> BTreeMap<Service, usize> {
        let (now, record) = (SystemTime::now(), self.observer.record.lock());
        let count = |service| {
            let recent = now - if service == Service::Job { RUN_AGE_MAX } else { ANSWER_AGE_MAX };
            let since = match freshness {
                Freshness::Recent => recent,
                Freshness::Since(time) => recent.max(time),
            };
            (service, record.serving(service, since))
        };
        Service::ALL.map(count).into()
    }

    fn note_recoveries(&self) {
        for (number, machine) in self.machines.iter().enumerate() {
            let record = self.observer.record.lock();
            let may_be_back = record.facts.holds(|fact| fact == Fact::Recovering(number))
                && record.views[number].containers.is_some();
            drop(record);
            if may_be_back && machine.manager_answers() {
                self.observer.set(Fact::Recovering(number), false);
            }
        }
    }
}
