//! The file for Traefik's file provider. Of users' text, it has only validated host names.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_objects::https::{CHALLENGE_ADDRESS, CHALLENGE_PATH};

use crate::sites::{Sites, is_valid};

/// Higher than the default of any router, which is the length of its rule.
const CHALLENGE_PRIORITY: u32 = 1_000_000;
/// Lower than that default, so that users' routers for paths of the same name keep their requests.
const SITE_PRIORITY: u32 = 2;

/// JSON, which is also YAML.
pub fn file(sites: &Sites<'_>, now: i64) -> Vec<u8> {
    // Traefik repeats a request only if it could not connect, as to a task on a dead machine.
    let mut http = json!({
        "middlewares": { "skep-retry": { "retry": { "attempts": 4 } } },
        "serversTransports": { "skep": { "forwardingTimeouts": { "dialTimeout": "2s" } } },
    });
    add_challenges(&mut http);
    let services = BTreeMap::from_iter(sites.owners.values().map(|service| (&service.id, service)));
    for (name, addrs) in services.values().flat_map(|service| sites.routes(service)) {
        let id = format!("skep-{}", name.replace('.', "_"));
        http["routers"][&id] = json!({
            "rule": format!("Host(`{name}`)"),
            "priority": SITE_PRIORITY,
            "middlewares": ["skep-retry"],
            "service": id,
            "tls": {},
        });
        let balancer = &mut http["services"][&id]["loadBalancer"];
        balancer["serversTransport"] = "skep".into();
        if !addrs.is_empty() {
            balancer["servers"] = addrs.iter().map(server).collect();
        }
    }
    let mut file = Value::from_iter([("http", http)]);
    let certificates = certificates(sites, now);
    if !certificates.is_empty() {
        file["tls"]["certificates"] = certificates.into();
    }
    format!("# Written by skepd. Put your own settings into other files.\n{file:#}\n").into_bytes()
}

/// A redirect to HTTPS wins over any router, so challenges are also answered with TLS.
fn add_challenges(http: &mut Value) {
    let mut router = json!({
        "rule": format!("PathPrefix(`{CHALLENGE_PATH}`)"),
        "priority": CHALLENGE_PRIORITY,
        "service": "skep-acme",
    });
    http["routers"]["skep-acme"] = router.clone();
    router["tls"] = json!({});
    http["routers"]["skep-acme-tls"] = router;
    http["services"]["skep-acme"]["loadBalancer"]["servers"] = json!([server(CHALLENGE_ADDRESS)]);
}

fn server(addr: impl std::fmt::Display) -> Value {
    json!({ "url": format!("http://{addr}") })
}

/// Traefik may choose any certificate that has a name. So an expired one is left out if one of its
/// names has a valid one. Otherwise it stays, because the leader's clock may be wrong.
fn certificates(sites: &Sites<'_>, now: i64) -> Vec<Value> {
    let has_valid = |name: &String| {
        sites
            .records
            .get(name)
            .into_iter()
            .chain(sites.wildcard(name, now))
            .any(|record| is_valid(record, now))
    };
    let issued = sites.records.values().filter_map(|record| record.issued.as_ref());
    let kept =
        issued.filter(|issued| now < issued.not_after || !issued.names.iter().any(has_valid));
    let keys = BTreeMap::from_iter(kept.map(|issued| (&issued.chain, &issued.key)));
    keys.into_iter().map(|(chain, key)| json!({ "certFile": chain, "keyFile": key })).collect()
}
