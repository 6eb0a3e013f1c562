//! The file for Traefik's file provider, which reads it as a template. Of users' text, it has only
//! validated host names, paths, addresses, PEM and lines of `htpasswd`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_objects::https::{
    CHALLENGE_ADDRESS, CHALLENGE_PATH, DASHBOARD_SERVER_NAME, Site,
    https_route::{Backend, Redirect},
    proxy::{RETRY_MIDDLEWARE, without_gateways},
};
use skep_proto::skep::DashboardRoute;

use crate::{
    routes::{Policy, Route, priority},
    sites::{Sites, is_valid},
};

/// The priority of the ACME challenge routers. It exceeds the default of any router, which is the
/// length of its rule.
const CHALLENGE_PRIORITY: u32 = 1_000_000;
/// The priority of a dashboard's router. No service may get a dashboard's requests, because they
/// carry the user's session.
const DASHBOARD_PRIORITY: u32 = CHALLENGE_PRIORITY - 1;

/// Builds Traefik's dynamic configuration file. It is JSON, which is also valid YAML.
pub fn file(sites: &Sites<'_>, now: i64) -> Vec<u8> {
    // Traefik repeats a request only if it could not connect, as to a task on a dead machine.
    let mut http = json!({
        "middlewares": { RETRY_MIDDLEWARE: { "retry": { "attempts": 4 } } },
        "serversTransports": { "skep": { "forwardingTimeouts": { "dialTimeout": "2s" } } },
    });
    add_challenges(&mut http);
    sites.dashboards.values().for_each(|route| add_dashboard(&mut http, route));
    let services = BTreeMap::from_iter(sites.claims.values().map(|service| (&service.id, service)));
    for service in services.values() {
        let policy = sites.policy(service).ok();
        for route in sites.routes(service) {
            let id = add_closed_route(&mut http, &route.site);
            let guardian = sites.guardian(service, &route.site);
            if let (Some(policy), Ok(of_guardian)) = (&policy, sites.policy(guardian)) {
                let guards = add_guards(&mut http, &guardian.id, &of_guardian);
                open_route(&mut http, &id, &route, policy, guards);
            }
        }
        for redirect in sites.redirects(service) {
            add_redirect(&mut http, &redirect);
        }
    }
    let mut file = Value::from_iter([("http", http)]);
    let certificates = certificates(sites, now);
    if !certificates.is_empty() {
        file["tls"]["certificates"] = certificates.into();
    }
    format!("# Written by skepd. Put your own settings into other files.\n{file:#}\n").into_bytes()
}

/// Returns the ID of a route's Traefik router and service. It is unique for each name and path.
fn route_id(name: &str, path: &str) -> String {
    let escaped = path.chars().map(|c| match c {
        '/' => "__".to_owned(),
        'a'..='z' | '0'..='9' | '-' => c.to_string(),
        _ => format!("_{:02x}", u32::from(c)),
    });
    format!("skep-{}{}", name.replace('.', "_"), String::from_iter(escaped))
}

/// Adds the middlewares that keep visitors out of a service, and returns their names.
fn add_guards(http: &mut Value, service_id: &str, policy: &Policy) -> Vec<String> {
    let mut names = Vec::new();
    let mut add = |kind: &str, middleware: Value| {
        let name = format!("skep-{kind}-{service_id}");
        http["middlewares"][&name] = middleware;
        names.push(name);
    };
    if !policy.options.allowed.is_empty() {
        // Without a strategy, Traefik judges the connection, and no header.
        let allowed = without_gateways(&policy.options.allowed);
        let ranges = Vec::from_iter(allowed.iter().map(ToString::to_string));
        add("allow", json!({ "ipAllowList": { "sourceRange": ranges } }));
    }
    if !policy.users.is_empty() {
        add("password", json!({ "basicAuth": { "users": policy.users, "removeHeader": true } }));
    }
    names
}

