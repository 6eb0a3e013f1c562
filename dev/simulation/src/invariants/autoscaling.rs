//! The autoscaler does not flap. The load falls once and is otherwise only noisy, so the service
//! never grows after it has shrunk, and shrinks no sooner than five minutes after it has grown.
//! Each step is recorded, and replaces no task.

use std::time::Duration;

use skep_objects::{labels, service::autoscale::replicas};
use skep_proto::swarmkit::Service;

use super::change::Change;
use crate::{Violation, timeline};

const WINDOW: Duration = Duration::from_secs(300);
/// A commit may be seen this much later than it was decided.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Autoscaling {
    grown_at: Duration,
    has_shrunk: bool,
}

impl Autoscaling {
    pub fn check(&mut self, change: &Change) -> Result<(), Violation> {
        let count = |service: &Service| service.spec.as_ref().and_then(replicas).unwrap_or(0);
        for (old, new) in change.of::<Service>().filter_map(|(old, new)| old.zip(new)) {
            let (from, to, now) = (count(old), count(new), change.world.now());
            if from == to || !labels::has(new, labels::AUTOSCALE_MAX) {
                continue;
            }
            timeline::record(
                "autoscale",
                format_args!("{} from {from} to {to}", if to > from { "up" } else { "down" }),
            );

            let last = skep_records::autoscaling::get(change.new, &new.id)
                .expect("the simulation stores only readable records")
                .decisions
                .pop();
            let wrong = if to > from && self.has_shrunk {
                "it grows after it has shrunk"
            } else if to < from && now + COMMIT_DELAY_MAX < self.grown_at + WINDOW {
                "it shrinks within the window"
            } else if to > (from + 4).max(2 * from) {
                "it grows too fast"
            } else if last.is_none_or(|last| last.to != to) {
                "the decision is not recorded"
            } else if old.spec_version != new.spec_version {
                "its spec has a new version"
            } else {
                if to > from {
                    self.grown_at = now
                } else {
                    self.has_shrunk = true
                }
                continue;
            };
            return Err(violation!("from {from} to {to} replicas: {wrong}"));
        }
        Ok(())
    }
}
