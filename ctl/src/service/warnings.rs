//! Warnings about a spec that was sent.

use skep_objects::{labels, warnings::of_spec};
use skep_proto::{skep::ListRunsRequest, swarmkit::Service};
use tonic::Code;

use crate::{connect::Connection, errors::one_line};

/// Prints what the spec of the service probably does not mean, and the labels that the leader ignores.
pub async fn print(connection: &Connection, service: &Service) {
    service
        .spec
        .iter()
        .flat_map(of_spec)
        .for_each(|warning| eprintln!("Warning: {}", one_line(&warning)));
    let used: Vec<&str> =
        labels::FEATURES.into_iter().filter(|label| labels::has(service, label)).collect();
    if used.is_empty() {
        return;
    }
    let probe = connection.request(ListRunsRequest::default());
    if connection
        .workloads()
        .list_runs(probe)
        .await
        .is_err_and(|status| status.code() == Code::Unimplemented)
    {
        eprintln!(
            "Warning: the leader is a stock or older manager, and ignores {}; upgrade all managers",
            used.join(", ")
        );
    }
}
