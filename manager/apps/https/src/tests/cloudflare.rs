//! The client against a mock of Cloudflare's API. Paths, parameters and fields are those of
//! Cloudflare's own Python library 5.11, which is generated from the description of the API. That
//! has no error codes: they are the ones that other clients handle.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Request, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_proto::skep::DnsZone;

use crate::{HttpsError, dns::cloudflare::Cloudflare, error::Result, transport::Transport};

const NAME: &str = "_acme-challenge.a.org";

#[derive(Default)]
struct Api {
    records: Mutex<Vec<Value>>,
    /// The status and the body of the next answer.
    next: Mutex<Option<(u16, &'static str)>>,
    /// Whether somebody else deletes each record first.
    loses_races: bool,
}

fn failure(status: u16, code: u32, message: &str) -> (u16, Value) {
    let errors = json!([{ "code": code, "message": message }]);
    (status, json!({ "success": false, "errors": errors, "messages": [], "result": null }))
}

fn success(result: Value) -> (u16, Value) {
    (200, json!({ "success": true, "errors": [], "messages": [], "result": result }))
}

fn page(mut all: Vec<Value>, query: &BTreeMap<&str, &str>) -> (u16, Value) {
    for (parameter, wanted) in query {
        match *parameter {
            "name" | "name.exact" => all.retain(|object| object["name"] == *wanted),
            "type" => all.retain(|object| object["type"] == *wanted),
            "page" | "per_page" => {}
            other => panic!("unknown parameter {other}"),
        }
    }
    let [page, size] = ["page", "per_page"].map(|name| query[name].parse::<usize>().unwrap());
    assert!(page >= 1 && (5..=50).contains(&size));
    let results = all.chunks(size).nth(page - 1).unwrap_or_default();
    let (status, mut answer) = success(results.into());
    answer["result_info"] = json!({
        "page": page,
        "per_page": size,
        "count": results.len(),
        "total_count": all.len(),
        "total_pages": all.len().div_ceil(size),
    });
    (status, answer)
}

impl Api {
    fn answer(&self, request: &Request<Bytes>) -> (u16, Value) {
        assert_eq!(request.uri().host(), Some("api.cloudflare.com"));
        let token = request.headers()["authorization"].to_str().unwrap();
        if !["Bearer edit", "Bearer read"].contains(&token) {
            return failure(403, 9109, "Invalid access token");
        }

        let query = request.uri().query().unwrap_or_default().split('&');
        let query = BTreeMap::from_iter(query.filter_map(|pair| pair.split_once('=')));
        let path = request.uri().path().strip_prefix("/client/v4/").unwrap();
        let mut records = self.records.lock();
        match (request.method().as_str(), &Vec::from_iter(path.split('/'))[..]) {
            ("GET", ["zones"]) => {
                let zone = |id: &str, name: &str, status: &str| {
                    let servers = ["ada.ns.cloudflare.com", "bob.ns.cloudflare.com"];
                    json!({ "id": id, "name": name, "status": status, "name_servers": servers })
                };
                let moved = zone("z0", "a.org", "moved");
                page(
                    vec![moved, zone("z1", "a.org", "active"), zone("z2", "b.org", "pending")],
                    &query,
                )
            }
            ("GET", ["zones", "z1", "dns_records"]) => page(records.clone(), &query),
            _ if token == "Bearer read" => failure(403, 10000, "Authentication error"),
            ("POST", ["zones", "z1", "dns_records"]) => {
                assert_eq!(request.headers()["content-type"], "application/json");
                let mut new: Value = serde_json::from_slice(request.body()).unwrap();
                assert!((60..=86_400).contains(&new["ttl"].as_u64().unwrap()));
                assert!(new["type"] == "TXT" && new["content"].as_str().unwrap().starts_with('"'));
                let is_same =
                    |old: &Value| old["name"] == new["name"] && old["content"] == new["content"];
                if records.iter().any(is_same) {
                    return failure(400, 81058, "An identical record already exists.");
                }
                new["id"] = format!("r{}", records.len()).into();
                records.push(new.clone());
                success(new)
            }
            ("DELETE", ["zones", "z1", "dns_records", id]) => {
                records.retain(|record| record["id"] != *id);
                if self.loses_races {
                    return failure(404, 81044, "Record does not exist.");
                }
                success(json!({ "id": id }))
            }
            _ => failure(404, 7003, "Could not route to the path"),
        }
    }
}

#[async_trait::async_trait]
impl Transport for Api {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let (status, body) = match self.next.lock().take() {
            Some((status, body)) => (status, body.to_owned()),
            None => {
                let (status, body) = self.answer(&request);
                (status, body.to_string())
            }
        };
        Ok(Response::builder().status(status).body(body.into()).unwrap())
    }
}

async fn zone(api: &Api, name: &str, token: &'static str) -> Result<DnsZone> {
    let zone = DnsZone { name: name.into(), secret: token.into(), ..Default::default() };
    Cloudflare { transport: api, zone: &zone }.complete().await
}

#[tokio::test]
async fn only_our_record_is_removed_also_from_the_third_page_and_all_can_be_repeated() {
    for loses_races in [false, true] {
        let api = Api { loses_races, ..Default::default() };
        let zone = zone(&api, "a.org", "edit").await.unwrap();
        assert_eq!((&*zone.cloudflare_id, zone.name_servers.len()), ("z1", 2));
        let client = Cloudflare { transport: &api, zone: &zone };
        client.add("other.a.org", "ours").await.unwrap();
        for number in 0..120 {
            client.add(NAME, &format!("foreign{number}")).await.unwrap();
        }
        let before = api.records.lock().clone();
        for _ in 0..2 {
            client.add(NAME, "ours").await.unwrap();
        }
        assert_eq!(api.records.lock().len(), 122);
        for _ in 0..2 {
            client.remove(NAME, "ours").await.unwrap();
            assert_eq!(*api.records.lock(), before);
        }
    }
}

#[tokio::test]
async fn errors_say_what_to_do() {
    let api = Api::default();
    for (name, token, text) in [
        ("a.org", "revoked", "Invalid access token (code 9109); 'skep certificate dns add' needs"),
        ("b.org", "edit", "b.org is not active at Cloudflare"),
        ("c.org", "edit", "the token has no access to a zone c.org"),
    ] {
        let error = zone(&api, name, token).await.unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    let zone = zone(&api, "a.org", "read").await.unwrap();
    let client = Cloudflare { transport: &api, zone: &zone };
    let error = client.add(NAME, "ours").await.unwrap_err().to_string();
    assert!(error.contains("may edit the zone's DNS"), "{error}");

    *api.next.lock() = Some((502, "<html>"));
    let error = client.remove(NAME, "ours").await.unwrap_err().to_string();
    assert_eq!(error, "Cloudflare says: 502 Bad Gateway");
    *api.next.lock() = Some((429, r#"{"success":false,"errors":[{"code":971,"message":"wait"}]}"#));
    assert!(matches!(client.add(NAME, "ours").await, Err(HttpsError::Busy { seconds: 300, .. })));
}
