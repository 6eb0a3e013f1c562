//! Follows the objects of the swarm through the manager's watch.
//!
//! First the watch is opened, then all objects are listed, then the changes since then are applied.
//! An object that is older than its row is skipped, so no change is missed or reverted. A broken
//! watch is reopened, and browsers get only the differences.

use std::{collections::HashSet, time::Duration};

use futures::TryStreamExt as _;
use serde::Serialize;
use skep_client::{backend::Backend, channel::Channel};
use skep_proto::{
    skep::{Deployment, TaskSummary, WatchSummariesRequest, summaries_client::SummariesClient},
    swarmkit::{
        self, ListResourcesRequest, Meta, WatchActionKind, list_resources_request::Filters,
        object::Object as Of, watch_message::Event,
    },
};
use skep_records::Typed as _;
use tokio::time::sleep;
use tonic::Status;

use super::{
    Live, deployment, machines, rows,
    tables::{Kind, Phase, Tables},
};

/// Delay before a broken watch is opened again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Kinds of objects that come from the store.
const STORED: [Kind; 8] = [
    Kind::Cluster,
    Kind::Node,
    Kind::Service,
    Kind::Network,
    Kind::Secret,
    Kind::Config,
    Kind::Deployment,
    Kind::Task,
];

/// Keeps the rows of all objects up to date.
pub async fn run(live: Live, channel: Channel) {
    loop {
        let error = match follow(&live, &channel).await {
            Ok(()) => "the stream of changes has ended".to_owned(),
            Err(status) => status.message().to_owned(),
        };
        live.change(|tables| tables.is_current = false);
        set_error(&live, &error);
        sleep(RETRY_DELAY).await;
    }
}

/// Sets the reason why the rows may be stale. An empty text clears it.
fn set_error(live: &Live, error: &str) {
    #[derive(Serialize)]
    struct Row<'e> {
        error: &'e str,
    }
    live.change(|tables| {
        tables.set(Kind::Daemon, "watch", 0, Phase::default(), &Row { error });
    });
}

async fn follow(live: &Live, channel: &Channel) -> Result<(), Status> {
    let backend = Backend::new(channel.clone());
    let mut summaries = SummariesClient::new(channel.clone());
    let mut stream = summaries.watch_summaries(WatchSummariesRequest {}).await?.into_inner();
    // The first message is empty: everything that is committed from now on follows it.
    stream.try_next().await?;
    let objects = list(&backend).await?;
    live.change(|tables| {
        let ids: HashSet<(Kind, &str)> = objects
            .iter()
            .filter_map(identity)
            .map(|ObjectIdentity { kind, id, .. }| (kind, id))
            .collect();
        STORED.iter().for_each(|kind| tables.retain(*kind, |id| ids.contains(&(*kind, id))));
        tables.paired = Default::default();
        objects.iter().for_each(|object| set(tables, object));
        tables.is_current = true;
    });
    drop(objects);
    set_error(live, "");
    while let Ok(Some(message)) = stream.try_next().await {
        live.change(|tables| {
            message.events.iter().for_each(|event| apply(tables, event));
            message.tasks.iter().for_each(|task| apply_task(tables, task));
        });
    }
    Ok(())
}

async fn list(backend: &Backend) -> Result<Vec<Of>, Status> {
    let mut swarm = backend.control();
    let mut objects = Vec::new();
    macro_rules! add {
        ($($list:ident($request:ident) -> $field:ident as $kind:ident;)*) => {$(
            let found = swarm.$list(swarmkit::$request::default()).await?.into_inner().$field;
            objects.extend(found.into_iter().map(Of::$kind));
        )*};
    }
    add! {
        list_clusters(ListClustersRequest) -> clusters as Cluster;
        list_nodes(ListNodesRequest) -> nodes as Node;
        list_services(ListServicesRequest) -> services as Service;
        list_networks(ListNetworksRequest) -> networks as Network;
        list_secrets(ListSecretsRequest) -> secrets as Secret;
        list_configs(ListConfigsRequest) -> configs as Config;
        list_tasks(ListTasksRequest) -> tasks as Task;
    }
    let filters = Filters { kind: Deployment::KIND.to_owned(), ..Filters::default() };
    let found = swarm.list_resources(ListResourcesRequest { filters: Some(filters) }).await?;
    objects.extend(found.into_inner().resources.into_iter().map(Of::Resource));
    Ok(objects)
}

