//! Formats published ports.

use skep_docker_json as shapes;
use skep_proto::swarmkit::PortConfig;

/// Ports as a listing shows them, those in a row as a range: `*:8080-8082->80-82/tcp`.
pub fn shown<'p>(ports: impl IntoIterator<Item = &'p PortConfig>) -> String {
    let mut ports: Vec<&PortConfig> = ports.into_iter().collect();
    ports.sort_by_key(|p| (p.protocol, p.published_port, p.target_port));
    // An engine reports a host port once for IPv4, and once for IPv6.
    ports.dedup();
    let follows = |a: &&PortConfig, b: &&PortConfig| {
        let next = (a.protocol, a.published_port + 1, a.target_port + 1);
        next == (b.protocol, b.published_port, b.target_port) && a.published_port != 0
    };
    let range = |first: u32, last: u32| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    let run = |run: &[&PortConfig]| {
        let (first, last) = (run[0], run[run.len() - 1]);
        let published = range(first.published_port, last.published_port);
        let targets = range(first.target_port, last.target_port);
        format!("*:{published}->{targets}/{}", shapes::words::protocol(first.protocol()))
    };
    ports.chunk_by(follows).map(run).collect::<Vec<_>>().join(", ")
}
