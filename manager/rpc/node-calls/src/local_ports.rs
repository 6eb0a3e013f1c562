//! Tells each node which ports on one address it is to open. The loop compares that with the node's
//! report, so it keeps no state, and repeats what was lost.

use std::{collections::HashMap, time::Duration};

use skep_objects::{network::local_ports, node::machines, task::containers::reporter};
use skep_proto::{
    skep::{LocalPort, LocalPorts, NodeCommand},
    swarmkit::Service,
};
use skep_resource_usage::Reports;
use skep_store::{Store, Tables};
use tokio::time::sleep;

use crate::containers::Links;

const INTERVAL: Duration = Duration::from_secs(1);

/// Sends the lists while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, reports: Reports, links: Links) {
    loop {
        sleep(INTERVAL).await;
        let samples = reports.samples();
        if samples.is_empty() {
            continue;
        }
        let view = store.view();
        let mut wanted = wanted(&view);
        for node in machines(&view) {
            // A node gets the list only after it has reported which ports it has open.
            let reported = samples.of_node(node).and_then(|report| report.local_ports.as_ref());
            let Some(reported) = reported else { continue };
            let ports = wanted.remove(node.id.as_str()).unwrap_or_default();
            if ports.iter().map(key).ne(reported.ports.iter().map(key)) {
                let local_ports = Some(LocalPorts { ports });
                links.send(reporter(node), NodeCommand { local_ports, ..Default::default() });
            }
        }
    }
}

fn key(port: &LocalPort) -> (&str, &str) {
    (&port.service_id, &port.port)
}

/// Returns the ports of each node, by its ID. Those of older services come first: if two services
/// ask for a port that is not open yet, the node gives it to the first.
fn wanted(tables: &Tables) -> HashMap<&str, Vec<LocalPort>> {
    let services = tables.all::<Service>().map(|it| (it, local_ports::of_service(it)));
    let mut services = Vec::from_iter(services.filter(|(_, ports)| !ports.is_empty()));
    services.sort_by_key(|(service, _)| {
        service.meta.as_ref().and_then(|meta| meta.created_at).map(|at| (at.seconds, at.nanos))
    });

    let mut wanted = HashMap::<&str, Vec<LocalPort>>::new();
    for (service, ports) in services {
        for node_id in local_ports::nodes_of(tables, service) {
            wanted.entry(node_id).or_default().extend(ports.iter().map(|port| LocalPort {
                service_id: service.id.clone(),
                port: port.to_string(),
                error: String::new(),
            }));
        }
    }
    wanted
}
