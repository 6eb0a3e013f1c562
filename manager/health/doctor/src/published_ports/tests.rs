use skep_proto::{skep::NodeReport, swarmkit::port_config::PublishMode};
use skep_resource_usage::Reports;
use skep_store::{Store, solo::lead_alone};

use super::*;
use crate::{
    health_with_sites, safe_advice,
    samples::*,
    sites::tests::{proxy, running, site},
};

/// The findings, and the summary of the site `web`. The nodes `a` and `b` run the services, and
/// each of `reporters` sends the report.
async fn check(
    services: Vec<Service>,
    reporters: &[&str],
    report: NodeReport,
) -> (Vec<Finding>, String) {
    let (store, reports) = (Store::system(), Reports::default());
    let _leader = lead_alone(&store);
    for node in ["a", "b", "idle"] {
        store.update(|tx| tx.create(engine(node))).await.unwrap();
    }
    for service in services.into_iter().chain([site("web"), site("blog")]) {
        for task in [running(&service, "a"), running(&service, "b")] {
            store.update(|tx| tx.create(task)).await.unwrap();
        }
        store.update(|tx| tx.create(service)).await.unwrap();
    }
    for node in reporters {
        reports.put(id(node).into(), report.clone());
    }
    let (view, samples) = (store.view(), reports.samples());
    let facts = Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) };
    let all = health_with_sites(&facts).unwrap();
    let mut web = all.into_iter().find(|health| health.service_id == id("web")).unwrap();
    (published_ports(&facts), web.sites.remove(0).summary)
}

/// A service without a proxy's folder.
fn database(mode: PublishMode) -> Service {
    let mut spec = proxy().spec.unwrap();
    spec.annotations = Some(named("db"));
    spec.task = None;
    spec.endpoint.as_mut().unwrap().ports[0].set_publish_mode(mode);
    Service { id: id("db"), spec: Some(spec), ..Default::default() }
}

fn report_of(cause: Cause, blocks_host_ports: bool) -> NodeReport {
    let obstacle = PortObstacle {
        cause: cause.into(),
        blocks_host_ports,
        blocks_ingress_ports: true,
        sysctl: "net.ipv4.ip_forward".into(),
        sysctl_file: "/etc/sysctl.d/90-hard.conf".into(),
    };
    NodeReport { port_obstacle: Some(obstacle), ..Default::default() }
}

#[tokio::test]
async fn one_cause_is_one_finding_for_all_nodes_and_names() {
    let mut report = report_of(Cause::ForwardingOff, true);
    report.silent_proxy_address = "192.0.2.1:443".into();
    let (found, _) = check(vec![proxy()], &["a", "b"], report).await;
    assert_eq!(
        found[0].detail,
        "IP forwarding is off on a, b, so other machines cannot reach the ports of proxy there, \
         nor any site behind that proxy"
    );
    assert_eq!(
        safe_advice::of(&found[0]),
        "/etc/sysctl.d/90-hard.conf sets net.ipv4.ip_forward to 0. Correct that file, and turn it \
         on there: sysctl -w 'net.ipv4.ip_forward=1'"
    );
    assert_eq!(with_objects(found), ["published-ports Problem: id-a id-b"]);
}

#[tokio::test]
async fn a_site_behind_a_blocked_proxy_is_not_online() {
    let blocked = report_of(Cause::FilterRulesMissing, true);
    assert_eq!(check(vec![proxy()], &["a", "b"], blocked.clone()).await.1, "is unreachable");
    assert_eq!(check(vec![proxy()], &["a"], blocked).await.1, "is unreachable on some nodes");
}

#[tokio::test]
async fn only_a_port_that_is_blocked_is_a_problem() {
    use PublishMode::{Host, Ingress};
    for (mode, node, cause, blocks_host_ports, expected) in [
        (Host, "a", Cause::ForwardingOff, true, Some(Severity::Problem)),
        (Host, "idle", Cause::ForwardingOff, true, None),
        (Host, "a", Cause::ForwardingOff, false, None),
        (Host, "a", Cause::NatRulesMissing, false, Some(Severity::Warning)),
        (Ingress, "idle", Cause::NatRulesMissing, false, Some(Severity::Problem)),
    ] {
        let report = report_of(cause, blocks_host_ports);
        let (found, _) = check(vec![database(mode)], &[node], report).await;
        let severity = found.first().map(|finding| finding.severity);
        assert_eq!(severity, expected, "{mode:?} {node} {cause:?} {blocks_host_ports}");
    }
}

#[tokio::test]
async fn a_notification_omits_the_docker_restart_that_doctor_offers() {
    let (found, _) = check(vec![proxy()], &["a"], report_of(Cause::NatRulesMissing, true)).await;
    assert_eq!(found[0].command_lines(), ["systemctl restart docker"]);
    let advice = safe_advice::of(&found[0]);
    assert!(!advice.contains("restart") && advice.ends_with("skep doctor"), "{advice}");
}

#[tokio::test]
async fn a_silent_port_without_a_known_cause_is_a_warning() {
    let report = NodeReport { silent_proxy_address: "192.0.2.1:443".into(), ..Default::default() };
    let (found, _) = check(vec![proxy()], &["a"], report).await;
    assert_eq!(with_objects(found), ["published-ports Warning: id-a"]);
}
