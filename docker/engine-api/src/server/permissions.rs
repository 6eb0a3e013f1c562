//! The permission that each route needs. The calls that its handler makes are checked too, and
//! decide about stacks.

use http::Method;
use skep_proto::roles::Permission::{
    self, Administer, Deploy, Discover, Exec, Logs, Operate, View,
};

/// Method, path and permission of each route. Everything else belongs to the engine, and needs an
/// administrator.
pub const ROUTES: &[(&str, &str, Permission)] = &[
    ("GET", "/_ping", Discover),
    ("HEAD", "/_ping", Discover),
    ("GET", "/version", Discover),
    ("GET", "/info", Discover),
    ("GET", "/events", Discover),
    ("GET", "/distribution/{*name}", Deploy),
    ("POST", "/auth", Deploy),
    // `docker inspect` tries these too. Only administrators find anything there.
    ("GET", "/images/{*name}/json", Discover),
    ("GET", "/plugins/{*name}/json", Discover),
    ("GET", "/volumes/{id}", Discover),
    ("GET", "/volumes", Administer),
    ("POST", "/volumes/create", Administer),
    ("PUT", "/volumes/{id}", Administer),
    ("DELETE", "/volumes/{id}", Administer),
    ("GET", "/nodes", Discover),
    ("GET", "/nodes/{id}", Discover),
    ("DELETE", "/nodes/{id}", Administer),
    ("POST", "/nodes/{id}/update", Administer),
    ("GET", "/services", Discover),
    ("POST", "/services/create", Deploy),
    ("GET", "/services/{id}", Discover),
    ("DELETE", "/services/{id}", Deploy),
    ("POST", "/services/{id}/update", Operate),
    ("GET", "/services/{id}/logs", Logs),
    ("GET", "/tasks", Discover),
    ("GET", "/tasks/{id}", Discover),
    ("GET", "/tasks/{id}/logs", Logs),
    ("GET", "/containers/{id}/json", View),
    ("GET", "/containers/{id}/logs", Logs),
    ("GET", "/containers/{id}/stats", View),
    ("HEAD", "/containers/{id}/archive", Exec),
    ("GET", "/containers/{id}/archive", Exec),
    ("PUT", "/containers/{id}/archive", Exec),
    ("POST", "/containers/{id}/exec", Exec),
    ("POST", "/exec/{id}/start", Exec),
    ("POST", "/exec/{id}/resize", Exec),
    ("GET", "/exec/{id}/json", Exec),
    ("GET", "/networks", Discover),
    ("POST", "/networks/create", Deploy),
    ("POST", "/networks/prune", Administer),
    ("GET", "/networks/{id}", Discover),
    ("DELETE", "/networks/{id}", Deploy),
    ("GET", "/secrets", View),
    ("POST", "/secrets/create", Deploy),
    ("GET", "/secrets/{id}", View),
    ("DELETE", "/secrets/{id}", Deploy),
    ("POST", "/secrets/{id}/update", Deploy),
    ("GET", "/configs", View),
    ("POST", "/configs/create", Deploy),
    ("GET", "/configs/{id}", View),
    ("DELETE", "/configs/{id}", Deploy),
    ("POST", "/configs/{id}/update", Deploy),
    // The response to `GET /swarm` contains the join tokens.
    ("GET", "/swarm", Administer),
    ("POST", "/swarm/init", Administer),
    ("POST", "/swarm/join", Administer),
    ("POST", "/swarm/leave", Administer),
    ("POST", "/swarm/update", Administer),
    ("GET", "/swarm/unlockkey", Administer),
    ("POST", "/swarm/unlock", Administer),
];

/// Returns the permission that a request needs. Its path must be canonical and have no version.
pub fn needed(method: &Method, path: &str) -> Permission {
    let route = ROUTES.iter().find(|(verb, pattern, _)| method == verb && matches(pattern, path));
    route.map_or(Administer, |(_, _, permission)| *permission)
}

fn matches(pattern: &str, path: &str) -> bool {
    if let Some((start, end)) = pattern.split_once("{*name}") {
        return path.strip_prefix(start).is_some_and(|rest| rest.ends_with(end));
    }
    let mut segments = path.split('/');
    for expected in pattern.split('/') {
        match (expected, segments.next()) {
            ("{id}", Some(id)) if !id.is_empty() => {}
            (expected, segment) if segment == Some(expected) => {}
            _ => return false,
        }
    }
    segments.next().is_none()
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs};

    use regex_lite::Regex;

    use super::*;

    /// A router does not list its routes, so they are read from the sources.
    #[test]
    fn every_route_declares_its_permission() {
        let route =
            Regex::new(r#"\.route\(\s*"([^"]+)",\s*((?:\.?[a-z]+\([^()]*\)\s*)+)"#).unwrap();
        let method = Regex::new(r"([a-z]+)\(").unwrap();
        // The fallback answers these.
        let inspected = ["/images/{*name}/json", "/plugins/{*name}/json"];
        let mut routed = BTreeSet::from(inspected.map(|path| format!("GET {path}")));
        for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/server")).unwrap() {
            let source = fs::read_to_string(file.unwrap().path()).unwrap_or_default();
            for found in route.captures_iter(&source) {
                routed.extend(
                    method
                        .captures_iter(&found[2])
                        .map(|name| format!("{} {}", name[1].to_uppercase(), &found[1])),
                );
            }
        }
        assert_eq!(
            routed,
            ROUTES.iter().map(|(method, path, _)| format!("{method} {path}")).collect()
        );
    }

    #[test]
    fn a_path_matches_whole() {
        assert_eq!(needed(&Method::GET, "/services/web"), Discover);
        for path in [
            "/services/",
            "/services/web/archive",
            "/containers/json",
            "/images/json",
            "/images/a/get",
            "/servicesx",
            "/",
        ] {
            assert_eq!(needed(&Method::GET, path), Administer, "{path}");
        }
        assert_eq!(needed(&Method::POST, "/services/web"), Administer);
    }
}
