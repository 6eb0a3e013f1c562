//! `skep.v1.Workloads`.

use std::{collections::HashSet, sync::Arc};

use skep_ca::Clock;
use skep_control::{
    control::{errors::ControlError, service, stored, validate, wanted},
    origin::Author,
    query::QueryPool,
};
use skep_objects::{
    names, quote::bare, service::cron::is_scheduled, task::created_at, volumes::writers::Writers,
};
use skep_orchestrator::{
    canary::{self, CanaryUpdate},
    revisions,
};
use skep_placement::FreeError;
use skep_proto::{
    canary::step_message,
    role_constraint::as_written,
    skep::{
        AbortCanariesRequest, CanariesResponse, CanarySelector, JobRunState, ListRevisionsRequest,
        ListRevisionsResponse, ListRunsRequest, ListRunsResponse, PlanWritersRequest,
        PlanWritersResponse, PromoteCanariesRequest, ReleaseSlotsRequest, ReleaseSlotsResponse,
        RestoreRevisionRequest, RestoreRevisionResponse, StartRunRequest, StartRunResponse,
        canary_selector::Target, workloads_server::Workloads,
    },
    swarmkit::{Node, Service, Task},
};
use skep_raft_group::RaftGroup;
use skep_records::{RecordError, job_schedule};
use skep_store::{By, Store, Tables, Tx};
use tonic::{Request, Response, Status};

/// The most queries that run at the same time.
const QUERIES_MAX: usize = 2;

/// The service. Cheap to clone; all clones are one service.
#[derive(Clone)]
pub struct WorkloadsService {
    queries: QueryPool,
    store: Store,
    clock: Clock,
}

impl WorkloadsService {
    /// Over the store and the raft group.
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, clock: Clock) -> WorkloadsService {
        WorkloadsService {
            queries: QueryPool::new(store.clone(), group, QUERIES_MAX),
            store,
            clock,
        }
    }

    /// Runs one transaction, if the user may make the request on the state that it changes.
    async fn write<R>(
        &self,
        request: &Request<impl skep_access::Request>,
        transaction: impl FnOnce(&mut Tx) -> Result<R, ControlError>,
    ) -> Result<Response<R>, Status> {
        let checked = |tx: &mut Tx| {
            Author::of(request).check(tx, request.get_ref())?;
            transaction(tx)
        };
        Ok(Response::new(self.store.update(checked).await.map_err(ControlError::from)?))
    }
}

fn free_slots(
    tx: &mut Tx,
    request: &ReleaseSlotsRequest,
) -> Result<ReleaseSlotsResponse, ControlError> {
    let ReleaseSlotsRequest { service_name, slot, to_node_id } = request;
    let to = (!to_node_id.is_empty()).then(|| stored::<Node>(tx, to_node_id)).transpose()?;
    match skep_placement::free_slots(tx, service_name, *slot, to) {
        Ok(slots) => Ok(ReleaseSlotsResponse { slots }),
        Err(FreeError::Refused(why)) => Err(ControlError::Precondition(why)),
        Err(FreeError::Record(error)) => Err(error.into()),
    }
}

#[tonic::async_trait]
impl Workloads for WorkloadsService {
    async fn release_slots(
        &self,
        request: Request<ReleaseSlotsRequest>,
    ) -> Result<Response<ReleaseSlotsResponse>, Status> {
        self.write(&request, |tx| free_slots(tx, request.get_ref())).await
    }

    async fn plan_release(
        &self,
        request: Request<ReleaseSlotsRequest>,
    ) -> Result<Response<ReleaseSlotsResponse>, Status> {
        let mut planned = None;
        let refused = self
            .write(&request, |tx| {
                planned = Some(free_slots(tx, request.get_ref())?);
                // An error discards the changes of the transaction.
                Err(ControlError::Precondition("this is a dry run".to_owned()))
            })
            .await;
        planned.map_or(refused, |planned| Ok(Response::new(planned)))
    }

    async fn plan_writers(
        &self,
        request: Request<PlanWritersRequest>,
    ) -> Result<Response<PlanWritersResponse>, Status> {
        let PlanWritersRequest { spec, services_of_file, .. } = request.into_inner();
        let plan = move |view: skep_store::View| {
            let of_file: HashSet<&str> = services_of_file.iter().map(String::as_str).collect();
            let services = view.all::<Service>().map(|service| &**service);
            let others = services.filter(|service| !of_file.contains(names::service(service)));
            let warnings = Writers::of_services(&view, others).warnings(&spec.unwrap_or_default());
            Ok(PlanWritersResponse { warnings })
        };
        self.queries.run(plan).await
    }

    async fn promote_canaries(
        &self,
        request: Request<PromoteCanariesRequest>,
    ) -> Result<Response<CanariesResponse>, Status> {
        let PromoteCanariesRequest { selector, force } = request.get_ref().clone();
        self.write(&request, |tx| {
            let services = selected(tx, selector)?;
            services.iter().filter(|_| !force).try_for_each(|service| check_ready(tx, service))?;
            change_each(tx, &services, canary::promote)
        })
        .await
    }

    async fn abort_canaries(
        &self,
        request: Request<AbortCanariesRequest>,
    ) -> Result<Response<CanariesResponse>, Status> {
        let selector = request.get_ref().selector.clone();
        self.write(&request, |tx| {
            let services = selected(tx, selector)?;
            change_each(tx, &services, |tx, service| {
                canary::abort(tx, service, "requested by the operator")
            })
        })
        .await
    }

