//! Restarts, ports, names, and what a swarm cannot do.

use skep_compose::Context;
use skep_objects::labels::{COMPOSE, HTTPS, LOCAL_PORTS, MIN_ENGINE, STICKY};
use skep_proto::swarmkit::{restart_policy::RestartCondition, service_spec::Mode};

use super::{Up, assert_lines};
use crate::{Files, container, file, service};

/// `NETWORK ALIAS…` for each network of a service.
fn networks(up: &Up, key: &str) -> Vec<String> {
    let networks = up.spec(key).task.as_ref().unwrap().networks.iter();
    let line = |target: &String, aliases: &[String]| {
        [std::slice::from_ref(target), aliases].concat().join(" ")
    };
    networks.map(|network| line(&network.target, &network.aliases)).collect()
}

#[test]
fn restarts_follow_compose() {
    let up = file(
        "services:
  plain: {image: a, depends_on: {awaited: {condition: service_completed_successfully}}}
  awaited: {image: a, deploy: {update_config: {delay: 1s}}}
  policy: {image: a, deploy: {restart_policy: {condition: unless-stopped}}}
  once: {image: a, restart: 'no'}
  always: {image: a, restart: unless-stopped}",
    )
    .up();
    for (key, condition) in [
        ("plain", RestartCondition::OnFailure),
        ("awaited", RestartCondition::None),
        ("policy", RestartCondition::Any),
        ("once", RestartCondition::None),
        ("always", RestartCondition::Any),
    ] {
        let spec = up.spec(key);
        assert_eq!(spec.task.as_ref().unwrap().restart.unwrap().condition(), condition, "{key}");
        assert_eq!(matches!(spec.mode, Some(Mode::ReplicatedJob(_))), key == "awaited");
        assert_eq!(up.label(key, COMPOSE), Some("true"));
    }
    assert_lines(&up.warnings, &[]);
}

#[test]
fn no_port_is_opened_wider_than_the_file_says() {
    let files = service(
        "ports:
- 0.0.0.0:80:80
- '[::]:80:80'
- 127.0.0.1:15432:5432
- {target: 1, host_ip: '::1'}
- 10.0.0.1:53:53",
    );
    let up = files.up();
    let ports = &up.spec("web").endpoint.as_ref().unwrap().ports;
    assert_eq!(Vec::from_iter(ports.iter().map(|port| port.target_port)), [80]);
    assert_eq!(up.label("web", LOCAL_PORTS), Some("10.0.0.1:53:53,127.0.0.1:15432:5432"));
    assert_eq!(up.label("web", STICKY), Some("true"));
    assert_lines(&up.notes, &["port 1 is not open on ::1, because it has no number"]);

    let mixed = Context { has_stock_managers: true, ..Context::default() };
    assert_lines(&files.refusals(&mixed), &["compose.yaml:9: services.web.ports"]);
    let up = files.up_with(&Context { ignored: vec!["host_ip".into()], ..Context::default() });
    assert_eq!(up.label("web", LOCAL_PORTS), None);
}

#[test]
fn a_service_has_at_most_a_thousand_ports_on_one_address() {
    let up_to = |last: u16| service(&format!("ports: ['127.0.0.1:2001-{last}:2001-{last}']"));

    assert_eq!(up_to(3000).up().label("web", LOCAL_PORTS).unwrap().split(',').count(), 1000);
    assert_lines(&up_to(3001).refusals(&Context::default()), &["more than 1000 ports"]);
}

#[test]
fn a_network_mode_does_not_silently_replace_the_networks_of_a_service() {
    for mode in ["host", "none"] {
        let files = service(&format!("network_mode: {mode}\nnetworks: [default]"));
        assert_lines(&files.refusals(&Context::default()), &["also has 'networks'"]);
    }
}

