//! A large problem after a small one that was reported and left.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use super::{Operator, STOP_DELAY, checks::POLL_INTERVAL};
use crate::{
    record::Fact,
    rules::{OUTAGE_MAX, list, outages::is_about_wrong_port},
    workload::Service,
};

/// How long the operator waits for the message about the small problem.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(100);

impl Operator<'_, '_> {
    /// Kills the blog's task, and lets its successors exit. Rule 2 then demands a message.
    pub(super) fn break_blog(&mut self) {
        let journal = &self.observer.journal;
        if self.wait_for_wrong_port_message() {
            journal.count("outages after a smaller problem was reported");
        }
        let length = OUTAGE_MAX + STOP_DELAY;
        journal.note(format!("the blog dies, for {} s", length.as_secs()));
        journal.count("fault: the blog dies");
        self.observer.set(Fact::BlogIsBroken, true);
        let views = self.observer.record.lock().views.clone();
        for (machine, view) in self.machines.iter().zip(&views) {
            for container in view.running(Service::Blog) {
                // The container may have stopped since it was listed.
                if let Err(error) = machine.host.docker(&["kill", container]) {
                    journal.note(error);
                }
            }
        }
        sleep(length);
        self.observer.set(Fact::BlogIsBroken, false);
        journal.note("the fault has ended");
        self.check_healing("the blog dies");
    }

    /// Waits for a message that reports the blog's wrong port, with no later one that resolves it.
    /// Returns whether there is one within `MESSAGE_TIMEOUT`.
    fn wait_for_wrong_port_message(&self) -> bool {
        let deadline = Instant::now() + MESSAGE_TIMEOUT;
        loop {
            let record = self.observer.record.lock();
            let last = |field| {
                let mut messages = record.messages.iter();
                messages
                    .rposition(|message| list(&message.body, field).iter().any(is_about_wrong_port))
            };
            let is_open = last("began") > last("ended");
            drop(record);
            if is_open || Instant::now() >= deadline {
                return is_open;
            }
            sleep(POLL_INTERVAL);
        }
    }
}
