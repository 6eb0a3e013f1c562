//! The commands of a rollout history.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_proto::{
    skep::{
        DeploymentRequest, RestoreRevisionRequest, StackFile, StackService,
        deployment_request::Source,
    },
    swarmkit::{Node, ServiceSpec, node_spec::Availability, restart_policy::RestartCondition},
};
use skep_records::revision;

use super::{
    observed::Observed,
    service::{Features, Revision},
};
use crate::{
    operator::{
        calls::{Call, Request},
        features::{abort, promote},
        specs,
    },
    plan::pick,
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Command {
    Update(Revision),
    /// A revision with another port, which canaries do not allow.
    UpdateWithPort,
    /// A revision as a stack, with a deadline that is shorter than the drain delay. With canaries
    /// it has another port, and must be refused.
    Deploy,
    Label,
    Scale(u64),
    RollBack,
    RollBackTo(u64),
    Promote,
    Abort,
    /// Drains the first worker, or activates it again.
    ToggleDrain,
    /// All workers lose power twice, which can use up the restarts of tasks that work.
    Outage,
}

impl Command {
    /// `last` is the last command since the service was healthy.
    pub fn random(
        features: &Features,
        now: &Observed,
        last: Option<Command>,
        rng: &mut StdRng,
    ) -> Command {
        // People try again after a failure.
        let bad_revision = Command::Update(Revision::Unhealthy);
        if (last == Some(bad_revision) || last == Some(Command::Outage)) && rng.random() {
            return pick(rng, &[bad_revision, Command::Label]);
        }
        let is_healthy = last.is_none();
        let revisions = revision::numbers(&now.tables, &now.service.id);
        let can_move = features.is_global || features.exclusive.is_none() && !features.is_sticky;
        let restarts = features.restart.condition() != RestartCondition::None;
        loop {
            return match rng.random_range(0..22) {
                0..=5 => Command::Update(pick(rng, &Revision::ALL)),
                6..=7 => bad_revision,
                8 => Command::UpdateWithPort,
                9 if is_healthy && now.revision() == Revision::Fast => Command::Deploy,
                10..=11 => Command::Label,
                12 if !features.is_global => Command::Scale(pick(rng, &[0, 1, 2, 2, 3, 3])),
                13..=15 if now.service.previous_spec.is_some() => Command::RollBack,
                16 if !revisions.is_empty() => Command::RollBackTo(pick(rng, &revisions)),
                17..=18 if now.has_canary() => Command::Promote,
                19 if now.has_canary() => Command::Abort,
                20 if can_move => Command::ToggleDrain,
                21 if is_healthy && restarts => Command::Outage,
                _ => continue,
            };
        }
    }

    /// The call for it, if it is one. `number` is new each time.
    pub fn call(
        self,
        features: &Features,
        now: &Observed,
        worker: &Node,
        number: u32,
    ) -> Option<Call> {
        let (what, service) = (format!("{self:?}"), &*now.service);
        let update =
            |change: &dyn Fn(&mut ServiceSpec)| Call::update_service(&what, service, change);

        Some(match self {
            Command::Update(revision) => update(&|spec| features.revision(spec, revision, number)),
            Command::UpdateWithPort => update(&|spec| {
                features.revision(spec, Revision::Fast, number);
                change_port(spec);
            }),
            Command::Deploy => {
                let mut spec = service.spec.clone()?;
                features.revision(&mut spec, Revision::Fast, number);
                if features.canary.is_some() {
                    change_port(&mut spec);
                }
                let progress_deadline = Duration::from_millis(800).try_into().ok();
                let request = DeploymentRequest { progress_deadline, ..deployment(spec) };
                Call::new(what, Request::Deploy(Box::new(request)))
            }
            Command::Label => update(&|spec| specs::set_label(spec, "note", &number.to_string())),
            Command::Scale(replicas) => {
                update(&|spec| spec.mode = Some(specs::replicated(replicas)))
            }
            Command::RollBack => Call::roll_back(service),
            Command::RollBackTo(number) => {
                let request = RestoreRevisionRequest { service_id: service.id.clone(), number };
                Call::new(what, Request::RestoreRevision(request))
            }
            Command::Promote => promote(service, false),
            Command::Abort => abort(service),
            Command::ToggleDrain => Call::update_node(&what, worker, |spec| {
                let is_active = spec.availability() == Availability::Active;
                spec.set_availability(if is_active {
                    Availability::Drain
                } else {
                    Availability::Active
                });
            }),
            Command::Outage => return None,
        })
    }
}

/// A deployment of the stack that has only this service.
pub fn deployment(spec: ServiceSpec) -> DeploymentRequest {
    let services = vec![StackService { spec: Some(spec), ..Default::default() }];
    DeploymentRequest {
        stack: specs::STACK.to_owned(),
        source: Some(Source::File(StackFile { services, ..Default::default() })),
        ..Default::default()
    }
}

fn change_port(spec: &mut ServiceSpec) {
    spec.endpoint.get_or_insert_default().ports[0].target_port += 1;
}
