//! The methods of the service.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use skep_ca::Clock;
use skep_control::{
    control::{errors::ControlError, stored},
    query::QueryPool,
};
use skep_diagnosis::finding::shortened;
use skep_objects::{
    names,
    node::is_drained,
    service::{is_global, is_job},
};
use skep_orchestrator::{cancel, is_rebalanced, mark, rebalance};
use skep_placement::keeps_its_nodes;
use skep_proto::{
    ids::{ServiceId, TaskId},
    local_data::needs_local_data,
    moves::{AtDeadline, DRAIN_LABEL, Drain},
    prost_types::Timestamp,
    skep::{
        CancelRebalanceRequest, CancelRebalanceResponse, DeadlineAction, DrainRequest,
        DrainResponse, ListMovesRequest, ListMovesResponse, PlannedMove, RebalanceRequest,
        RebalanceResponse, moves_server::Moves,
    },
    swarmkit::{Node, Service, Task, node_spec::Availability},
};
use skep_raft_group::RaftGroup;
use skep_store::{By, Store, Tables, Tx};
use tonic::{Request, Response, Status};

use super::listing::listing;

/// Concurrent queries. Each reads every task on a blocking thread; more would only compete with the
/// scheduler.
const QUERIES_MAX: usize = 2;
/// Nodes and services that one request may name.
const IDS_MAX: usize = 10_000;
/// Moves in one answer, which people read.
pub(super) const MOVES_LISTED_MAX: usize = 1_000;
/// The longest deadline: later than any maintenance, and far from where timestamps end.
const DEADLINE_MAX: Duration = Duration::from_secs(366 * 24 * 60 * 60);

/// The service. Cheap to clone; all clones are one service.
#[derive(Clone)]
pub struct MovesService {
    queries: QueryPool,
    store: Store,
    clock: Clock,
}

impl MovesService {
    /// Over the store and the raft group.
    pub fn new(store: Store, group: Arc<dyn RaftGroup>, clock: Clock) -> MovesService {
        let queries = QueryPool::new(store.clone(), group, QUERIES_MAX);
        MovesService { queries, store, clock }
    }
}

#[tonic::async_trait]
impl Moves for MovesService {
    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        let request = request.into_inner();
        at_most(request.node_ids.len())?;
        if request.node_ids.is_empty() {
            return Err(ControlError::argument("the id of a node must be provided").into());
        }
        let after = request.deadline.map(span).transpose()?;
        let at_deadline = match request.at_deadline() {
            DeadlineAction::Drain => AtDeadline::Drain,
            DeadlineAction::Activate => AtDeadline::Activate,
        };
        let max_parallel = Some(request.max_parallel).filter(|count| *count > 0);

