//! Tests the settings that make a service start and update as it does under Compose.

use skep_compose::{Context, START_PERIOD};
use skep_objects::labels::MIN_ENGINE;
use skep_proto::swarmkit::update_config::UpdateOrder;

use super::{assert_lines, binds::project};
use crate::{container, service};

const CHECK: &str = "healthcheck: {test: [CMD, ping, web], interval: 1s}";

#[test]
fn a_task_knows_its_own_name_and_has_time_before_it_is_healthy() {
    let web = container(service(CHECK).up().spec("web"));
    let check = web.healthcheck.unwrap();
    assert_eq!((web.hostname.as_str(), check.start_period), ("web", START_PERIOD.try_into().ok()));
    assert_eq!(check.start_interval, check.interval);

    let named = container(service(&format!("{CHECK}\nhostname: other")).up().spec("web"));
    assert_eq!(named.hosts, ["127.0.0.1 web"]);
    assert_eq!(container(service("").up().spec("web")).hostname, "");
}

#[test]
fn a_running_service_gets_these_defaults_only_when_it_restarts_anyway() {
    let mut context = service("").up().deployed();
    let web = container(service(CHECK).up_with(&context).spec("web"));
    assert_eq!(
        (web.hostname.as_str(), web.healthcheck.unwrap().start_period),
        ("", Some(Default::default()))
    );
    context.restarting.insert("shop_web".into());
    assert!(service(CHECK).up_with(&context).objects == service(CHECK).up().objects);
}

#[test]
fn a_site_starts_its_new_task_first_unless_something_forbids_it() {
    let site = "labels: {skep.https: shop.example.org}";
    for (fields, starts_first) in [
        (site.to_owned(), true),
        ("deploy: {labels: {traefik.http.services.a.loadbalancer.server.port: 80}}".into(), true),
        (format!("{site}\nvolumes: ['/srv:/srv:ro']"), true),
        (format!("{site}\nvolumes: [/srv:/srv]"), false),
        (format!("{site}\nports: [{{mode: host, published: 80, target: 80}}]"), false),
        (format!("{site}\ndeploy: {{update_config: {{order: stop-first}}}}"), false),
        (String::new(), false),
    ] {
        let up = service(&fields).up_with(&Context { has_proxy: true, ..Context::default() });
        let order = up.spec("web").update.unwrap_or_default().order();
        assert_eq!(order == UpdateOrder::StartFirst, starts_first, "{fields}");
    }
}

#[test]
fn a_field_that_an_old_engine_ignores_keeps_the_service_off_it() {
    let old = Context { newest_engine: Some(20), ..Context::default() };
    for fields in ["security_opt: ['no-new-privileges:true']", "tmpfs: ['/tmp:exec']"] {
        assert!(service(fields).up().label("web", MIN_ENGINE).is_some(), "{fields}");
        assert_lines(&service(fields).refusals(&old), &["upgrade a node"]);
    }
    assert_eq!(service("tmpfs: ['/tmp:noexec']").up_with(&old).label("web", MIN_ENGINE), None);
    let nested = project("./d:/all, './d/public:/www:ro'", &[]);
    assert_lines(&nested.refusals(&old), &["needs Docker Engine 26"]);
}

#[test]
fn a_job_gets_neither_a_host_name_nor_a_start_period() {
    let job = service(&format!("{CHECK}\ndeploy: {{mode: replicated-job}}"));
    let web = container(job.up().spec("web"));
    let start_period = web.healthcheck.unwrap().start_period;
    assert_eq!((web.hostname.as_str(), start_period), ("", Some(Default::default())));
}

#[test]
fn replicas_without_a_health_check_reach_each_other_by_the_name_of_their_service() {
    for (replicas, hostname) in [(1, "web"), (2, "")] {
        let up = service(&format!("environment: [ADDR=web:80]\nscale: {replicas}")).up();
        assert_eq!(container(up.spec("web")).hostname, hostname, "{replicas}");
    }
}
