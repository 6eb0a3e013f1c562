//! Histories in which one `service` with several features gets random `commands`. After each one,
//! the `rules` check what is `observed`. Nobody repairs anything, so a broken rollback shows.

mod commands;
mod crash_loops;
mod observed;
mod rules;
mod service;

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_proto::{
    skep::{PlanRequest, PlanResponse, SpecChange, scheduling_client::SchedulingClient},
    swarmkit::{Node, update_service_request::Rollback},
};
use tonic::{Code, Status};

use self::{
    commands::Command,
    observed::Observed,
    rules::Episode,
    service::{Features, SLOW_STOP_THEN_CRASH},
};
use crate::{
    Simulation, Violation,
    operator::calls::{Call, Request},
    plan::{interval, pick},
    power_cuts::LONG_OUTAGE,
    timeline,
};

const COMMANDS: u32 = 8;
/// A service has settled when nothing has changed for this time.
const QUIET_TIME: Duration = Duration::from_millis(2500);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The mean time from a command to the next one or to a kill, if one of these interrupts it.
const INTERRUPTION_DELAY: Duration = Duration::from_millis(1200);
/// How long the leader is stalled. It is longer than a worker may be silent.
const STALL_TIME: Duration = Duration::from_secs(20);

pub fn run(simulation: &mut Simulation, mut rng: StdRng) -> Result<(), Violation> {
    let features = Features::random(&mut rng);
    timeline::record("plan", format_args!("{features:?}"));
    let spec = Box::new(features.spec(pick(&mut rng, &[1, 2, 3, 3, 3])));
    let created = simulation.send(Call::new("create", Request::CreateService(spec)))?;
    created.map_err(|status| violation!("setup: {status}"))?;
    let mut episode = Episode::new(features, simulation.settle()?);
    let mut first_revisions =
        SLOW_STOP_THEN_CRASH.into_iter().filter(|_| features.begins_with_revisions);
    for number in 1..=COMMANDS {
        let now = Observed::of(&simulation.world);
        let command = match first_revisions.next() {
            Some(revision) => Command::Update(revision),
            None => Command::random(&features, &now, episode.commands.last().copied(), &mut rng),
        };
        simulation.execute(command, number, &now, &mut episode)?;
        if !matches!(command, Command::Deploy | Command::Outage) && rng.random_bool(0.35) {
            simulation.run_for(interval(&mut rng, INTERRUPTION_DELAY))?;
            if number < COMMANDS && rng.random_bool(0.6) {
                continue;
            }
            simulation.restart_leader()?;
        }
        let mut now = simulation.settle()?;
        episode.check(&now)?;
        if !now.is_healthy() && features.restarts_after_a_power_cut() && rng.random_bool(0.5) {
            episode.commands.push(Command::Outage);
            simulation
                .check_healing(pick(&mut rng, &[Duration::ZERO, Duration::ZERO, LONG_OUTAGE]))?;
            now = simulation.settle()?;
        }
        if now.is_healthy() {
            episode = Episode::new(features, now);
        }
    }
    if rng.random_bool(0.3) && Observed::of(&simulation.world).is_healthy() {
        simulation.stall_leader()?;
    }
    // A canary would keep the crashes from the other slots.
    if features.canary.is_none() {
        simulation.correct_crash_loop(&features, &mut rng)?;
    }
    Ok(())
}

impl Simulation {
    /// Carries a command out after its dry run, and adds it to the episode unless it is refused.
    fn execute(
        &mut self,
        command: Command,
        number: u32,
        now: &Observed,
        episode: &mut Episode,
    ) -> Result<(), Violation> {
        let worker =
            self.world.workers().find_map(|(_, worker)| now.tables.get_text::<Node>(worker.id()));
        let worker = worker.expect("the workers have joined");
        let Some(call) = command.call(&episode.features, now, worker, number) else {
            episode.commands.push(command);
            self.cut_power(Duration::ZERO)?;
            self.settle()?;
            return self.cut_power(Duration::ZERO);
        };

        let preview = self.preview(&call)?;
        let result = self.send(call)?;
        let is_invalid = |error: Option<&Status>| {
            error.is_some_and(|error| error.code() == Code::InvalidArgument)
        };
        if let Some(preview) = &preview
            && (preview.is_err() && result.is_ok()
                || preview.is_ok() && is_invalid(result.as_ref().err()))
        {
            return Err(violation!(
                "preview: {command:?} gives {result:?}, its dry run {preview:?}"
            ));
        }

        if result.is_ok() {
            episode.commands.push(command);
            episode.preview = preview.and_then(Result::ok);
        }
        Ok(())
    }

    /// The dry run of an update or a rollback.
    fn preview(&mut self, call: &Call) -> Result<Option<Result<PlanResponse, Status>>, Violation> {
        let Request::UpdateService(update) = &call.request else { return Ok(None) };
        let change = match update.rollback() {
            Rollback::None => SpecChange::Update,
            Rollback::Previous => SpecChange::Rollback,
        };
        let request = PlanRequest {
            service_id: update.service_id.clone(),
            spec: update.spec.clone(),
            service_version: update.service_version,
            change: change.into(),
        };
        let plan = |channel| async {
            Ok(SchedulingClient::new(channel).plan(request).await?.into_inner())
        };
        self.ask_leader(plan).map(Some)
    }

    fn restart_leader(&mut self) -> Result<(), Violation> {
        if let Some(host) = self.world.leader().map(|leader| leader.host.id) {
            timeline::record("fault", "the leader is killed");
            self.world.kill(host);
            self.world.start(host);
        }
        self.wait_for_sessions()
    }

    /// The workers cannot be heard meanwhile, and must keep their tasks.
    fn stall_leader(&mut self) -> Result<(), Violation> {
        let leader = self.world.leader().ok_or_else(|| violation!("there is no leader"))?.host.id;
        timeline::record("fault", "the leader stalls");
        let before = Observed::of(&self.world);
        self.faults.stall(leader, self.world.now() + STALL_TIME);
        self.run_for(STALL_TIME)?;
        self.wait_for_sessions()?;
        let now = self.settle()?;
        if now.serving != before.serving {
            return Err(violation!("liveness: a stall of the leader has replaced tasks: {now}"));
        }
        Ok(())
    }

    /// Runs until the service does not change any more, apart from tasks that keep failing.
    fn settle(&mut self) -> Result<Observed, Violation> {
        let (mut last, mut changed_at) = (Observed::of(&self.world), self.world.now());
        self.run_until("ends", SETTLE_TIMEOUT, |Simulation { world, .. }| {
            let now = Observed::of(world);
            if now.is_changing() || (&now.service, &now.serving) != (&last.service, &last.serving) {
                changed_at = world.now();
            }
            last = now;
            let is_quiet = world.now() - changed_at >= QUIET_TIME;
            is_quiet.then_some(()).ok_or_else(|| violation!("{last}"))
        })?;
        Ok(last)
    }
}
