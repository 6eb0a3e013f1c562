//! The loop of one key.

use std::time::Duration;

use tokio::{sync::watch, task::yield_now, time::timeout_at};

use super::{Next, Worker};
use crate::{Activity, Attempts, Policy, Retry};

pub struct Task<K, W> {
    pub key: K,
    pub worker: W,
    /// Whether the key is still wanted.
    pub signal: watch::Receiver<bool>,
}

impl<K, W: Worker> Task<K, W> {
    /// Makes passes until the key is gone or no longer wanted.
    pub async fn run(mut self, activity: Activity, policy: Policy) -> Self {
        let mut attempts = Attempts::new(activity, self.worker.subject());
        let mut retry = Retry::new(policy);
        while self.take_wake() {
            let (next, delay_min) = match self.worker.pass().await {
                Ok(next) => {
                    attempts.succeeded();
                    (next, Duration::ZERO)
                }
                Err(failure) => {
                    let delay_min = failure.delay_min;
                    attempts.failed(failure);
                    (Next::AfterBackoff, delay_min)
                }
            };

            if next != Next::AfterBackoff {
                retry = Retry::new(policy);
            }

            // Wait until the next pass is due.
            match next {
                Next::Now => yield_now().await,
                Next::At(time) => {
                    let _ = timeout_at(time, self.signal.changed()).await;
                }
                Next::OnChange => {
                    let _ = self.signal.changed().await;
                }
                Next::AfterBackoff => {
                    retry.failed(delay_min);
                    let unwanted = self.signal.wait_for(|is_wanted| !is_wanted);
                    let _ = timeout_at(retry.due_at(), unwanted).await;
                }
                Next::Gone => break,
            }
        }
        self
    }

    /// Whether the key was woken after the last pass began.
    pub fn was_woken(&self) -> bool {
        let is_wanted = self.signal.borrow();
        is_wanted.has_changed() && *is_wanted
    }

    /// Marks the wakes so far as served. Returns whether the key is wanted, and has an owner.
    fn take_wake(&mut self) -> bool {
        self.signal.has_changed().is_ok() && *self.signal.borrow_and_update()
    }
}