        // Hundreds of nodes do not fit into one write, so an unknown one is refused before any.
        let check = |tx: &mut Tx| {
            request.node_ids.iter().try_for_each(|id| stored::<Node>(tx, id).map(drop))?;
            Ok::<_, ControlError>(after.map(|after| later(tx.now(), after)))
        };
        let deadline = self.store.update(check).await.map_err(ControlError::from)?;
        let drain = Drain { deadline, at_deadline, max_parallel };
        let written =
            self.store.batch_of_any_size(&request.node_ids, |tx, id| begin(tx, id, &drain));
        written.await.into_iter().collect::<Result<(), _>>().map_err(ControlError::from)?;
        Ok(Response::new(DrainResponse {}))
    }

    async fn rebalance(
        &self,
        request: Request<RebalanceRequest>,
    ) -> Result<Response<RebalanceResponse>, Status> {
        let RebalanceRequest { service_ids, dry_run, leave_data_behind } = request.into_inner();
        at_most(service_ids.len())?;

        let now = self.clock.now();
        let planned = self.queries.run(move |view| {
            let stays = |id: &ServiceId| {
                let has_data = |service: &Arc<Service>| {
                    has_data_to_leave(service) && !keeps_its_nodes(&view, service)
                };
                !leave_data_behind && view.get::<Service>(id).is_some_and(has_data)
            };
            let (staying, services): (Vec<_>, Vec<_>) =
                services(&view, &service_ids)?.into_iter().partition(stays);

            let moves = rebalance(&view, &services, now);
            let response = RebalanceResponse {
                moves: moves.iter().take(MOVES_LISTED_MAX).map(|m| told(&view, m)).collect(),
                moves_total: moves.len() as u64,
                notes: notes(&view, &services, &staying),
            };
            Ok((moves, response))
        });
        let (moves, response) = planned.await?.into_inner();

        if !dry_run {
            let write = |tx: &mut Tx, planned: &_| mark(tx, planned).map_err(ControlError::from);
            for result in self.store.batch_of_any_size(&moves, write).await {
                result.map_err(ControlError::from)?;
            }
        }
        Ok(Response::new(response))
    }

    async fn cancel_rebalance(
        &self,
        request: Request<CancelRebalanceRequest>,
    ) -> Result<Response<CancelRebalanceResponse>, Status> {
        let CancelRebalanceRequest { service_ids } = request.into_inner();
        at_most(service_ids.len())?;
        let marked = self.queries.run(move |view| {
            let services = services(&view, &service_ids)?;
            let tasks = services.iter().flat_map(|id| view.find::<Task>(By::Service(*id)));
            Ok(tasks
                .filter(|task| is_rebalanced(task))
                .filter_map(|task| task.id.parse().ok())
                .collect())
        });
        let marked: Vec<TaskId> = marked.await?.into_inner();
        let write = |tx: &mut Tx, id: &_| cancel(tx, id).map_err(ControlError::from);
        for result in self.store.batch_of_any_size(&marked, write).await {
            result.map_err(ControlError::from)?;
        }
        Ok(Response::new(CancelRebalanceResponse { tasks: marked.len() as u64 }))
    }

    async fn list_moves(
        &self,
        request: Request<ListMovesRequest>,
    ) -> Result<Response<ListMovesResponse>, Status> {
        let (request, now) = (request.into_inner(), self.clock.now());
        at_most(request.node_ids.len().max(request.service_ids.len()))?;
        self.queries.run(move |view| Ok(listing(&view, &request, now))).await
    }
}

fn at_most(ids: usize) -> Result<(), ControlError> {
    if ids > IDS_MAX {
        Err(ControlError::argument(format!("at most {IDS_MAX} ids may be named at once")))
    } else {
        Ok(())
    }
}

fn span(deadline: skep_proto::prost_types::Duration) -> Result<Duration, ControlError> {
    let after = Duration::try_from(deadline).ok().filter(|after| *after <= DEADLINE_MAX);
    after.ok_or_else(|| ControlError::argument("the deadline must be within a year from now"))
}

fn later(now: Timestamp, after: Duration) -> Timestamp {
    let seconds = i64::try_from(after.as_secs()).unwrap_or(i64::MAX);
    // Whole seconds, because people read the label.
    Timestamp { seconds: now.seconds.saturating_add(seconds.max(1)), nanos: 0 }
}

/// Pauses the node and labels it. One that is drained already stays so.
fn begin(tx: &mut Tx, id: &str, drain: &Drain) -> Result<(), ControlError> {
    let node = stored::<Node>(tx, id)?;
    // A machine that is rebooting stays drained when it returns.
    if let Some(stop) = skep_records::reboots::open_stop(tx, id)? {
        return Ok(skep_records::reboots::keep_availability(tx, stop, Availability::Drain)?);
    }
    if !tx.get::<Node>(&node).is_some_and(|node| is_drained(node)) {
        tx.modify::<Node>(&node, |node| {
            let spec = node.spec.get_or_insert_default();
            spec.set_availability(Availability::Pause);
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            labels.insert(DRAIN_LABEL.to_owned(), drain.to_string());
        })?;
    }
    Ok(())
}

