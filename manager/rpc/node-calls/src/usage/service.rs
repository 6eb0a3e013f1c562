//! The service. Any manager answers from the reports that it has received itself.

use skep_objects::{node::runs_tasks, task::containers};
use skep_proto::{
    pairing::{ENGINE_LABEL, label},
    skep::{
        GetUsageHistoryRequest, GetUsageHistoryResponse, GetUsageRequest, GetUsageResponse,
        get_usage_history_request::Subject, stats_server::Stats,
    },
    swarmkit::{Node, Service},
};
use skep_resource_usage::{
    History, Reports,
    totals::{Selection, totals},
};
use skep_store::{By, Store, Tables};
use tonic::{Request, Response, Status};

/// Serves `skep.v1.Stats`.
pub struct StatsService {
    pub store: Store,
    pub reports: Reports,
    pub history: History,
}

#[tonic::async_trait]
impl Stats for StatsService {
    async fn get_usage(
        &self,
        request: Request<GetUsageRequest>,
    ) -> Result<Response<GetUsageResponse>, Status> {
        let samples = self.reports.current_samples().await;
        let (request, view) = (request.into_inner(), self.store.view());
        // This may read every task, so it runs on a blocking thread.
        let adding = skep_host::spawn_blocking(move || {
            let mut services: Vec<&Service> = request
                .service_ids
                .iter()
                .map(|given| service(&view, given))
                .collect::<Result<_, _>>()?;
            services.sort_by_key(|service| &service.id);
            services.dedup_by_key(|service| &service.id);
            let stack = Some(request.stack.as_str()).filter(|stack| !stack.is_empty());
            if let Some(stack) = stack.filter(|stack| {
                !view
                    .all::<Service>()
                    .any(|service| skep_objects::labels::stack(service) == Some(stack))
            }) {
                return Err(Status::not_found(format!("stack {stack} not found")));
            }
            let node =
                (!request.node.is_empty()).then(|| node(&view, &request.node)).transpose()?;
            Ok(Response::new(totals(
                &view,
                &samples,
                request.group(),
                &Selection { services, stack, node },
            )))
        });
        adding.await.map_err(|error| Status::internal(error.to_string()))?
    }

    async fn get_usage_history(
        &self,
        request: Request<GetUsageHistoryRequest>,
    ) -> Result<Response<GetUsageHistoryResponse>, Status> {
        let view = self.store.view();
        let id = match &request.get_ref().subject {
            Some(Subject::ServiceId(given)) => &service(&view, given)?.id,
            Some(Subject::Node(given)) => &node(&view, given)?.id,
            None => return Err(Status::invalid_argument("name a service or a node")),
        };
        Ok(Response::new(GetUsageHistoryResponse { points: self.history.of(id) }))
    }
}

fn service<'t>(tables: &'t Tables, given: &str) -> Result<&'t Service, Status> {
    containers::service(tables, given)
        .ok_or_else(|| Status::not_found(format!("service {given} not found")))
}

/// Finds a node by ID or host name. For a pair, returns the engine's node. If several nodes have
/// the host name, prefers one that is not lost.
fn node<'t>(tables: &'t Tables, given: &str) -> Result<&'t Node, Status> {
    let by_name = || {
        let named = tables.find::<Node>(By::Name(given.to_owned()));
        named.min_by_key(|node| {
            (skep_objects::node::is_lost(node), !runs_tasks(node, node.description.as_ref()))
        })
    };
    let found = tables
        .get_text::<Node>(given)
        .or_else(by_name)
        .ok_or_else(|| Status::not_found(format!("node {given} not found")))?;
    Ok(label(found, ENGINE_LABEL)
        .and_then(|engine| tables.get_text::<Node>(engine))
        .unwrap_or(found))
}
