//! The user reboots a machine by hand, and sets its availability as soon as it is back, as a
//! playbook does. The node must keep the last availability that the user has set.

use std::time::Duration;

use rand::RngExt as _;
use skep_proto::{
    skep::{EmptyMachineRequest, shutdowns_client::ShutdownsClient},
    swarmkit::{
        Node,
        node_spec::Availability::{self, Active, Drain, Pause},
    },
};

use super::{END_TIMEOUT, History, TICK};
use crate::{
    Violation,
    operator::calls::{CALL_TIMEOUT, Call},
    plan::pick,
};

/// The availability before the reboot, and those that the user sets after it.
const RUNS: [(Availability, &[Availability]); 3] =
    [(Drain, &[Active]), (Active, &[Pause]), (Active, &[Active, Drain])];
/// The leader usually notices the return of a machine within this time.
const RETURN_WINDOW: Duration = Duration::from_secs(2);
const WATCHED_FOR: Duration = Duration::from_secs(15);

impl History<'_> {
    pub(super) fn patch_run(&mut self) -> Result<(), Violation> {
        let with_daemon = self.computers.iter().filter(|computer| computer.daemon.is_some());
        let index = self.rng.random_range(0..with_daemon.count());
        let (before, after) = pick(&mut self.rng, &RUNS);

        self.set_availability(index, before)?;
        self.repeat_until("the machine is empty", |history| history.ask_to_empty(index))?;
        let last_run = self.computers[index].run_id;
        self.computers[index].reboot(self.simulation, &mut self.rng);
        self.repeat_until("the machine is back", |history| {
            Ok(history.computers[index].run_id != last_run)
        })?;

        let delay = self.rng.random_range(Duration::ZERO..RETURN_WINDOW);
        self.simulation.run_for(delay)?;
        for availability in after {
            self.set_availability(index, *availability)?;
        }
        self.simulation.run_for(WATCHED_FOR)?;

        let found = self.node(index)?.spec.unwrap_or_default().availability();
        if after.last() != Some(&found) {
            let name = &self.computers[index].name;
            return Err(violation!(
                "availability_stays: {name} was set to {after:?}, and is {found:?}"
            ));
        }
        Ok(())
    }

    fn node(&self, index: usize) -> Result<Node, Violation> {
        let node = self.tables().get_text::<Node>(&self.computers[index].node_id).cloned();
        node.map(|node| Node::clone(&node)).ok_or_else(|| violation!("a node is gone"))
    }

    fn set_availability(&mut self, index: usize, to: Availability) -> Result<(), Violation> {
        self.repeat_until("the availability is set", |history| {
            let (node, what) = (history.node(index)?, format!("set {to:?}"));
            let call = Call::update_node(&what, &node, |spec| spec.set_availability(to));
            Ok(history.simulation.world.leader().is_some()
                && history.simulation.send(call)?.is_ok())
        })
    }

    /// Makes the call of a machine that shuts down. Returns whether it may.
    fn ask_to_empty(&mut self, index: usize) -> Result<bool, Violation> {
        let computer = &self.computers[index];
        let Some(host) = computer.daemon else { return Ok(true) };
        let Some(manager) = self.simulation.world.machines[host].manager() else {
            return Ok(false);
        };
        let mut client = ShutdownsClient::new(manager.local_service());
        let request = EmptyMachineRequest {
            run_id: computer.run_id,
            will_return: true,
            is_engine_only: false,
        };
        let call = |_| async move { client.empty_machine(request).await };
        let answer = self.simulation.ask(host, CALL_TIMEOUT, call)?;
        Ok(answer.and_then(Result::ok).is_some_and(|answer| answer.get_ref().is_done))
    }

    /// Lets time pass without the rules for rounds, which do not bind the user.
    fn repeat_until(
        &mut self,
        what: &str,
        mut is_done: impl FnMut(&mut Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        let end = self.simulation.world.now() + END_TIMEOUT;
        while !is_done(self)? {
            if self.simulation.world.now() > end {
                return Err(violation!("patch_run: gave up waiting until {what}"));
            }
            self.simulation.run_for(TICK)?;
            for computer in &mut self.computers {
                computer.keep_reporting(&self.simulation.world);
            }
        }
        Ok(())
    }
}
