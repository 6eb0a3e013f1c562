//! Transcripts for unusual input: other encodings, spaces, and empty variables.

use skep_proto::swarmkit::{Annotations, Network, NetworkSpec, Service, ServiceSpec};

use crate::support::{FakeDaemon, World};

#[test]
fn removing_the_ingress_network_needs_confirmation() {
    let daemon = FakeDaemon::start(World::active());
    let annotations = Some(Annotations { name: "ingress".into(), ..Annotations::default() });
    let spec = Some(NetworkSpec { annotations, ingress: true, ..NetworkSpec::default() });
    let ingress = Network { id: "network9".into(), spec, ..Network::default() };
    daemon.world().networks.push(ingress.clone());
    let refused = daemon.skep_with_input(&["network", "rm", "ingress"], "n\n");
    assert!(refused.contains("WARNING!") && refused.ends_with("exit 1\n"), "{refused}");
    assert_eq!(daemon.world().networks.len(), 1);
    let removed = daemon.skep_with_input(&["network", "rm", "ingress"], "Yes\r\n");
    assert!(removed.starts_with("ingress\n"), "{removed}");
    assert!(daemon.world().networks.is_empty());
    daemon.world().networks.push(ingress);
    let unanswered = daemon.skep_with_input(&["network", "rm", "ingress"], "");
    assert!(unanswered.contains("use --force"), "{unanswered}");
    assert_eq!(daemon.world().networks.len(), 1);
}

#[test]
fn a_command_group_without_a_command_prints_its_help() {
    let daemon = FakeDaemon::start(World::active());
    let shown = daemon.skep(&["service"]);
    assert!(
        shown.contains("! Usage: skep service") && shown.contains("Create a service"),
        "{shown}"
    );
    assert!(shown.ends_with("exit 2\n"), "{shown}");
}

#[test]
fn pretty_prints_a_summary_in_lines() {
    let daemon = FakeDaemon::start(World::active());
    daemon.skep_with_input(&["secret", "create", "-l", "a=b", "key", "-"], "hunter2");
    assert_eq!(
        daemon.skep(&["secret", "inspect", "--pretty", "key"]),
        "\
ID:             secret1
Name:           key
Labels:
 a=b
Created at:     2023-11-14T22:13:20Z
Updated at:     2023-11-14T22:14:20Z
"
    );
    daemon.skep_with_input(&["config", "create", "motd", "-"], "hello\nworld\n");
    let config = daemon.skep(&["config", "inspect", "--pretty", "motd"]);
    assert!(config.ends_with("Data:\nhello\nworld\n"), "{config}");
    let node = daemon.skep(&["node", "inspect", "--pretty", "self"]);
    for line in ["ID:             node1", " State:         Ready", " Leader:        Yes"] {
        assert!(node.lines().any(|printed| printed == line), "{line}: {node}");
    }
    assert_eq!(
        daemon.skep(&["version"]),
        concat!("Client: skep ", env!("CARGO_PKG_VERSION"), "\nServer: skepd 1.2.3\n")
    );
    let info = daemon.skep(&["info"]);
    assert!(info.contains("Nodes:       1\nServices:    0\n"), "{info}");
}

#[test]
fn ls_works_with_more_services_than_one_request_allows() {
    let mut world = World::active();
    let names: Vec<String> = (0..1001).map(|number| format!("s{number:04}")).collect();
    for name in &names {
        let annotations = Some(Annotations { name: name.clone(), ..Annotations::default() });
        let spec = Some(ServiceSpec { annotations, ..ServiceSpec::default() });
        world.services.push(Service { id: name.clone(), spec, ..Service::default() });
    }
    let daemon = FakeDaemon::start(world);
    let mut command = vec!["service", "ps", "-q"];
    command.extend(names.iter().map(String::as_str));
    assert_eq!(daemon.skep(&command), "");
}
