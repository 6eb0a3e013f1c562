//! The restart count of a slot, stored in a label of its newest task. So counting needs no history,
//! whatever the number of attempts and however few tasks are kept.

use skep_proto::swarmkit::Task;

use super::unix_micros::UnixMicros;

/// Label of a replacement task: the restarts of its slot, including its own.
const RESTARTS_LABEL: &str = "skep.restarts";

/// Buckets of restarts. Up to this many attempts each restart has its own bucket, and the window is
/// exact; beyond, to a 32nd of the attempts. Keeps the label below 1 KiB.
const BUCKETS_MAX: u64 = 32;

/// Restarts that followed one another.
#[derive(Clone, Copy, Debug, PartialEq)]
struct RestartBucket {
    first: UnixMicros,
    count: u64,
}

/// The last restarts of a slot under one spec, oldest first, limited by the policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Restarts(Vec<RestartBucket>);

impl Restarts {
    /// Reads the task's label. `None` if the task is not a replacement, or was created by a manager
    /// that does not write the label.
    pub(super) fn told_by(task: &Task) -> Option<Restarts> {
        let text = task.annotations.as_ref()?.labels.get(RESTARTS_LABEL)?;
        let bucket = |text: &str| {
            let (first, count) = text.split_once('*')?;
            Some(RestartBucket {
                first: UnixMicros::from_micros(first.parse().ok()?),
                count: count.parse().ok()?,
            })
        };
        let buckets = text.split(' ').filter(|bucket| !bucket.is_empty());
        buckets.map(bucket).collect::<Option<_>>().map(Restarts)
    }

    /// Writes them into a task.
    pub(super) fn tell(&self, task: &mut Task) {
        let bucket =
            |bucket: &RestartBucket| format!("{}*{}", bucket.first.as_micros(), bucket.count);
        let text = self.0.iter().map(bucket).collect::<Vec<_>>().join(" ");
        task.annotations.get_or_insert_default().labels.insert(RESTARTS_LABEL.into(), text);
    }

    /// Records a restart at `at`. Beyond `max` restarts, the oldest are forgotten.
    pub(super) fn add(&mut self, at: UnixMicros, max: u64) {
        match self.0.last_mut() {
            Some(last) if last.count < max.div_ceil(BUCKETS_MAX) => last.count += 1,
            _ => self.0.push(RestartBucket { first: at, count: 1 }),
        }
        while let Some(first) = self.0.first()
            && self.count().saturating_sub(first.count) >= max
        {
            self.0.remove(0);
        }
    }

    /// Forgets them.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the total number of restarts.
    pub(super) fn count(&self) -> u64 {
        count(self.0.iter())
    }

    /// Counts the restarts whose time satisfies `counts`.
    pub(super) fn count_if(&self, counts: impl Fn(UnixMicros) -> bool) -> u64 {
        count(self.0.iter().filter(|bucket| counts(bucket.first)))
    }
}

fn count<'a>(buckets: impl Iterator<Item = &'a RestartBucket>) -> u64 {
    buckets.fold(0, |sum, bucket| sum.saturating_add(bucket.count))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn any_number_of_restarts_fits_into_a_label() {
        for max in [1, 2, 5, 32, 33, 1_000, 1_000_000] {
            let mut restarts = Restarts::default();
            let at =
                |seconds| UnixMicros::default().after(Duration::from_secs(1_800_000_000 + seconds));
            for n in 0..max.min(100_000) {
                assert!(restarts.count() < max, "{max}: not before");
                restarts.add(at(n), max);
                assert_eq!(restarts.count(), n + 1, "{max}");
            }
            restarts.add(at(max), max);
            assert!(restarts.count() >= max.min(100_001), "{max}: also later");
            let mut task = Task::default();
            restarts.tell(&mut task);
            let label = &task.annotations.as_ref().unwrap().labels[RESTARTS_LABEL];
            assert!(label.len() < 1024, "{max}: {} bytes", label.len());
            assert_eq!(Restarts::told_by(&task), Some(restarts));
        }
    }

    #[test]
    fn what_cannot_be_read_is_no_word_on_restarts() {
        for text in ["x", "1", "1*", "*1", "1*1 x", "-1*-1"] {
            let mut task = Task::default();
            let labels = &mut task.annotations.get_or_insert_default().labels;
            labels.insert(RESTARTS_LABEL.into(), text.into());
            assert_eq!(Restarts::told_by(&task), None, "{text:?}");
        }
    }
}
