//! The guarantees that the user can rely on once a command has taken effect. The expectations are
//! derived from the commands and the manual, and use none of the product's functions.

use skep_deployer::convergence::{self, Convergence, Operation};
use skep_proto::{
    skep::{Deployment, DeploymentState, PlanResponse},
    swarmkit::{
        Node, Task,
        update_config::{FailureAction, UpdateOrder},
        update_status::UpdateState,
    },
};

use super::{
    commands::Command,
    observed::Observed,
    service::{Features, Promotion, Revision},
};
use crate::Violation;

/// The events since the service was last healthy.
pub struct Episode {
    pub features: Features,
    pub healthy: Observed,
    /// The commands that were accepted.
    pub commands: Vec<Command>,
    /// The dry run of the last one, if it has one.
    pub preview: Option<PlanResponse>,
}

type Rule = fn(&Episode, &Observed) -> bool;

const RULES: [(&str, Rule); 9] = [
    ("restored", Episode::a_working_spec_runs_in_every_slot),
    ("untouched", Episode::a_revision_that_cannot_start_stops_nothing),
    ("damage", Episode::bad_revisions_do_not_add_up),
    ("failure_action", Episode::a_bad_revision_ends_by_its_failure_action),
    ("way_back", Episode::a_rollback_leads_to_the_last_healthy_image),
    ("gate", Episode::a_canary_passes_only_on_evidence),
    ("preview", Episode::the_dry_run_has_said_what_happens),
    ("done", Episode::clients_report_done_when_it_is),
    ("deadline", Episode::a_working_deployment_completes),
];

impl Episode {
    pub fn new(features: Features, healthy: Observed) -> Episode {
        Episode { features, healthy, commands: Vec::new(), preview: None }
    }

    /// Checks a service that does not change any more.
    pub fn check(&self, now: &Observed) -> Result<(), Violation> {
        match RULES.iter().find(|(_, holds)| !holds(self, now)) {
            Some((name, _)) => Err(violation!("{name}: after {:?}, {now}", self.commands)),
            None => Ok(()),
        }
    }

    fn has_only(&self, allowed: &[Command]) -> bool {
        self.commands.iter().all(|command| allowed.contains(command))
    }

    fn a_working_spec_runs_in_every_slot(&self, now: &Observed) -> bool {
        if !now.revision().works() {
            true
        } else if now.has_canary() {
            now.updated() >= now.wanted.min(1) || self.commands.contains(&Command::ToggleDrain)
        } else {
            now.is_healthy()
        }
    }

    fn a_revision_that_cannot_start_stops_nothing(&self, now: &Observed) -> bool {
        use Command::{Abort, Label, Update};
        !self.has_only(&[Update(Revision::Missing), Update(Revision::TooLarge), Label, Abort])
            || now.serving == self.healthy.serving
    }

    fn bad_revisions_do_not_add_up(&self, now: &Observed) -> bool {
        use Command::{Label, Update};
        let Features { update, canary, .. } = self.features;
        let lost_max = match update.parallelism {
            _ if update.order() == UpdateOrder::StartFirst => 0,
            _ if canary.is_some() => 1,
            slots if slots > 0 && update.failure_action() != FailureAction::Continue => {
                slots as usize
            }
            _ => now.wanted,
        };
        !self.has_only(&[Update(Revision::Missing), Update(Revision::Unhealthy), Label])
            || now.serving.len() + lost_max >= now.wanted
    }

    fn a_bad_revision_ends_by_its_failure_action(&self, now: &Observed) -> bool {
        let is_bad =
            matches!(self.commands[..], [Command::Update(Revision::Missing | Revision::Unhealthy)]);
        match self.features.update.failure_action() {
            _ if !is_bad || now.wanted == 0 => true,
            FailureAction::Pause => now.state() == UpdateState::Paused,
            FailureAction::Rollback => now.image() == self.healthy.image(),
            FailureAction::Continue => now.image() != self.healthy.image(),
        }
    }

    fn a_rollback_leads_to_the_last_healthy_image(&self, now: &Observed) -> bool {
        let is_bad = |command: &Command| matches!(command, Command::Update(new) if !new.works());
        let must_be_back = match &self.commands[..] {
            [Command::Update(_), Command::RollBack] => true,
            [
                Command::Update(Revision::Missing | Revision::Unhealthy),
                Command::Label | Command::Scale(1..),
                Command::RollBack,
            ] => {
                self.healthy.wanted > 0
                    && self.features.update.failure_action() == FailureAction::Pause
            }
            [earlier @ .., Command::Abort] => earlier.iter().all(is_bad),
            _ => false,
        };
        !must_be_back || now.image() == self.healthy.image()
    }

    fn a_canary_passes_only_on_evidence(&self, now: &Observed) -> bool {
        let (revision, is_promoted) = match self.commands[..] {
            [Command::Update(revision)] => (revision, false),
            [Command::Update(revision), Command::Promote] => (revision, true),
            _ => return true,
        };
        let must_pass = match self.features.canary.filter(|_| now.wanted > 0) {
            None => return true,
            Some(Promotion::Operator) => revision.works() && is_promoted,
            Some(Promotion::Time) => revision.works(),
            Some(Promotion::QueryWithoutData) => false,
        };
        must_pass == (now.image() != self.healthy.image() && !now.has_canary())
    }

    fn the_dry_run_has_said_what_happens(&self, now: &Observed) -> bool {
        let (Some(preview), [command]) = (&self.preview, &self.commands[..]) else { return true };
        let holds = preview.notes.iter().any(|note| note.contains("would wait at"));
        if *command == Command::RollBack && holds {
            return false;
        }
        let has_failed =
            *command != Command::RollBack && now.state() == UpdateState::RollbackCompleted;
        let kept = now.serving.keys().filter(|id| self.healthy.serving.contains_key(*id)).count();
        let predicted = [preview.kept, preview.created + preview.replaced, preview.waiting];
        has_failed || !now.is_healthy() || predicted == [kept as u64, (now.wanted - kept) as u64, 0]
    }

    fn clients_report_done_when_it_is(&self, now: &Observed) -> bool {
        let observed = convergence::Observed {
            service: Some(&now.service),
            tasks: now.tables.all::<Task>().map(|task| &**task).collect(),
            desired: &|| now.wanted as u64,
            node: &|id| now.tables.get_text::<Node>(id).map(|node| &**node),
        };
        let reported = convergence::assess(&observed, Operation::Rollback).convergence;
        // A task that crashes looks healthy for a second.
        now.revision() == Revision::Crashing
            || now.wanted == 0
            || matches!(reported, Convergence::Converged { .. }) == now.is_healthy()
    }

    fn a_working_deployment_completes(&self, now: &Observed) -> bool {
        let all = skep_records::list::<Deployment>(&now.tables, &[]).flatten();
        let last = all.max_by_key(|deployment| deployment.number);
        self.commands != [Command::Deploy]
            || last.is_some_and(|last| last.state() == DeploymentState::Complete)
    }
}
