//! Traefik's labels under `labels`, where Compose users write them.

use skep_compose::Context;
use skep_objects::https::is_routed;

use super::{Up, assert_lines};
use crate::{Files, container, file};

const RULE: &str = "traefik.http.routers.shop.rule";
const PORT: &str = "traefik.http.services.shop-web.loadbalancer.server.port";
const ON_PROXY: &str = "networks: [skep-proxy]";

fn site(labels: &str, fields: &str) -> Files {
    file(&format!(
        "services: {{web: {{image: a, labels: {{{RULE}: 'Host(`a.org`)', {labels}}}, {fields}}}}}
networks: {{skep-proxy: {{external: true}}}}"
    ))
}

fn up(files: &Files, context: Context) -> Up {
    files.up_with(&Context { has_proxy: true, ..context })
}

#[test]
fn a_service_behind_the_proxy_gets_the_labels_of_its_container() {
    for (labels, fields, port) in [
        (format!("traefik.enable: 'true', {PORT}: '81'"), ON_PROXY.to_owned(), "81"),
        ("traefik.docker.network: old".into(), format!("{ON_PROXY}, expose: [9000, 82]"), "82"),
        ("skep.https: 'a.org:83'".into(), String::new(), "83"),
        (String::new(), ON_PROXY.into(), "80"),
    ] {
        let up = up(&site(&labels, &fields), Context::default());

        let found = [RULE, "traefik.enable", PORT, "traefik.docker.network"];
        let expected = [Some("Host(`a.org`)"), Some("true"), Some(port), None];
        assert_eq!(found.map(|label| up.label("web", label)), expected, "{labels}");
        assert!(container(up.spec("web")).labels.contains_key(RULE), "no restart is needed");
        let networks = &up.spec("web").task.as_ref().unwrap().networks;
        assert!(networks.iter().any(|network| network.target == "skep-proxy"));
    }
}

#[test]
fn labels_for_another_proxy_stay_on_the_container() {
    let of_swarm = format!("{ON_PROXY}, deploy: {{labels: [traefik.http.routers.b.rule=b]}}");
    for (labels, fields, notes) in [
        ("traefik.enable: 'false'", ON_PROXY, &[][..]),
        ("", &of_swarm, &[]),
        ("", "", &["add the external network skep-proxy"]),
    ] {
        let up = up(&site(labels, fields), Context::default());

        assert_eq!(up.label("web", RULE), None, "{labels} {fields}");
        assert_lines(&up.notes, notes);
    }
}

#[test]
fn a_site_that_skep_routes_does_not_change_to_routers_that_had_no_effect() {
    let files = site("skep.https: a.org", "");
    let mut before = up(&files, Context::default()).deployed();
    let labels =
        &mut before.running.get_mut("shop_web").unwrap().annotations.as_mut().unwrap().labels;
    labels.retain(|key, _| !key.starts_with("traefik."));

    let after = up(&files, before);

    assert!(is_routed(after.spec("web")));
    assert_lines(&after.warnings, &["Traefik's labels have no effect"]);
}
