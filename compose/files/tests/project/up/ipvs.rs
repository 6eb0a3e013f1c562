//! Projects on a swarm whose nodes lack IPVS.

use skep_compose::Context;
use skep_objects::{
    labels::{STICKY, WITHOUT_IPVS},
    service::starts_first,
};
use skep_proto::skep::IpvsSupport;

use super::{Up, assert_lines};
use crate::{file, service};

const SHOP: &str = "services: {web: {image: a, ports: ['8080:80', '81']}, db: {image: b}}";
const WITH: &str = "VIP INGRESS INGRESS";
const WITHOUT: &str = "DNSRR HOST HOST";

/// Returns the context with `nodes` nodes, of which `nodes_without` lack IPVS.
fn on(nodes_without: u32, nodes: u32, context: Context) -> Context {
    Context { ipvs: IpvsSupport { nodes, nodes_without }, ..context }
}

fn without_ipvs() -> Context {
    on(1, 1, Context::default())
}

/// Returns the endpoint mode of a service, and the mode of each of its ports.
fn modes(up: &Up, key: &str) -> String {
    let endpoint = up.spec(key).endpoint.as_ref().unwrap();
    let ports = endpoint.ports.iter().map(|port| port.publish_mode().as_str_name());
    Vec::from_iter([endpoint.mode().as_str_name()].into_iter().chain(ports)).join(" ")
}

#[test]
fn a_new_project_avoids_ipvs_if_any_node_lacks_it() {
    assert_eq!(modes(&file(SHOP).up_with(&on(0, 3, Context::default())), "web"), WITH);

    for nodes_without in [1, 3] {
        let up = file(SHOP).up_with(&on(nodes_without, 3, Context::default()));

        assert_eq!([modes(&up, "web"), modes(&up, "db")], [WITHOUT, "DNSRR"]);
        assert_eq!(up.label("web", WITHOUT_IPVS), Some("8080"));
        assert_eq!([up.label("web", STICKY), up.label("db", STICKY)], [Some("true"), None]);
        assert_lines(&up.notes, &["lacks IPVS, so services find each other by plain DNS"]);
    }
}

#[test]
fn a_service_that_needs_no_ipvs_is_the_same_without_it() {
    for fields in ["deploy: {endpoint_mode: dnsrr}", "deploy: {mode: replicated-job}"] {
        let files = service(fields);

        let with = files.up_with(&on(0, 1, Context::default()));
        let without = files.up_with(&without_ipvs());

        assert_eq!(without.spec("web"), with.spec("web"), "{fields}");
        assert_eq!(without.changes, with.changes, "{fields}");
    }
}

#[test]
fn a_running_service_changes_only_if_no_node_can_serve_it() {
    let files = file(SHOP);
    let (with, without) = (files.up(), files.up_with(&without_ipvs()));
    for (running, nodes_without, expected) in
        [(&with, 1, WITH), (&with, 2, WITHOUT), (&without, 0, WITHOUT), (&without, 2, WITHOUT)]
    {
        let up = files.up_with(&on(nodes_without, 2, running.deployed()));
        assert_eq!(modes(&up, "web"), expected, "{nodes_without}");
    }
    assert_eq!(files.up_with(&without.deployed()).spec("web"), without.spec("web"));

    let asked = service("ports: ['8080:80', '81']\ndeploy: {endpoint_mode: vip}");
    assert_eq!(modes(&asked.up_with(&without.deployed()), "web"), WITH);
}

#[test]
fn an_unused_virtual_ip_goes_only_with_a_restart_that_happens_anyway() {
    let files = service("");
    let running = on(1, 1, files.up().deployed());
    assert_eq!(modes(&files.up_with(&running), "web"), "VIP");

    let restarting = Context { restarting: ["shop_web".into()].into(), ..running };
    assert_eq!(modes(&files.up_with(&restarting), "web"), "DNSRR");
}

#[test]
fn what_cannot_work_without_ipvs_is_refused_with_a_remedy() {
    for (fields, remedy) in [
        ("deploy: {endpoint_mode: vip}", "remove the field or write dnsrr"),
        ("ports: [{target: 80, mode: ingress}]", "remove the field or write host"),
        ("ports: ['8080:80']\ndeploy: {replicas: 3}", "run fewer replicas"),
    ] {
        assert_lines(&service(fields).refusals(&on(2, 2, Context::default())), &[remedy]);
        assert!(service(fields).translate(&on(1, 3, Context::default())).is_ok(), "{fields}");
    }
    assert!(service("ports: ['80']\ndeploy: {replicas: 3}").translate(&without_ipvs()).is_ok());
}

#[test]
fn a_fixed_host_port_makes_updates_stop_the_old_task_first() {
    for (port, expected) in [("8080:80", false), ("80", true)] {
        let fields =
            format!("ports: ['{port}']\ndeploy: {{update_config: {{order: start-first}}}}");
        let up = service(&fields).up_with(&without_ipvs());
        assert_eq!(starts_first(up.spec("web")), expected, "{port}");
    }
}
