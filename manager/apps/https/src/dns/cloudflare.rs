//! Version 4 of Cloudflare's API, with a token.

use std::time::SystemTime;

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Response, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use serde_json::{Value, json};
use skep_proto::skep::DnsZone;

use super::{TTL, locate::domain_name};
use crate::{
    HttpsError,
    error::{Result, invalid, short},
    schedule::{HOUR, MINUTE},
    transport::{Transport, retry_seconds},
};

const API: &str = "https://api.cloudflare.com/client/v4";
/// The most that the list of zones allows.
const PAGE_SIZE: usize = 50;
/// The maximum number of pages to read of a list. Each list is filtered by a name, so it is short.
const PAGES_MAX: u64 = 20;
/// The error codes "record already exists", "identical record already exists" and "record does not
/// exist".
const EXISTS: [u64; 2] = [81057, 81058];
const IS_GONE: [u64; 1] = [81044];
/// The length of Cloudflare's rate limit window.
const LIMIT_SECONDS: i64 = 5 * MINUTE;

pub struct Cloudflare<'a> {
    pub transport: &'a dyn Transport,
    pub zone: &'a DnsZone,
}

impl Cloudflare<'_> {
    /// Looks up the zone at Cloudflare, and returns it with its ID and name servers filled in.
    pub async fn complete(&self) -> Result<DnsZone> {
        let name = &self.zone.name;
        let mut found = self.list(&format!("/zones?name={name}")).await?;
        found.retain(|zone| zone["name"] == name.as_str());
        // Another account can have a copy that no resolver asks.
        let Some(active) = found.iter().find(|zone| zone["status"] == "active") else {
            return Err(invalid(if found.is_empty() {
                format!("the token has no access to a zone {name}; check its zone resources")
            } else {
                format!("{name} is not active at Cloudflare; point its name servers there")
            }));
        };
        let servers = active["name_servers"].as_array().into_iter().flatten();
        Ok(DnsZone {
            cloudflare_id: id(active)?.to_owned(),
            name_servers: servers.filter_map(|server| domain_name(server.as_str()?)).collect(),
            ..self.zone.clone()
        })
    }

    pub async fn add(&self, name: &str, value: &str) -> Result<()> {
        let content = format!("\"{value}\"");
        let record = json!({ "type": "TXT", "name": name, "content": content, "ttl": TTL });
        self.call(Method::POST, &self.records(), record.to_string(), &EXISTS).await.map(drop)
    }

    pub async fn remove(&self, name: &str, value: &str) -> Result<()> {
        let records = self.records();
        for record in self.list(&format!("{records}?type=TXT&name.exact={name}")).await? {
            let content = record["content"].as_str().map(|text| text.trim_matches('"'));
            if record["name"] == name && content == Some(value) {
                let path = format!("{records}/{}", id(&record)?);
                self.call(Method::DELETE, &path, String::new(), &IS_GONE).await?;
            }
        }
        Ok(())
    }

    fn records(&self) -> String {
        format!("/zones/{}/dns_records", self.zone.cloudflare_id)
    }

    async fn list(&self, path: &str) -> Result<Vec<Value>> {
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let path = format!("{path}&per_page={PAGE_SIZE}&page={page}");
            let answer = self.call(Method::GET, &path, String::new(), &[]).await?;
            let results = answer["result"].as_array().map_or(&[][..], Vec::as_slice);
            all.extend_from_slice(results);
            let pages = answer["result_info"]["total_pages"].as_u64();
            if results.is_empty() || pages.is_some_and(|pages| page >= pages) {
                return Ok(all);
            }
        }
        Err(invalid("Cloudflare has too many TXT records of that name; remove the old ones"))
    }

    /// Calls Cloudflare's API. Errors whose codes are in `harmless` count as success.
    async fn call(
        &self,
        method: Method,
        path: &str,
        body: String,
        harmless: &[u64],
    ) -> Result<Value> {
        let mut token = HeaderValue::from_bytes(&[b"Bearer ", &self.zone.secret[..]].concat())
            .map_err(|_| invalid("the token has invalid characters"))?;
        token.set_sensitive(true);
        let request = Request::builder()
            .method(method)
            .uri(format!("{API}{path}"))
            .header(AUTHORIZATION, token)
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(body))
            .map_err(invalid)?;
        checked(&self.transport.send(request).await?, harmless)
    }
}

fn checked(response: &Response<Bytes>, harmless: &[u64]) -> Result<Value> {
    let answer: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let (status, error) = (response.status(), &answer["errors"][0]);
    let code = error["code"].as_u64();
    if answer["success"] == true || code.is_some_and(|code| harmless.contains(&code)) {
        return Ok(answer);
    }
    let detail = match error["message"].as_str().zip(code) {
        Some((message, code)) => format!("{} (code {code})", short(message)),
        None => status.to_string(),
    };
    if status == StatusCode::TOO_MANY_REQUESTS {
        let seconds = retry_seconds(response.headers(), SystemTime::now());
        let seconds = seconds.unwrap_or(LIMIT_SECONDS).clamp(1, HOUR);
        return Err(HttpsError::Busy { peer: "Cloudflare", detail, seconds });
    }
    let advice = if status.is_client_error() {
        "; 'skep certificate dns add' needs an API token that may edit the zone's DNS"
    } else {
        ""
    };
    Err(HttpsError::Unavailable(format!("Cloudflare says: {detail}{advice}")))
}

/// Returns the ID of an object. Accepts only letters and digits, because the ID goes into URLs.
fn id(object: &Value) -> Result<&str> {
    let is_plain =
        |id: &&str| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    object["id"].as_str().filter(is_plain).ok_or_else(|| invalid("Cloudflare's answer has no ID"))
}
