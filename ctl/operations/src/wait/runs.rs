//! Waits for long work that the leader stores: backup runs, operations on volumes, updates of
//! images and rounds of reboots.

use std::time::Duration;

use skep_ctl_base::{
    errors::{Failure, one_line},
    wait::{Messages, Progress},
};
use skep_records::runs::Run;
use tokio::time::Instant;

use super::WaitOptions;

/// The interval between two lines of a run that differ only in their numbers.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

impl WaitOptions {
    /// Returns the runs when all have ended. `list` reads those that the leader has, and `line`
    /// describes the progress of one, or is empty. `what` names the runs, and `advice` says how to
    /// see or cancel them.
    pub async fn until_ended<T: Run>(
        &self,
        runs: Vec<T>,
        (what, advice): (&str, &str),
        list: impl AsyncFn() -> Result<Vec<T>, Failure>,
        line: impl Fn(&T) -> String,
    ) -> Result<Vec<T>, Failure> {
        let messages = Messages {
            timed_out: format!("{what} did not end"),
            interrupted: format!("interrupted during {what}; it continues; {advice}"),
            hint: format!("it continues; {advice}"),
        };

        // Each run, with its last line and the time of that.
        let mut followed =
            Vec::from_iter(runs.into_iter().map(|run| (run, String::new(), Instant::now())));
        let poll = async || {
            let (listed, mut lines) = (list().await?, Vec::new());
            for (run, shown, shown_at) in followed.iter_mut().filter(|it| !it.0.has_ended()) {
                let Some(now) = listed.iter().find(|other| other.number() == run.number()) else {
                    return Err(Failure::Rollout(format!(
                        "the record of {what} is gone; {advice}"
                    )));
                };
                let text = one_line(&line(now));
                let is_due = shown.is_empty()
                    || now.step() != run.step()
                    || shown_at.elapsed() >= PROGRESS_INTERVAL;
                if is_due && !text.is_empty() && text != *shown {
                    lines.push(text.clone());
                    (*shown, *shown_at) = (text, Instant::now());
                }
                run.clone_from(now);
            }
            let have_ended = followed.iter().all(|(run, ..)| run.has_ended());
            Ok(if have_ended { Progress::Done(()) } else { Progress::Running(lines.join("\n")) })
        };

        self.start().until(messages, poll).await?;
        Ok(followed.into_iter().map(|(run, ..)| run).collect())
    }
}
