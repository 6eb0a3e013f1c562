//! Containers that would keep the engine's socket, which answers no swarm calls after the takeover.

use skep_ctl_base::connect::Connection;
use skep_diagnosis::{Finding, Risk, Severity, socket_mounts as rule, title};
use skep_proto::skep::{DiagnoseRequest, DiagnosisManager};

const ADVICE: &str = "If they need swarm calls, remove the cause now, or restart them after the takeover. \
    New tasks get Skep's socket instead of the engine's; other containers must mount it.";

/// Asks `skepd` about its machine and, once it has joined, about those of the other Skep managers.
pub async fn obstacles(skepd: &Connection) -> Vec<Finding> {
    match skepd.diagnosis().diagnose(skepd.request(DiagnoseRequest::default())).await {
        Ok(response) => response.get_ref().managers.iter().filter_map(on_machine).collect(),
        Err(status) if status.code() == tonic::Code::Unimplemented => Vec::new(),
        Err(status) => {
            let what =
                format!("cannot check the Docker sockets of containers: {}", status.message());
            let title = title!("the containers' sockets cannot be checked");
            vec![
                Finding::new(rule::ID, Severity::Unchecked, title, what)
                    .advice(Risk::None, "Run the check again."),
            ]
        }
    }
}

fn on_machine(manager: &DiagnosisManager) -> Option<Finding> {
    let mounts = manager.report.as_ref()?.socket_mounts.iter();
    let blocked: Vec<_> = mounts.filter(|mount| !mount.obstacle.is_empty()).collect();
    let machine = if manager.hostname.is_empty() { "this machine" } else { &manager.hostname };
    let what = format!("skepd cannot replace the Docker socket of running containers on {machine}");
    rule::finding(title!("containers would get no swarm answers"), &what, ADVICE, &blocked)
}
