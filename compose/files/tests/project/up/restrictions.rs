//! Tests that each restriction on a service under Compose is enforced or refused, and never
//! dropped.

use skep_compose::Context;
use skep_objects::labels::{HTTPS, RUNS_ONCE};
use skep_proto::skep::ProjectNetwork;

use super::{Up, assert_lines};
use crate::{file, service};

const OWN_NETWORK: &str = "skep-proxy_project-3";
const SITE: &str = "labels: {skep.https: shop.example.org}";

fn published(up: &Up, key: &str) -> Vec<u32> {
    let ports = up.spec(key).endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.map(|port| port.published_port).collect()
}

fn networks(up: &Up) -> Vec<&str> {
    let task = up.spec("web").task.as_ref().unwrap();
    task.networks.iter().map(|network| network.target.as_str()).collect()
}

/// Returns the context with a proxy that has `count` networks for projects, and offers `name`.
fn with_proxy(name: &str, count: u32, context: Context) -> Context {
    let project_network = ProjectNetwork { name: name.into(), count, has_proxy: true };
    Context { has_proxy: true, project_network, ..context }
}

#[test]
fn a_service_with_only_internal_networks_publishes_no_port() {
    let up = file(
        "services:
  db: {image: a, ports: ['5432:5432'], networks: [back]}
  cache: {image: a, ports: ['6379:6379'], networks: [shared]}
  alone: {image: a, ports: ['9000:9000'], network_mode: none}
  web: {image: a, ports: ['8080:80'], networks: [back, default]}
networks: {back: {internal: true}, shared: {external: true, name: closed}}",
    )
    .up_with(&Context { internal_networks: ["closed".into()].into(), ..Context::default() });

    let ports = ["db", "cache", "alone", "web"].map(|key| published(&up, key));
    assert_eq!(ports, [vec![], vec![], vec![], vec![8080]]);
}

#[test]
fn the_binding_address_of_a_network_applies_to_its_ports() {
    let bound_to = |address: &str| {
        file(&format!(
            "services: {{web: {{image: a, ports: ['8080:80', '0.0.0.0:8081:81']}}}}
networks: {{default: {{driver_opts: {{com.docker.network.bridge.host_binding_ipv4: {address}}}}}}}"
        ))
    };

    assert_eq!(published(&bound_to("127.0.0.1").up(), "web"), [8081]);
    assert_eq!(published(&bound_to("0.0.0.0").up(), "web"), [8080, 8081]);
    let local = skep_objects::labels::LOCAL_PORTS;
    assert_eq!(bound_to("10.1.1.1").up().label("web", local), Some("10.1.1.1:8080:80"));
}

#[test]
fn a_restriction_that_a_swarm_lacks_is_refused() {
    for option in ["enable_icc: 'false'", "enable_ip_masquerade: 'false'"] {
        let files = file(&format!(
            "services: {{web: {{image: a}}}}
networks: {{default: {{driver_opts: {{com.docker.network.bridge.{option}}}}}}}"
        ));
        assert_lines(&files.refusals(&Context::default()), &["--ignore driver_opts"]);
    }
    for field in ["cpuset: '0'", "storage_opt: {size: 1G}", "blkio_config: {weight: 300}"] {
        assert_lines(&service(field).refusals(&Context::default()), &["--ignore"]);
    }
}

#[test]
fn the_port_of_a_protected_site_only_names_its_target() {
    let context = with_proxy(OWN_NETWORK, 16, Context::default());
    let site = |label: &str| {
        let fields =
            format!("ports: ['8080:3000']\nlabels: {{skep.https: a.example.org, {label}}}");
        service(&fields).up_with(&context)
    };

    let protected = site("skep.https-allow: 10.0.0.0/8");
    assert_eq!(published(&protected, "web"), [0; 0]);
    assert_eq!(protected.label("web", HTTPS), Some("a.example.org:3000"));
    assert_eq!(published(&site("other: label"), "web"), [8080]);
    assert_eq!(published(&site("skep.https-allow: '0.0.0.0/0,::/0'"), "web"), [8080]);
}

#[test]
fn a_site_joins_the_network_of_its_project_unless_it_names_the_shared_one() {
    let context = with_proxy(OWN_NETWORK, 16, Context::default());
    let shared = file(&format!(
        "services: {{web: {{image: a, networks: [skep-proxy], {SITE}}}}}
networks: {{skep-proxy: {{external: true}}}}"
    ));

    assert_eq!(networks(&service(SITE).up_with(&context)), ["shop_default", OWN_NETWORK]);
    assert_eq!(networks(&shared.up_with(&context)), ["skep-proxy"]);
}

#[test]
fn without_a_free_network_a_new_site_is_refused_and_an_old_one_stays() {
    let files = service(SITE);
    let refusals = files.refusals(&with_proxy("", 16, Context::default()));
    assert_lines(&refusals, &["'skep proxy enable --projects 32'"]);

    let before = files.up_with(&Context { has_proxy: true, ..Context::default() });
    let again = files.up_with(&with_proxy("", 0, before.deployed()));
    assert_eq!(again.spec("web"), before.spec("web"));
    assert_lines(&again.warnings, &["'skep proxy enable'"]);
}

#[test]
fn only_a_server_without_a_policy_is_restarted_after_its_own_exit() {
    let up = file(
        "services:
  import: {image: a, depends_on: [db]}
  db: {image: a}
  web: {image: a, ports: ['80']}
  checked: {image: a, healthcheck: {test: 'true'}}
  worker: {image: a, restart: on-failure}",
    )
    .up();

    let keys = ["import", "db", "web", "checked", "worker"].into_iter();
    let once: Vec<&str> = keys.filter(|key| up.label(key, RUNS_ONCE).is_some()).collect();
    assert_eq!(once, ["import"]);
}
