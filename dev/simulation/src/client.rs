//! Calls for whose answers a history waits.

use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::timeout;
use tonic::{Status, transport::Channel};

use crate::{
    Simulation, Violation,
    operator::calls::{CALL_TIMEOUT, Call},
    timeline,
    world::HostId,
};

impl Simulation {
    /// Makes a call of the operator at the leader.
    pub fn send(&mut self, call: Call) -> Result<Result<(), Status>, Violation> {
        timeline::record("operator", &call);
        let ledger = self.operator.shared_ledger();
        let result =
            self.ask_leader(|channel| async move { call.request.send(channel, &ledger).await })?;
        Ok(result.inspect_err(|status| timeline::record("operator", status.message())))
    }

    /// Makes a call at the leader, which must answer it.
    pub fn ask_leader<F>(&mut self, call: impl FnOnce(Channel) -> F) -> Result<F::Output, Violation>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let leader = self.world.leader().ok_or_else(|| violation!("there is no leader"))?;
        self.ask(leader.host.id, CALL_TIMEOUT, call)?
            .ok_or_else(|| violation!("ends: a call has timed out"))
    }

    /// Makes a call at a control socket, and runs until it is answered or has ended otherwise.
    pub fn ask<F>(
        &mut self,
        host: HostId,
        limit: Duration,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<Option<F::Output>, Violation>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let machine = &self.world.machines[host];
        let Some(call) = machine.daemon().map(|process| call(process.control.clone())) else {
            return Ok(None);
        };
        let answer = machine.host.spawn(async move { timeout(limit, call).await.ok() });
        while !answer.is_finished() {
            self.step()?;
        }
        Ok(answer.now_or_never().and_then(Result::ok).flatten())
    }
}