    async fn list_revisions(
        &self,
        request: Request<ListRevisionsRequest>,
    ) -> Result<Response<ListRevisionsResponse>, Status> {
        let (id, now) = (request.into_inner().service_id, self.clock.now().into());
        let list = move |view: skep_store::View| {
            Ok(ListRevisionsResponse {
                revisions: revisions::list(&view, wanted::<Service>(&view, &id)?, now)?,
            })
        };
        self.queries.run(list).await
    }

    async fn restore_revision(
        &self,
        request: Request<RestoreRevisionRequest>,
    ) -> Result<Response<RestoreRevisionResponse>, Status> {
        let RestoreRevisionRequest { service_id, number } = request.get_ref().clone();
        self.write(&request, |tx| {
            let current = Service::clone(wanted(tx, &service_id)?);
            let name = names::service(&current);
            let refused = |why: &str| {
                ControlError::Precondition(format!(
                    "revision {number} {why}; see 'skep service history {name}'"
                ))
            };

            let revision = revisions::list(tx, &current, tx.now())?
                .into_iter()
                .find(|revision| revision.number == number);
            let revision = revision.ok_or_else(|| refused("is not in the history"))?;
            if revision.replaced_at.is_none() {
                return Err(refused("is the current one"));
            }

            let mut spec = revision.spec.ok_or_else(|| refused("was too large to keep"))?;
            revisions::keep_credentials(&mut spec, &current.spec.clone().unwrap_or_default());
            let revert =
                |tx: &mut Tx| service::revert(tx, current, validate::service_spec(&Some(spec))?);
            let service =
                revisions::with_author(tx, &service_id, Author::of(&request).name(), revert)?;
            Ok(RestoreRevisionResponse { service: Some(as_written(Service::clone(&service))) })
        })
        .await
    }

    async fn start_run(
        &self,
        request: Request<StartRunRequest>,
    ) -> Result<Response<StartRunResponse>, Status> {
        let id = request.get_ref().service_id.clone();
        self.write(&request, |tx| {
            let service = wanted::<Service>(tx, &id)?.clone();
            match skep_cron::start_now(tx, &service) {
                Ok(number) => Ok(StartRunResponse { number }),
                Err(skep_cron::StartError::Record(error)) => Err(error.into()),
                Err(refusal) => Err(ControlError::Precondition(refusal.to_string())),
            }
        })
        .await
    }

    async fn list_runs(
        &self,
        request: Request<ListRunsRequest>,
    ) -> Result<Response<ListRunsResponse>, Status> {
        let id = request.into_inner().service_id;
        let list = move |view: skep_store::View| {
            if !is_scheduled(wanted::<Service>(&view, &id)?) {
                return Err(ControlError::Precondition("it is not a scheduled job".to_owned()));
            }
            let mut runs = job_schedule::get(&view, &id)?.runs;
            for run in runs.iter_mut().filter(|run| run.state() == JobRunState::Running) {
                run.error = last_error(&view, &id, run.iteration).unwrap_or_default();
            }
            runs.reverse();
            Ok(ListRunsResponse { runs })
        };
        self.queries.run(list).await
    }
}

/// Returns the error of the newest task of a run that has failed or waits, if there is one.
fn last_error(tables: &Tables, service_id: &str, iteration: u64) -> Option<String> {
    let tasks = tables.find::<Task>(By::Service(service_id.parse().ok()?));
    let of_run = tasks.filter(|task| task.job_iteration.is_some_and(|run| run.index == iteration));
    let errors = of_run.filter_map(|task| Some((created_at(task), &task.status.as_ref()?.err)));
    errors.filter(|(_, error)| !error.is_empty()).max().map(|(_, error)| error.clone())
}

/// Returns the selected services that have a canary update. Fails if there is none.
fn selected(
    tables: &Tables,
    selector: Option<CanarySelector>,
) -> Result<Vec<Arc<Service>>, ControlError> {
    let (mut services, group, name) = match selector.and_then(|selector| selector.target) {
        Some(Target::ServiceId(id)) => {
            let service = wanted::<Service>(tables, &id)?;
            (vec![service.clone()], "service", names::service(service).to_owned())
        }
        Some(Target::Stack(stack)) => (canary::of_stack(tables, &stack), "stack", bare(&stack)),
        None => return Err(ControlError::argument("a service or a stack must be provided")),
    };
    services.retain(|service| !matches!(CanaryUpdate::of(tables, service), Ok(None)));
    if services.is_empty() {
        let why = format!("{group} {name} has no canaries; see 'skep {group} history {name}'");
        return Err(ControlError::Precondition(why));
    }
    services.sort_by(|one, other| names::service(one).cmp(names::service(other)));
    Ok(services)
}

fn check_ready(tables: &Tables, service: &Service) -> Result<(), ControlError> {
    let is_ready = CanaryUpdate::of(tables, service)?.is_some_and(|canary| canary.record.is_ready);
    if is_ready && step_message(service).is_some() {
        return Ok(());
    }
    let (name, message) = (
        names::service(service),
        service.update_status.as_ref().map_or("", |status| &status.message),
    );
    Err(ControlError::Precondition(format!(
        "the canaries of {name} have not passed ({message}); --force promotes them anyway"
    )))
}

/// Changes the services, and returns them as they are then.
fn change_each(
    tx: &mut Tx,
    services: &[Arc<Service>],
    change: impl Fn(&mut Tx, &Service) -> Result<(), RecordError>,
) -> Result<CanariesResponse, ControlError> {
    let mut changed = Vec::new();
    for service in services {
        change(tx, service)?;
        changed.push(as_written(Service::clone(wanted(tx, &service.id)?)));
    }
    Ok(CanariesResponse { services: changed })
}