#[test]
fn all_names_resolve() {
    let up = file(
        "services:
  Api.v2: {image: a, container_name: api, hostname: h, networks: [default, back.end]}
  web: {image: a, links: ['Api.v2:backend'], network_mode: bridge}
  agent: {image: a, network_mode: host, container_name: a, ports: ['1:1']}
  alone: {image: a, network_mode: none}
networks:
  back.end: {driver: bridge, driver_opts: {com.docker.network.bridge.name: br0}}",
    )
    .up();
    assert_eq!(
        networks(&up, "Api-v2"),
        ["shop_back-end Api.v2 api h", "shop_default Api.v2 api h backend"]
    );
    assert_eq!(up.service("web").after[0].service, "shop_Api-v2");
    assert_eq!(networks(&up, "web"), ["shop_default web"]);
    assert_eq!(networks(&up, "agent"), ["host"]);
    assert!(up.spec("agent").endpoint.as_ref().unwrap().ports.is_empty());
    assert_eq!(networks(&up, "alone"), ["shop_alone-none alone"]);
    for network in &up.objects.networks {
        let driver = network.driver_config.as_ref().unwrap();
        assert!(driver.name == "overlay" && driver.options.is_empty());
        assert_eq!(network.internal, network.annotations.as_ref().unwrap().name.ends_with("none"));
    }
}

#[test]
fn a_site_joins_the_proxy_without_an_alias() {
    let files = service("container_name: site\nlabels: [skep.https=a.org, team=a]");
    assert_lines(&files.refusals(&Context::default()), &["compose.yaml:5: "]);
    let up = files.up_with(&Context { has_proxy: true, ..Context::default() });
    assert_eq!(networks(&up, "web"), ["shop_default web site", "skep-proxy"]);
    assert_eq!(up.label("web", HTTPS), Some("a.org"));
    let labels = container(up.spec("web")).labels;
    assert!(labels.contains_key("team") && !labels.contains_key(HTTPS));
}

#[test]
fn all_losses_are_refused_at_once_unless_they_are_accepted() {
    let files = service(
        "cpuset: '0'
cpu_shares: 2
ipc: service:db
network_mode: container:vpn
security_opt: [apparmor=mine]",
    );
    let lines = ["4: services.web.cpuset", ":6: ", ":7: ", ":8: "];
    assert_lines(&files.refusals(&Context::default()), &lines);
    let ignored = ["cpuset", "ipc", "network_mode", "security_opt"].map(String::from).into();
    let up = files.up_with(&Context { ignored, ..Context::default() });
    assert_lines(&up.warnings, &[]);
    assert_lines(
        &up.changes[1..],
        &["--ignore", "has no effect", "--ignore", "--ignore", "--ignore"],
    );
}

#[test]
fn values_mean_what_they_mean_to_compose() {
    let compose = "
services:
  web:
    image: a
    env_file: a.env
    environment: {B: '{{.Name}}', C: $COMPOSE_PROJECT_NAME}
    entrypoint: ''
    command: a && b
    cpu_quota: 50000
secrets: {unused: {file: missing}}";
    let up = Files::new(&[("compose.yaml", compose), ("a.env", "A=\"a\"")]).up();
    let container = container(up.spec("web"));
    assert_eq!(container.env, ["A=a", r#"B={{"{{"}}.Name}}"#, "C=shop"]);
    assert_eq!([container.command, container.args], [[""], ["a"]]);
    assert_lines(&up.warnings, &["it ends before '&'"]);
    let resources = up.spec("web").task.as_ref().unwrap().resources.clone().unwrap();
    assert_eq!(resources.limits.unwrap().nano_cpus, 500_000_000);
}

#[test]
fn the_oldest_engine_that_a_service_names_counts_instead_of_that_of_its_fields() {
    let field = "security_opt: [no-new-privileges]";
    assert!(service(field).up().label("web", MIN_ENGINE).is_some());
    let named = service(&format!("{field}\ndeploy: {{labels: [{MIN_ENGINE}=99]}}"));
    assert_eq!(named.up().label("web", MIN_ENGINE), Some("99"));
}