/// Resolves these service IDs. An empty list means all services.
fn services(tables: &Tables, ids: &[String]) -> Result<Vec<ServiceId>, ControlError> {
    if ids.is_empty() {
        return Ok(tables.all::<Service>().filter_map(|s| s.id.parse().ok()).collect());
    }
    let named: BTreeSet<ServiceId> =
        ids.iter().map(|id| stored::<Service>(tables, id)).collect::<Result<_, _>>()?;
    Ok(named.into_iter().collect())
}

/// Whether the service has tasks that could move, and would leave their data behind.
fn has_data_to_leave(service: &Service) -> bool {
    !is_global(service) && !is_job(service) && needs_local_data(service)
}

/// Explains which services were left alone: those of `asked` that are being updated or are sticky,
/// and those `with_data`.
fn notes(tables: &Tables, asked: &[ServiceId], with_data: &[ServiceId]) -> Vec<String> {
    let note = |ids: &[ServiceId], applies: &dyn Fn(&Service) -> bool, reason: &str| {
        let services = ids
            .iter()
            .filter_map(|id| tables.get::<Service>(id))
            .filter(|service| applies(service));
        let names: Vec<&str> = services.map(|service| names::service(service)).collect();
        (!names.is_empty()).then(|| format!("left alone, because {reason}: {}", shortened(&names)))
    };
    let updated =
        note(asked, &skep_objects::service::is_being_updated, "an update is in progress or paused");
    let reason = "a local volume or bind mount would stay behind (--leave-data-behind moves them)";
    let sticky = note(
        asked,
        &|service| keeps_its_nodes(tables, service),
        "sticky slots stay on their nodes",
    );
    updated.into_iter().chain(note(with_data, &|_| true, reason)).chain(sticky).collect()
}

fn told(tables: &Tables, planned: &skep_scheduler::rebalance::PlannedMove) -> PlannedMove {
    let hostname = |id| tables.get::<Node>(id).map_or("", |node| names::hostname(node)).to_owned();
    let service = tables.get::<Service>(&planned.service);
    PlannedMove {
        service_id: planned.service.to_string(),
        service_name: service.map_or("", |service| names::service(service)).to_owned(),
        slot: planned.slot,
        task_id: planned.task.to_string(),
        from_node_id: planned.from.to_string(),
        from_hostname: hostname(&planned.from),
        to_node_id: planned.to.to_string(),
        to_hostname: hostname(&planned.to),
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, NodeSpec};
    use skep_raft_group::testing::TestGroup;
    use skep_store::solo::lead_alone;

    use super::*;

    #[tokio::test]
    async fn more_nodes_than_fit_into_a_write_are_drained_and_none_if_one_is_unknown() {
        let store = Store::system();
        let _solo = lead_alone(&store);
        let node_ids = Vec::from_iter((0..500).map(|number| format!("node{number}")));
        for id in &node_ids {
            // A node with its certificates has about this size.
            let labels = [("filler".to_owned(), "x".repeat(4000))].into();
            let annotations = Some(Annotations { labels, ..Default::default() });
            let spec = Some(NodeSpec { annotations, ..Default::default() });
            let node = Node { id: id.clone(), spec, ..Default::default() };
            store.update(|tx| tx.create(node)).await.unwrap();
        }
        let moves =
            MovesService::new(store.clone(), Arc::new(TestGroup::of(&["m"])), Clock::system());
        let drain = async |node_ids| {
            moves.drain(Request::new(DrainRequest { node_ids, ..Default::default() })).await
        };
        let draining = || store.view().all::<Node>().filter_map(|node| Drain::of(node)).count();

        assert!(drain(vec![node_ids[0].clone(), "unknown".into()]).await.is_err());
        assert_eq!(draining(), 0);

        drain(node_ids).await.unwrap();
        assert_eq!(draining(), 500);
    }
}
