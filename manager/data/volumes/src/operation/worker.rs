//! Repeats an interrupted operation, and stores its result.

use skep_proto::skep::VolumeOperation;
use skep_records::{Typed as _, get};
use skep_work::{Failure, Next, Worker};

use super::runner::Runner;
use crate::{
    error::{self, VolumeError, refuse},
    interruptions::Interruptions,
};

/// The maximum number of attempts at the copy under one leader.
const COPIES_MAX: u32 = 3;

pub struct OperationWorker {
    runner: Runner,
    /// The result of the last attempt, until it is stored. A pass after a refused write repeats
    /// only that write.
    unstored: Option<error::Result<()>>,
    /// The interruptions since the copy last began.
    interruptions: Interruptions,
}

impl Worker for OperationWorker {
    fn subject(&self) -> String {
        self.runner.operation.volumes.join(", ")
    }

    async fn pass(&mut self) -> Result<Next, Failure> {
        if !self.reload() {
            return Ok(Next::Gone);
        }
        let result = match self.unstored.take() {
            Some(result) => result,
            None => self.attempt().await,
        };
        let stored = self.store(result.clone()).await;
        if stored.is_err() {
            self.unstored = Some(result);
        }
        stored
    }
}

impl OperationWorker {
    pub fn new(runner: Runner) -> OperationWorker {
        OperationWorker { runner, unstored: None, interruptions: Interruptions::default() }
    }

    /// Returns whether the operation is still open. A write that has failed may be committed later.
    fn reload(&mut self) -> bool {
        let Runner { volumes, operation, .. } = &mut self.runner;
        let stored = get::<VolumeOperation>(&volumes.store.view(), &operation.key());
        let Ok(Some(stored)) = stored else { return false };
        *operation = stored;
        !operation.has_ended()
    }

    async fn attempt(&mut self) -> error::Result<()> {
        let copies = self.runner.copies;
        let result = self.runner.attempt().await;
        if self.runner.copies > copies {
            self.interruptions.reset();
        }
        result
    }

    async fn store(&mut self, result: error::Result<()>) -> Result<Next, Failure> {
        let result = match result {
            Err(VolumeError::Interrupted(why) | VolumeError::OutcomeUnknown(why))
                if self.may_retry() =>
            {
                let prepared = self.prepare_retry(&why).await;
                prepared.map_err(|error| {
                    Failure::new("cannot restart an operation; retrying", error)
                })?;
                return Ok(Next::AfterBackoff);
            }
            Err(VolumeError::Interrupted(why) | VolumeError::OutcomeUnknown(why)) => refuse(why),
            result => result,
        };
        let ended = self.runner.end(result).await;
        ended.map_err(|error| Failure::new("cannot end an operation; retrying", error))?;
        Ok(Next::Gone)
    }

    fn may_retry(&mut self) -> bool {
        self.interruptions.may_retry() && self.runner.copies < COPIES_MAX
    }

    /// Lets the tasks run during the backoff, and tells the operator the reason.
    async fn prepare_retry(&mut self, why: &str) -> error::Result<()> {
        self.runner.reset().await?;
        self.runner.show(&format!("retrying: {why}")).await
    }
}
