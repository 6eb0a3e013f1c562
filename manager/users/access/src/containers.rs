//! Access rules for reaching the container of a task, and for viewing usage and health.

use skep_objects::task::containers;
use skep_proto::{
    roles::Permission::{Administer, Deploy, Discover, Exec, View},
    skep::{
        ContainerFrame, ContainerOperation, GetUsageHistoryRequest, GetUsageRequest,
        GetUsageResponse, ListContainersResponse, ListServiceHealthRequest, UsageGroup,
        get_usage_history_request::Subject,
    },
    swarmkit::{Service, Task},
};
use skep_store::Kind;

use crate::{
    Refusal, Request, Scope,
    entry::{self, Entry},
    replies::Reply,
    scope::stack_of_task,
};

impl Request for ContainerFrame {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        let call = self.call().cloned().unwrap_or_default();
        let task = scope.find::<Task>(&call.task_id)?;
        let operation = call.operation();
        if operation == ContainerOperation::Inspect && may_inspect(scope, task) {
            return Ok(());
        }
        entry::check(scope.tables, task, Entry::Call { user: scope.principal, operation })?;
        if call.exec.is_some_and(|exec| exec.privileged) {
            return Err(scope.principal.lacks(Administer, " for a privileged command"));
        }
        Ok(())
    }
}

/// An inspection shows the environment.
fn may_inspect(scope: &Scope<'_>, task: &Task) -> bool {
    [Deploy, Exec].into_iter().any(|permission| scope.may(permission, stack_of_task(task)))
}

impl Reply for ListContainersResponse {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        self.containers.retain_mut(|container| {
            let Ok(task) = scope.find::<Task>(&container.task_id) else { return false };
            container.is_restricted = !may_inspect(scope, task);
            scope.may(View, stack_of_task(task))
        });
        if !scope.may_for_service(View, &self.service_id) {
            self.service_id.clear();
        }
        Ok(true)
    }
}

/// A service that the user may not see does not exist.
fn viewed_service(scope: &Scope<'_>, given: &str) -> Result<(), Refusal> {
    let found = containers::service(scope.tables, given)
        .filter(|service| scope.object::<Service>(View, &service.id).is_ok());
    found.map(drop).ok_or_else(|| Refusal::NotFound { kind: Kind::Service, id: given.to_owned() })
}

impl Request for GetUsageRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        self.service_ids.iter().try_for_each(|given| viewed_service(scope, given))?;
        if !self.stack.is_empty() {
            scope.require(View, Some(&self.stack))?;
        }
        if self.group() == UsageGroup::Node { scope.require(View, None) } else { Ok(()) }
    }
}

impl Request for ListServiceHealthRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        if self.stack.is_empty() { Ok(()) } else { scope.require(Discover, Some(&self.stack)) }
    }
}

impl Reply for GetUsageResponse {
    fn filter(&mut self, scope: &Scope<'_>) -> Result<bool, Refusal> {
        self.rows.retain(|row| {
            scope.may(View, Some(row.stack.as_str()).filter(|stack| !stack.is_empty()))
        });
        self.warnings.iter_mut().for_each(|text| scope.scrub(text));
        Ok(true)
    }
}

impl Request for GetUsageHistoryRequest {
    fn check(&self, scope: &Scope<'_>) -> Result<(), Refusal> {
        match &self.subject {
            Some(Subject::ServiceId(given)) => viewed_service(scope, given),
            Some(Subject::Node(_)) | None => scope.require(View, None),
        }
    }
}
