//! Access rules for `skep run`. It deploys a job, so it needs a deployer, and the job must be one
//! that the deployer could write. Only that user may read its output.

use skep_objects::service::one_off::{self, Purpose};
use skep_proto::{
    role_constraint::as_written,
    roles::Permission::{Administer, Deploy},
    skep::{CreateOneOffRequest, StartOneOffRequest, WaitOneOffRequest, WaitOneOffResponse},
    swarmkit::{LogContext, Service, SubscribeLogsMessage, Task},
};
use skep_records::{ReadResult as _, revision};

use crate::{Refusal, Request, Scope, replies::Reply, scope::stack_of, spec::Checker};

impl Request for CreateOneOffRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        let service = as_written(Service::clone(scope.object(Deploy, &self.service_id)?));
        let stack = stack_of(&service).ok_or_else(|| {
            scope.principal.lacks(Administer, " for a service outside of a stack")
        })?;
        let Some(spec) = &service.spec else { return Ok(()) };
        let job = one_off::run(spec, &self.key, &self.options.clone().unwrap_or_default());
        // As for an update, the image and its stored login count as the service's own.
        Checker::new(scope.tables, stack).service(Some(spec), &job)
    }
}

impl Request for StartOneOffRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        scope.object::<Service>(Deploy, &self.job_id).map(drop)
    }
}

impl Request for WaitOneOffRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        // Operators ask without a job before a rollback.
        if self.job_id.is_empty() {
            return Ok(());
        }
        scope.object::<Service>(Deploy, &self.job_id).map(drop)
    }
}

impl Reply for WaitOneOffResponse {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        if let Some(status) = self.task.as_mut().and_then(|task| task.status.as_mut()) {
            scope.scrub(&mut status.err);
        }
        Ok(true)
    }
}

/// Checks that a task is not that of another user's `skep run`.
pub(crate) fn require_output(scope: &Scope<'_>, task: &Task) -> Result<(), Refusal> {
    if may_read(scope, &task.service_id, one_off::purpose_of_task(task)) {
        return Ok(());
    }
    Err(scope.principal.lacks(Administer, " for the output of another user's run"))
}

/// Whether the task is that of this user's `skep run`.
pub(crate) fn is_own_run(scope: &Scope<'_>, task: &Task) -> bool {
    let purpose = one_off::purpose_of_task(task);
    purpose == Some(Purpose::Run) && may_read(scope, &task.service_id, purpose)
}

fn may_read(scope: &Scope<'_>, service_id: &str, purpose: Option<Purpose>) -> bool {
    // The revision 0 has the user who has created the job.
    let creation = || revision::get(scope.tables, service_id, 0).unreadable_as_absent();
    purpose != Some(Purpose::Run)
        || creation().is_some_and(|creation| creation.replaced_by == scope.principal.name)
}

impl Reply for SubscribeLogsMessage {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        let is_shown = |LogContext { service_id, task_id, .. }: &LogContext| {
            match scope.find::<Service>(service_id) {
                Ok(service) => may_read(scope, service_id, one_off::purpose_of_service(service)),
                // The tasks of a removed service still write until they have stopped.
                Err(_) => scope
                    .find::<Task>(task_id)
                    .is_ok_and(|task| require_output(scope, task).is_ok()),
            }
        };
        let was_empty = self.messages.is_empty();
        self.messages.retain(|message| message.context.as_ref().is_some_and(is_shown));
        Ok(was_empty || !self.messages.is_empty())
    }
}