/// The kind and ID that identify an object's row, and the metadata with its version.
struct ObjectIdentity<'o> {
    kind: Kind,
    id: &'o str,
    meta: Option<&'o Meta>,
}

fn identity(object: &Of) -> Option<ObjectIdentity<'_>> {
    let (kind, id, meta) = match object {
        Of::Cluster(cluster) => (Kind::Cluster, &cluster.id, cluster.meta.as_ref()),
        Of::Node(node) => (Kind::Node, &node.id, node.meta.as_ref()),
        Of::Service(service) => (Kind::Service, &service.id, service.meta.as_ref()),
        Of::Network(network) => (Kind::Network, &network.id, network.meta.as_ref()),
        Of::Secret(secret) => (Kind::Secret, &secret.id, secret.meta.as_ref()),
        Of::Config(config) => (Kind::Config, &config.id, config.meta.as_ref()),
        Of::Task(task) => (Kind::Task, &task.id, task.meta.as_ref()),
        Of::Resource(resource) if resource.kind == Deployment::KIND => {
            (Kind::Deployment, &resource.id, resource.meta.as_ref())
        }
        // Pages show none of these.
        Of::Volume(_) | Of::Resource(_) | Of::Extension(_) => return None,
    };
    Some(ObjectIdentity { kind, id, meta })
}

fn apply(tables: &mut Tables, event: &Event) {
    let Some(object) = event.object.as_ref().and_then(|object| object.object.as_ref()) else {
        return;
    };
    if let Of::Task(task) = object {
        apply_task(tables, &TaskSummary::of(task, event.action()));
    } else if event.action() != WatchActionKind::WatchActionRemove {
        set(tables, object);
    } else if let Of::Node(node) = object {
        machines::remove(tables, &node.id);
    } else if let Some(ObjectIdentity { kind, id, .. }) = identity(object) {
        tables.remove(kind, id);
    }
}

fn apply_task(tables: &mut Tables, task: &TaskSummary) {
    if task.action() == WatchActionKind::WatchActionRemove {
        tables.remove(Kind::Task, &task.id);
    } else {
        tables.restarts.see(task, task.action() == WatchActionKind::WatchActionCreate);
        set_task(tables, task);
    }
}

fn set(tables: &mut Tables, object: &Of) {
    let Some(ObjectIdentity { kind, id, meta }) = identity(object) else { return };
    let version = rows::version(meta);
    let phase = Phase::default();
    match object {
        Of::Cluster(cluster) => tables.set(kind, id, version, phase, &rows::cluster(cluster)),
        Of::Node(node) => machines::set(tables, node),
        Of::Service(service) => tables.set(kind, id, version, phase, &rows::service(service)),
        Of::Network(network) => tables.set(kind, id, version, phase, &rows::network(network)),
        Of::Secret(secret) => tables.set(kind, id, version, phase, &rows::secret(secret)),
        Of::Config(config) => tables.set(kind, id, version, phase, &rows::config(config)),
        Of::Task(task) => set_task(tables, &TaskSummary::of(task, WatchActionKind::default())),
        Of::Resource(resource) => {
            if let Ok(deployment) = skep_records::decode::<Deployment>(resource) {
                tables.set(kind, id, version, phase, &deployment::row(&deployment));
            }
        }
        Of::Volume(_) | Of::Extension(_) => {}
    }
}

fn set_task(tables: &mut Tables, task: &TaskSummary) {
    tables.set(Kind::Task, &task.id, task.version, rows::phase(task), &rows::task(task));
    // Failures are remembered for longer than their tasks.
    if let Some((key, failure)) = rows::failure(task)
        && !tables.has(Kind::Event, &key)
    {
        tables.set(Kind::Event, &key, 0, Phase::default(), &failure);
    }
}
