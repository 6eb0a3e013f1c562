//! DNS-01 with two servers of Knot. The CA asks the secondary, which gets a change only when the
//! test says so.

use std::fs;

use skep_testkit::{
    requirements::{missing_programs, skipped},
    wait::until_blocking,
};

use super::lab::Lab;
use crate::docker::{
    machines::machine::{Machine, eventually},
    support::ENGINE_LIMIT,
};

const SHOP: &str = "shop.example.org";
const SECRET: &str = "c2tlcC10ZXN0LWtleS1mb3ItZHluYW1pYy11cGRhdGVz";
/// Each machine has its own network, so this port is free.
const CA_RESOLVER_PORT: u16 = 5300;

/// Starts a server with the zone example.org. Its file `knot/zone` follows each change.
fn start_knot(machine: &Machine, primary: &Machine, secondary: &Machine) {
    let [addr, first, second] = [machine, primary, secondary].map(|machine| machine.host().addr());
    let folder = machine.host().lib_dir().join("knot");
    fs::create_dir_all(&folder).unwrap();

    let source = if addr == first { "acl: skep" } else { "master: primary" };
    let settings = format!(
        "server:
  rundir: /var/lib/knot
  listen: [{addr}@53, 127.0.0.1@{CA_RESOLVER_PORT}]
database:
  storage: /var/lib/knot
key:
  - id: skep
    algorithm: hmac-sha256
    secret: {SECRET}
remote:
  - id: primary
    address: {first}
    key: skep
acl:
  - id: skep
    key: skep
    action: [update, transfer]
zone:
  - domain: example.org
    file: /var/lib/knot/zone
    {source}
"
    );
    fs::write(folder.join("knot.conf"), settings).unwrap();

    let zone = format!(
        "@ 60 SOA ns1 admin 1 86400 86400 864000 60
@ 60 NS ns1
@ 60 NS ns2
ns1 60 A {first}
ns2 60 A {second}
ns2 60 AAAA 2001:db8::2
_acme-challenge 60 CNAME challenges
challenges 60 TXT foreign
"
    );
    fs::write(folder.join("zone"), zone).unwrap();

    machine.sh("knotd -c knot/knot.conf > knot.log 2>&1 &");
    machine.sh_until("knotc -c knot/knot.conf zone-read example.org", "foreign");
}

/// The number of TXT records that Skep has in the zone.
fn challenges(server: &Machine) -> usize {
    let records = server.sh("knotc -c knot/knot.conf zone-read example.org challenges TXT");
    assert!(records.contains("foreign"), "{records}");
    records.lines().count() - 1
}

fn wait_for_challenges(server: &Machine, count: usize) {
    eventually("TXT records", || match challenges(server) {
        actual if actual == count => Ok(()),
        actual => Err(actual),
    });
}

/// Runs a command that starts an order, and kills the leader at a step of it: a request to the CA,
/// or the wait for the secondary. Repeats that if the order needed no challenge.
fn order_and_kill_leader(lab: &Lab, command: &str, step: &str) {
    let [secondary, leader, primary] = &lab.machines[..] else { unreachable!() };
    let name = leader.host().name();
    let nodes = "skep node ls --format '{{.Hostname}} {{.ManagerStatus}}'";
    secondary.sh_until(&format!("skep raft transfer {name}; {nodes}"), &format!("{name} Leader"));

    let serial = "skep certificate inspect --format '{{.Serial}} {{.Status}}' '*.example.org'";
    let (old, before) = (secondary.try_sh(serial).1, lab.requests(step));
    let (validations, is_early) = (lab.requests("/chalZ"), ["/order-plz", "wait"].contains(&step));
    let new_certificate = || match secondary.try_sh(serial).1 {
        new if new.ends_with(" valid") && new != old => Ok(()),
        new => Err(new),
    };
    let kill = || {
        if step != "wait" {
            let has_come = || (lab.requests(step) > before).then_some(()).ok_or("no request");
            until_blocking(step, ENGINE_LIMIT, has_come).unwrap();
        } else {
            wait_for_challenges(primary, 1);
        }
        leader.kill_skepd();
        leader.start_skepd(&[]);
    };

    secondary.sh(&format!("skep certificate {command} --detach '*.example.org'"));
    if is_early {
        kill();
    }

    let has_challenge = eventually("a TXT record", || match challenges(primary) {
        0 => new_certificate().map(|()| false),
        _ => Ok(true),
    });
    assert_eq!(lab.requests("/chalZ"), validations, "the secondary does not have the record yet");
    if !has_challenge {
        return order_and_kill_leader(lab, command, step);
    }

    secondary.sh("knotc -c knot/knot.conf zone-refresh example.org");
    if !is_early {
        kill();
    }
    eventually("a new certificate", new_certificate);
    wait_for_challenges(primary, 0);
}

fn add_zone(machine: &Machine, primary: &Machine) {
    let addr = primary.host().addr();
    let add = |key: &str, zone: &str| {
        format!("echo {key} | skep certificate dns add {zone} --rfc2136 {addr} --tsig-key-file -")
    };
    let key = format!("hmac-sha256:skep:{SECRET}");
    machine.refuses("skep certificate order '*.example.org'", 1, "skep certificate dns add");
    machine.refuses(&add("skep:d3Jvbmc=", "example.org"), 1, "has another secret");
    machine.refuses(&add("other:d3Jvbmc=", "example.org"), 1, "does not accept the key other");
    machine.refuses(&add(&key, "example.net"), 1, "primary server of a zone example.net");
    machine.sh(&add(&key, "example.org"));
    let listed = machine.sh("skep certificate dns ls --format '{{.Name}} {{.Server}} {{.Key}}'");
    assert_eq!(listed, format!("example.org {addr}:53 skep"));
}

/// The names have no address, so the CA cannot reach any port 80.
#[tokio::test(flavor = "multi_thread")]
async fn a_wildcard_is_ordered_and_renewed_while_the_leader_is_killed_at_each_step() {
    if skipped(missing_programs("the test of DNS-01", &["knotd", "knotc"])) {
        return;
    }
    let resolver = format!("127.0.0.1:{CA_RESOLVER_PORT}");
    let Some(lab) = Lab::start_with_resolver(3, &resolver).await else { return };
    let [first, second, third] = &lab.machines[..] else { unreachable!() };
    start_knot(third, third, first);
    start_knot(first, third, first);
    first.init();
    second.join(first, "manager");
    third.join(first, "manager");
    lab.enable();
    add_zone(first, third);

    order_and_kill_leader(&lab, "order", "wait");
    for step in ["/order-plz", "/chalZ", "/finalize-order", "/certZ"] {
        order_and_kill_leader(&lab, "renew", step);
    }
    let orders = lab.orders();
    let printed = first.sh("skep certificate order '*.example.org'");
    assert_eq!(printed, "*.example.org has a certificate already");
    lab.serve(&format!("--name web --network skep-proxy --https {SHOP}:8080"));
    lab.wait_for(first, SHOP, 200);
    assert_eq!(lab.orders(), orders);

    let printed = first.sh("skep audit; skep certificate dns rm example.org");
    assert!(printed.contains("is renewed only while") && !printed.contains(SECRET), "{printed}");
}
