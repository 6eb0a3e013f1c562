//! The timeline and the counts of a run, on the standard output and in `timeline.log`.

use std::{
    collections::BTreeMap,
    fmt::Display,
    fs::File,
    io::{self, Write as _},
    path::Path,
    time::SystemTime,
};

use parking_lot::Mutex;

/// The counters that are listed even if they are zero.
const ALWAYS_COUNTED: [&str; 7] = [
    "rounds",
    "rows acknowledged",
    "requests",
    "starts whose revision was checked",
    "outages over two minutes",
    "messages",
    "heartbeats",
];

pub struct Journal {
    file: File,
    counts: Mutex<BTreeMap<String, u64>>,
    violations: Mutex<Vec<String>>,
}

impl Journal {
    pub fn create(logs: &Path) -> io::Result<Journal> {
        Ok(Journal {
            file: File::create(logs.join("timeline.log"))?,
            counts: Mutex::new(ALWAYS_COUNTED.map(|name| (name.to_owned(), 0)).into()),
            violations: Mutex::default(),
        })
    }

    pub fn note(&self, text: impl Display) {
        let text = text.to_string().trim_end().replace('\n', "\n           ");
        self.print(&format!("{}  {text}\n", clock(SystemTime::now())));
    }

    pub fn count(&self, name: impl Into<String>) {
        *self.counts.lock().entry(name.into()).or_default() += 1;
    }

    pub fn violation(&self, rule: u8, text: impl Display) {
        let line = format!("VIOLATION of rule {rule}: {text}");
        self.note(&line);
        self.violations.lock().push(format!("{}  {line}\n", clock(SystemTime::now())));
    }

    pub fn violations(&self) -> usize {
        self.violations.lock().len()
    }

    pub fn summarize(&self) {
        self.print("\n");
        for (name, count) in &*self.counts.lock() {
            self.print(&format!("{count:7}  {name}\n"));
        }
        let violations = self.violations.lock();
        self.print(&format!("{:7}  violations\n{}", violations.len(), violations.concat()));
    }

    /// A closed pipe must not end the run.
    fn print(&self, text: &str) {
        let _ = io::stdout().write_all(text.as_bytes());
        let _ = (&self.file).write_all(text.as_bytes());
    }
}

/// The time of day in UTC, as in the logs of the daemons.
pub fn clock(time: SystemTime) -> String {
    let date = humantime::format_rfc3339_seconds(time).to_string();
    date.split_once('T').map_or("", |(_, time)| time).to_owned()
}
