//! Who may use `skep run`. It is the deployment of a job, so it needs a deployer, and the job must
//! be one that the deployer could write.

use skep_objects::one_off;
use skep_proto::{
    role_constraint::as_written,
    roles::Permission::{Administer, Deploy},
    skep::{CreateOneOffRequest, StartOneOffRequest, WaitOneOffRequest, WaitOneOffResponse},
    swarmkit::Service,
};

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
