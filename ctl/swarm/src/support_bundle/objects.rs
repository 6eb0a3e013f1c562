//! The objects of the swarm, one JSON object a line, without secrets.

use std::collections::HashSet;

use serde_json::Value;
use skep_client::machines::StoredNodes as _;
use skep_ctl_base::{
    connect::Connection,
    objects::{Selection, Stored},
};
use skep_ctl_operations::cluster::cluster;
use skep_docker_json::inspect;
use skep_proto::swarmkit::{Config, ListTasksRequest, Network, Node, Secret, Service, Task};
use tonic::Status;

use super::{contents::Contents, redact::Redactor};

/// Adds all objects that the managers list.
pub async fn add(contents: &mut Contents, connection: &Connection, redactor: &mut Redactor) {
    let (cluster, nodes, services, tasks, networks, secrets, configs) = tokio::join!(
        cluster(connection),
        stored_nodes(connection),
        list::<Service>(connection),
        tasks(connection),
        list::<Network>(connection),
        list::<Secret>(connection),
        list::<Config>(connection),
    );

    match cluster {
        Ok(cluster) => {
            let line = inspect::cluster(&redactor.object("Cluster", &cluster));
            contents.add_lines("objects/cluster.json", "the settings of the swarm", [line]);
        }
        Err(failure) => contents.missing("objects/cluster.json", &failure.to_string()),
    }

    let mut add = |name: &str, about: &str, found: Result<Vec<Value>, Status>| match found {
        Ok(lines) => contents.add_lines(&format!("objects/{name}.json"), about, lines),
        Err(status) => contents.missing(&format!("objects/{name}.json"), status.message()),
    };
    macro_rules! shown {
        ($objects:ident, $kind:literal, $shape:path) => {
            $objects.map(|all| {
                all.iter().map(|object| $shape(&redactor.object($kind, object))).collect()
            })
        };
    }

    add("nodes", "nodes", shown!(nodes, "Node", inspect::node));
    add(
        "services",
        "services, as 'skep service inspect' prints them",
        shown!(services, "Service", inspect::service),
    );
    add("tasks", "tasks, without their specs", tasks.map(|all| without_specs(&all, redactor)));
    add("networks", "networks", shown!(networks, "Network", inspect::network));
    add("secrets", "names of secrets", shown!(secrets, "Secret", inspect::secret));
    add("configs", "names of configs", shown!(configs, "Config", inspect::config));
}

/// Lists the nodes as they are stored, with both the engine and the daemon of each pair. Logs and
/// the raft status refer to the daemon's node.
async fn stored_nodes(mut connection: &Connection) -> Result<Vec<Node>, Status> {
    connection.list_stored(Default::default()).await
}

async fn list<S: Stored>(connection: &Connection) -> Result<Vec<S>, Status> {
    S::list(connection, Selection::default()).await
}

async fn tasks(connection: &Connection) -> Result<Vec<Task>, Status> {
    let request = connection.request(ListTasksRequest::default());
    Ok(connection.control().list_tasks(request).await?.into_inner().tasks)
}

/// Converts tasks to JSON without their specs, which repeat those of the services and are most of
/// the text. The redactor still sees each spec, because an error may quote a secret of an old one.
fn without_specs(tasks: &[Task], redactor: &mut Redactor) -> Vec<Value> {
    let mut seen = HashSet::new();
    let shown = tasks.iter().map(|task| {
        let version = (task.service_id.as_str(), task.spec_version.map(|version| version.index));
        if seen.insert(version) {
            redactor.object("Task", task);
        }
        let task = Task { spec: None, endpoint: None, ..task.clone() };
        inspect::task(&redactor.object("Task", &task))
    });
    shown.collect()
}
