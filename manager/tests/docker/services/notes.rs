//! A file in which the containers of a job record their starts and ends, in order.

use std::{collections::BTreeSet, path::Path};

use tempfile::TempDir;

use super::spec::Spec;

/// A script that takes a second and records its start and end.
pub const WORK: &str = "echo begin $TASK >> /done/log; sleep 1; echo end $TASK >> /done/log";

/// A script that records its start, and its end after [`Notes::release`].
pub const HELD_WORK: &str = "echo begin $TASK >> /done/log; \
    until [ -e /done/released ]; do sleep 0.2; done; echo end $TASK >> /done/log";

/// The records of one job.
pub struct Notes(TempDir);

impl Notes {
    pub fn new() -> Notes {
        Notes(TempDir::new().unwrap())
    }

    /// Makes the job run this script and write to these records.
    pub fn kept_by(&self, job: Spec, script: &str) -> Spec {
        job.script(script).env("TASK", "{{.Task.ID}}").folder(self.folder(), "/done")
    }

    /// Lets [`HELD_WORK`] end.
    pub fn release(&self) {
        std::fs::write(self.folder().join("released"), "").unwrap();
    }

    fn folder(&self) -> &Path {
        self.0.path()
    }

    fn lines(&self) -> Vec<(String, String)> {
        let text = std::fs::read_to_string(self.folder().join("log")).unwrap_or_default();
        // Ignore an incomplete last line.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        let words = whole.lines().filter_map(|line| line.split_once(' '));
        words.map(|(what, task)| (what.to_owned(), task.to_owned())).collect()
    }

    fn count(&self, wanted: &str) -> usize {
        self.lines().iter().filter(|(what, _)| what == wanted).count()
    }

    /// Number of starts.
    pub fn began(&self) -> usize {
        self.count("begin")
    }

    /// Number of ends.
    pub fn ended(&self) -> usize {
        self.count("end")
    }

    /// The tasks that completed the work.
    pub fn done_by(&self) -> BTreeSet<String> {
        let ended = self.lines().into_iter().filter(|(what, _)| what == "end");
        ended.map(|(_, task)| task).collect()
    }

    /// Maximum number of concurrent runs.
    pub fn at_a_time(&self) -> usize {
        let mut now = 0;
        let at_work = |(what, _): &(String, String)| {
            now = if what == "begin" { now + 1 } else { now - 1 };
            now
        };
        self.lines().iter().map(at_work).max().unwrap_or(0)
    }
}
