//! `skep.v1.Scheduling`: explains why tasks wait, and plans where tasks would run. Reads the store
//! of an up-to-date manager and changes nothing.

use std::sync::Arc;

use skep_ca::Clock;
use skep_control::{
    control::{errors::ControlError, prospective, stored},
    query::QueryPool,
};
use skep_proto::{
    skep::{
        ExplainRequest, ExplainResponse, PlanRequest, PlanResponse, explain_request,
        scheduling_server::Scheduling,
    },
    swarmkit::{Service, Task, service_spec::Mode},
};
use skep_raft_group::RaftGroup;
use skep_store::{Store, Tables};
use tonic::{Request, Response, Status};

use super::{
    explain::{Subject, explain},
    plan::plan,
};

/// Concurrent queries. Each reads every task on a blocking thread; more would only compete with the
/// scheduler.
const QUERIES_MAX: usize = 2;

/// Tasks in one plan: more than any cluster runs today.
const TASKS_PLANNED_MAX: u64 = 200_000;

/// The service. Cheap to clone; all clones are one service.
#[derive(Clone)]
pub struct SchedulingService {
    queries: QueryPool,
    clock: Clock,
    https: Option<skep_https::Https>,
}

impl SchedulingService {
    /// Over the store and the raft group.
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, clock: Clock) -> SchedulingService {
        SchedulingService { queries: QueryPool::new(store, group, QUERIES_MAX), clock, https: None }
    }

    /// Lets explanations also check the host names of a service.
    #[must_use]
    pub fn with_https(self, https: skep_https::Https) -> SchedulingService {
        SchedulingService { https: Some(https), ..self }
    }
}

#[tonic::async_trait]
impl Scheduling for SchedulingService {
    async fn explain(
        &self,
        request: Request<ExplainRequest>,
    ) -> Result<Response<ExplainResponse>, Status> {
        let (request, clock) = (request.into_inner(), self.clock.clone());
        let notes = match (&self.https, &request.subject) {
            (Some(https), Some(explain_request::Subject::ServiceId(id))) => https.explain(id).await,
            _ => Vec::new(),
        };
        self.queries
            .run(move |view| {
                let mut explanation = explain(&view, &subject(&view, &request)?, clock.now());
                explanation.notes.extend(notes);
                Ok(explanation)
            })
            .await
    }

    async fn plan(&self, request: Request<PlanRequest>) -> Result<Response<PlanResponse>, Status> {
        let (request, clock) = (request.into_inner(), self.clock.clone());
        self.queries
            .run(move |view| {
                let change = request.change();
                let PlanRequest { service_id, spec, service_version, .. } = request;
                let service = prospective(&view, &service_id, service_version, &spec, change)?;
                small_enough(&service)?;
                Ok(plan(&view, &service, clock.now()))
            })
            .await
    }
}

/// A larger plan would only compete with the running cluster.
fn small_enough(service: &Service) -> Result<(), ControlError> {
    let tasks = match service.spec.as_ref().and_then(|spec| spec.mode.as_ref()) {
        Some(Mode::Replicated(mode)) => mode.replicas,
        Some(Mode::ReplicatedJob(job)) => job.total_completions,
        _ => return Ok(()),
    };
    if tasks > TASKS_PLANNED_MAX {
        return Err(ControlError::argument(format!(
            "a plan for {tasks} tasks is too large; at most {TASKS_PLANNED_MAX} are planned"
        )));
    }
    Ok(())
}

fn subject(tables: &Tables, request: &ExplainRequest) -> Result<Subject, ControlError> {
    use explain_request::Subject as Asked;
    match &request.subject {
        Some(Asked::ServiceId(id)) => Ok(Subject::Service(stored::<Service>(tables, id)?)),
        Some(Asked::TaskId(id)) => Ok(Subject::Task(stored::<Task>(tables, id)?)),
        None => Err(ControlError::argument("the id of a service or of a task must be provided")),
    }
}