/// Adds a route that answers 503, and returns its ID. It keeps the requests from a shorter path.
fn add_closed_route(http: &mut Value, Site { name, path, .. }: &Site) -> String {
    let id = route_id(name, path);
    let rule = if path.is_empty() {
        format!("Host(`{name}`)")
    } else {
        format!("Host(`{name}`) && (Path(`{path}`) || PathPrefix(`{path}/`))")
    };
    http["routers"][&id] =
        json!({ "rule": rule, "priority": priority(path), "service": id, "tls": {} });
    http["services"][&id]["loadBalancer"]["serversTransport"] = "skep".into();
    id
}

/// Gives a route its tasks, behind these middlewares.
fn open_route(
    http: &mut Value,
    id: &str,
    route: &Route,
    Policy { options, .. }: &Policy,
    mut middlewares: Vec<String>,
) {
    if options.strips_path && !route.site.path.is_empty() {
        let name = format!("{id}-strip");
        http["middlewares"][&name] = json!({ "stripPrefix": { "prefixes": [route.site.path] } });
        middlewares.push(name);
    }
    middlewares.push(RETRY_MIDDLEWARE.to_owned());
    http["routers"][id]["middlewares"] = middlewares.into();
    let balancer = &mut http["services"][id]["loadBalancer"];
    if options.is_sticky {
        balancer["sticky"]["cookie"] = json!({ "secure": true, "httpOnly": true });
    }
    let scheme = match options.backend {
        Backend::Http => "http",
        Backend::H2c => "h2c",
    };
    if !route.addrs.is_empty() {
        let server = |addr| json!({ "url": format!("{scheme}://{addr}") });
        balancer["servers"] = route.addrs.iter().map(server).collect();
    }
}

fn add_redirect(http: &mut Value, Redirect { from, to }: &Redirect) {
    let id = route_id(from, "");
    let middleware = format!("{id}-redirect");
    http["middlewares"][&middleware]["redirectRegex"] = json!({
        "regex": "^[^/]*//[^/]*/?(.*)$",
        "replacement": format!("https://{to}/${{1}}"),
        "permanent": true,
    });
    http["routers"][&id] = json!({
        "rule": format!("Host(`{from}`)"),
        "priority": priority(""),
        "middlewares": [middleware],
        "service": "noop@internal",
        "tls": {},
    });
}

/// Adds the route to a dashboard. The connection leaves the machine, so it uses mutual TLS.
fn add_dashboard(http: &mut Value, route: &DashboardRoute) {
    let id = format!("skep_dashboard_{}", route.name.replace('.', "_"));
    http["routers"][&id] = json!({
        "rule": format!("Host(`{}`)", route.name),
        "priority": DASHBOARD_PRIORITY,
        "service": id,
        "tls": {},
    });
    http["services"][&id]["loadBalancer"] = json!({
        "servers": [{ "url": format!("https://{}", route.address) }],
        "serversTransport": id,
    });
    http["serversTransports"][&id] = json!({
        "serverName": DASHBOARD_SERVER_NAME,
        "rootCAs": [route.server_certificate],
        "certificates": [{ "certFile": route.client_certificate, "keyFile": route.client_key }],
        "forwardingTimeouts": { "dialTimeout": "2s" },
    });
}

/// Adds the routers for ACME challenges. A redirect to HTTPS takes precedence over any router, so
/// challenges are also answered over TLS.
fn add_challenges(http: &mut Value) {
    let mut router = json!({
        "rule": format!("PathPrefix(`{CHALLENGE_PATH}`)"),
        "priority": CHALLENGE_PRIORITY,
        "service": "skep-acme",
    });
    http["routers"]["skep-acme"] = router.clone();
    router["tls"] = json!({});
    http["routers"]["skep-acme-tls"] = router;
    let server = json!({ "url": format!("http://{CHALLENGE_ADDRESS}") });
    http["services"]["skep-acme"]["loadBalancer"]["servers"] = json!([server]);
}

/// Returns the certificates to give to Traefik. Traefik may choose any certificate that matches a
/// name, so an expired one is left out if one of its names has a valid one. Otherwise it stays,
/// because the leader's clock may be wrong.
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
