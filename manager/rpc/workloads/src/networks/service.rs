//! `skep.v1.Networks`: reads the store of an up-to-date manager and changes nothing.

use std::sync::Arc;

use skep_allocator::{
    AllocatorStatus,
    audit::{Finding, audit},
};
use skep_control::{control::errors::ControlError, query::QueryPool};
use skep_objects::names;
use skep_proto::{
    ids::NodeId,
    skep::{
        NetworkCheckRequest, NetworkCheckResponse, NetworkFinding, NetworkShortagesRequest,
        NetworkShortagesResponse, NetworkUsageRequest, NetworkUsageResponse, WaitingNodes,
        networks_server::Networks,
    },
    swarmkit::{Network, Service, Task},
};
use skep_raft_group::RaftGroup;
use skep_store::{Store, Tables};
use tonic::{Request, Response, Status};

use super::usage::usage;

/// Concurrent queries. Each reads every task on a blocking thread; more would only compete with the
/// allocator.
const QUERIES_MAX: usize = 2;
/// Networks that one request may name, as in each filter of a list.
const NETWORKS_ASKED_MAX: usize = 1_000;
/// Findings in one answer.
const FINDINGS_TOLD_MAX: usize = 1_000;
/// Nearly full networks in one answer, which people read.
const WARNINGS_MAX: usize = 100;

/// The service. Cheap to clone; all clones are one service.
#[derive(Clone)]
pub struct NetworksService {
    queries: QueryPool,
    store: Store,
    allocator: AllocatorStatus,
}

impl NetworksService {
    /// Over the store, the raft group, and what the allocator knows while this manager leads.
    pub fn new(
        store: Store,
        group: Arc<dyn RaftGroup>,
        allocator: AllocatorStatus,
    ) -> NetworksService {
        let queries = QueryPool::new(store.clone(), group, QUERIES_MAX);
        NetworksService { queries, store, allocator }
    }
}

#[tonic::async_trait]
impl Networks for NetworksService {
    async fn usage(
        &self,
        request: Request<NetworkUsageRequest>,
    ) -> Result<Response<NetworkUsageResponse>, Status> {
        let request = request.into_inner();
        if request.network_ids.len() > NETWORKS_ASKED_MAX {
            let text = format!("at most {NETWORKS_ASKED_MAX} networks can be asked about at once");
            return Err(ControlError::argument(text).into());
        }
        self.queries.run(move |view| Ok(usage(&view, &request))).await
    }

    async fn check(
        &self,
        _: Request<NetworkCheckRequest>,
    ) -> Result<Response<NetworkCheckResponse>, Status> {
        self.queries.run(|view| Ok(checked(&view))).await
    }

    async fn shortages(
        &self,
        _: Request<NetworkShortagesRequest>,
    ) -> Result<Response<NetworkShortagesResponse>, Status> {
        Ok(Response::new(shortages(&self.allocator, &self.store.view())))
    }
}

/// Reports the networks that are nearly full, and the nodes that wait for an address. Only the
/// leader's allocator knows any.
pub fn shortages(allocator: &AllocatorStatus, tables: &Tables) -> NetworkShortagesResponse {
    let networks = allocator.networks(tables);
    let full = networks.iter().filter(|network| network.is_nearly_full()).take(WARNINGS_MAX);
    let waiting = allocator.waiting_nodes().into_iter().map(|(reason, nodes)| WaitingNodes {
        reason,
        node_ids: nodes.iter().map(NodeId::to_string).collect(),
    });
    NetworkShortagesResponse {
        warnings: full.map(ToString::to_string).collect(),
        waiting: waiting.collect(),
    }
}

/// Audits the allocations, and builds the response with the findings.
pub(super) fn checked(tables: &Tables) -> NetworkCheckResponse {
    let findings = audit(tables);
    NetworkCheckResponse {
        findings_total: findings.len() as u64,
        findings: findings
            .iter()
            .take(FINDINGS_TOLD_MAX)
            .map(|found| told(tables, found))
            .collect(),
        networks_total: tables.count::<Network>() as u64,
        services_total: tables.count::<Service>() as u64,
        tasks_total: tables.count::<Task>() as u64,
        nodes_total: skep_objects::node::machines(tables).count() as u64,
    }
}

/// Converts an audit finding to its API message, with names in place of IDs.
fn told(tables: &Tables, finding: &Finding) -> NetworkFinding {
    let object_ids = finding.object_ids();
    NetworkFinding {
        kind: finding.kind().to_owned(),
        text: names::replace_ids(tables, finding.to_string(), &object_ids),
        object_ids,
        may_pass: finding.may_pass(),
    }
}
