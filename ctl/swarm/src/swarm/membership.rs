//! The code that `init`, `join` and `leave` share: in each, the daemon waits for its Docker Engine.

use std::time::Duration;

use skep_ctl_base::{connect::Connection, errors::one_line};
use skep_proto::skep::GetStatusResponse;
use tonic::Request;

/// A join dials managers, asks for a certificate and waits for the leader to dial back. Then the
/// engine joins or leaves.
const TIMEOUT_MIN: Duration = Duration::from_secs(100);
const NO_IPVS: &str = "this machine's kernel lacks IPVS, so virtual IPs and ingress ports do not \
    work here. 'skep up' deploys new services without them. To use them, load the module ip_vs (in a \
    container, on its host) and restart Docker";

/// A request with enough time for that.
pub fn request<T>(connection: &Connection, message: T) -> Request<T> {
    connection.request_within(message, connection.timeout().max(TIMEOUT_MIN))
}

/// Warns if the engine has not followed the daemon, or lacks IPVS.
pub fn warn_about_engine(status: &GetStatusResponse) {
    if status.engine_lacks_ipvs {
        eprintln!("Note: {NO_IPVS}");
    }
    if !status.engine_problem.is_empty() {
        eprintln!("Warning: {}", one_line(&status.engine_problem));
    }
}

/// Warns of addresses that were given and probably do not work.
pub fn warn_about_addresses(status: &GetStatusResponse, has_data_path_addr: bool) {
    if has_data_path_addr && status.engine_socket.is_empty() {
        eprintln!("Warning: --data-path-addr has no effect, because skepd has no Docker Engine");
    }
    let ports = [&status.advertise_addr, &status.listen_addr]
        .map(|addr| addr.rsplit_once(':').map(|(_, port)| port));
    if let [Some(advertised), Some(listened)] = ports
        && advertised != listened
    {
        eprintln!(
            "Warning: skepd listens on port {listened}; other nodes reach it only if port {advertised} is forwarded there"
        );
    }
}
