//! Networks as a real manager allocates them.

use std::time::Duration;

use skep_testkit::wait::until_blocking;

use crate::daemon::skepd::{Daemon, text};

/// Timeout for the allocation of a network.
const ALLOCATION_MAX: Duration = Duration::from_secs(30);

#[test]
fn subnets_are_stored_without_host_bits() {
    let daemon = Daemon::init();
    let mut wrong = Vec::new();
    for (options, expected) in [
        ("--subnet 10.5.0.9/24", r#"[{"Subnet":"10.5.0.0/24","Gateway":"10.5.0.1"}]"#),
        (
            "--subnet 10.6.0.0/24 --ip-range 10.6.0.130/25",
            r#"[{"Subnet":"10.6.0.0/24","IPRange":"10.6.0.128/25","Gateway":"10.6.0.128"}]"#,
        ),
        (
            "--ipv6 --subnet fd07::9/64",
            r#"[{"Subnet":"10.0.0.0/24","Gateway":"10.0.0.1"},{"Subnet":"fd07::/64","Gateway":"fd07::1"}]"#,
        ),
    ] {
        daemon.run(&format!("skep network create {options} one"));
        // The managers fill in what was left out after the network is created.
        let allocated = until_blocking("the network to be allocated", ALLOCATION_MAX, || {
            let inspect = "skep network inspect one --format '{{json .IPAM.Config}}'";
            let stored = text(&daemon.run(inspect));
            if stored.contains("Gateway") { Ok(stored) } else { Err(stored) }
        });
        match allocated {
            Ok(stored) if stored.trim_end() == expected => {}
            other => wrong.push((options, other)),
        }
        daemon.run("skep network rm one");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Engines give their load balancer the first address after the gateway's by themselves, so that a
/// task or service with that address cannot start.
#[test]
fn the_ipv6_address_that_engines_take_is_given_to_nobody() {
    let daemon = Daemon::init();
    let mut wrong = Vec::new();
    for (network, options, engines) in [
        ("both", "--subnet 10.7.0.0/24 --subnet fd07::/64", "fd07::2/64"),
        ("only", "--subnet fd08::/64", "fd08::2/64"),
        (
            "range",
            "--subnet 10.9.0.0/24 --subnet fd09::/64 --ip-range fd09::100/120",
            "fd09::101/64",
        ),
        ("gateway", "--subnet 10.10.0.0/24 --subnet fd10::/64 --gateway fd10::2", "fd10::1/64"),
    ] {
        let created = daemon.run(&format!(
            "skep network create --ipv6 {options} {network} && \
             skep service create --detach --replicas 2 --name {network} --network {network} nginx"
        ));
        assert!(created.status.success(), "{}", text(&created));
        let addresses = addresses(&daemon, network);
        if addresses.contains(engines) {
            wrong.push((options, engines, addresses));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The addresses of a service and of its two tasks, when they have them.
fn addresses(daemon: &Daemon, service: &str) -> String {
    let allocated = until_blocking("two tasks with addresses", ALLOCATION_MAX, || {
        let shown = text(&daemon.run(&format!(
            "skep service inspect {service} --format '{{{{json .Endpoint.VirtualIPs}}}}' && \
             skep task inspect $(skep service ps -q {service}) --format '{{{{json .NetworksAttachments}}}}'"
        )));
        if shown.matches("\"Addresses\":[\"").count() == 2 { Ok(shown) } else { Err(shown) }
    });
    allocated.unwrap()
}
