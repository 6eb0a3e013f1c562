//! Instant queries at a Prometheus, for the gates of canaries.

use std::{error::Error, fmt::Display, sync::Arc, time::Duration};

use http_body_util::{BodyExt as _, Limited};
use reqwest::{Client, RequestBuilder, Url, redirect::Policy};
use serde_json::Value;
use skep_input::InvalidValue;
use skep_objects::quote::bare;
use skep_orchestrator::{MetricQuery, QueryError};
use skep_proto::swarmkit::Secret;
use skep_store::{By, Store};

/// Timeout of a query. The next one follows after the same time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest response; a few thousand series.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The secret with the credentials for Prometheus: `USER:PASSWORD`, or a bearer token.
const CREDENTIALS_SECRET: &str = "skep-prometheus";

/// Evaluates queries over HTTP, with the credentials in this store.
pub fn queries(store: Store) -> MetricQuery {
    Arc::new(move |url, query| {
        let secret =
            store.view().find_one::<Secret>(By::Name(CREDENTIALS_SECRET.to_owned())).cloned();
        Box::pin(async move {
            let credentials = secret.as_ref().and_then(|secret| secret.spec.as_ref());
            evaluate(&url, &query, credentials.map(|spec| &*spec.data)).await
        })
    })
}

/// Builds the URL of the query endpoint of the Prometheus at `base`. The error says what to write
/// instead.
pub fn query_url(base: &str) -> Result<Url, InvalidValue> {
    let expected = || InvalidValue::new("write a URL such as http://127.0.0.1:9090");
    let url = Url::parse(base).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let mut url = url.ok_or_else(expected)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(InvalidValue::new(format!(
            "everybody who can inspect the swarm can read this URL; put USER:PASSWORD into a secret named {CREDENTIALS_SECRET}"
        )));
    }
    url.path_segments_mut().map_err(|()| expected())?.pop_if_empty().extend(["api", "v1", "query"]);
    Ok(url)
}

fn authenticated(
    request: RequestBuilder,
    credentials: Option<&[u8]>,
) -> Result<RequestBuilder, QueryError> {
    let Some(credentials) = credentials else { return Ok(request) };
    let text = skep_input::decode(credentials)
        .map_err(|error| failed(format_args!("secret {CREDENTIALS_SECRET}: {error}")))?;
    Ok(match text.trim().split_once(':') {
        Some((user, password)) => request.basic_auth(user, Some(password)),
        None => request.bearer_auth(text.trim()),
    })
}

async fn evaluate(
    base: &str,
    query: &str,
    credentials: Option<&[u8]>,
) -> Result<Vec<f64>, QueryError> {
    let mut url = query_url(base).map_err(failed)?;
    url.query_pairs_mut().append_pair("query", query);
    let mut client = Client::builder().no_proxy().redirect(Policy::none()).timeout(QUERY_TIMEOUT);
    if url.scheme() == "http" {
        // The machine may have no CA certificates.
        client = client.tls_certs_only([]);
    }
    let client = tokio::task::spawn_blocking(|| client.build()).await.map_err(failed)?;
    let no_answer = |error: reqwest::Error| unreachable(&error.without_url());
    let request = authenticated(client.map_err(no_answer)?.get(url), credentials)?;
    let response = request.send().await.map_err(no_answer)?;
    if response.status() == http::StatusCode::UNAUTHORIZED {
        return Err(QueryError::Failed(format!(
            "Prometheus needs valid credentials; put USER:PASSWORD into a secret named {CREDENTIALS_SECRET}"
        )));
    }
    let (head, body) = http::Response::from(response).into_parts();
    let body =
        Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| unreachable(&*error))?;
    match serde_json::from_slice(&body.to_bytes()) {
        Ok(answer) => values(&answer),
        Err(_) => Err(QueryError::Failed(format!(
            "the response with status {} is not one of Prometheus",
            head.status
        ))),
    }
}

fn failed(why: impl Display) -> QueryError {
    QueryError::Failed(why.to_string())
}

fn unreachable(mut error: &(dyn Error + 'static)) -> QueryError {
    while let Some(source) = error.source() {
        error = source;
    }
    failed(format_args!("the request to Prometheus failed: {}", bare(&error.to_string())))
}

fn values(answer: &Value) -> Result<Vec<f64>, QueryError> {
    if let Some(error) = answer["error"].as_str() {
        return Err(QueryError::Failed(format!("Prometheus refused it: {}", bare(error))));
    }
    if let Some(why) = incompleteness(answer) {
        return Err(QueryError::Failed(format!("the answer is incomplete: {}", bare(why))));
    }
    // A sample is its time, and its value as a string.
    let value = |sample: &Value| sample[1].as_str()?.parse().ok();
    let result = &answer["data"]["result"];
    let values = match (answer["data"]["resultType"].as_str(), result.as_array()) {
        (Some("scalar"), _) => value(result).map(|value| vec![value]),
        (Some("vector"), Some(series)) => {
            series.iter().map(|series| value(&series["value"])).collect()
        }
        _ => None,
    };
    values.ok_or_else(|| failed("the result is neither a number nor an instant vector"))
}

/// Returns why a response may lack series, such as a remote store that did not respond. Remarks on
/// the query itself are also sent as warnings, and do not count.
fn incompleteness(answer: &Value) -> Option<&str> {
    let mut warnings =
        answer["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let is_partial = answer["isPartial"].as_bool() == Some(true);
    let warning = warnings.find(|warning| !warning.starts_with("PromQL "));
    warning.or(is_partial.then_some("the server marks it as partial"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_and_vectors_are_read() {
        let answer = |kind: &str, result: Value| {
            values(&json!({ "data": { "resultType": kind, "result": result } }))
        };
        assert_eq!(answer("scalar", json!([1.5, "0.25"])), Ok(vec![0.25]));
        assert_eq!(
            answer("vector", json!([{ "value": [1, "1"] }, { "value": [1, "+Inf"] }])),
            Ok(vec![1.0, f64::INFINITY])
        );
        assert_eq!(answer("vector", json!([])), Ok(vec![]));
        assert!(answer("vector", json!([{ "value": [1, "NaN"] }])).unwrap()[0].is_nan());
        assert!(answer("matrix", json!([])).is_err());
        assert_eq!(
            values(&json!({ "error": "parse error" })),
            Err(failed("Prometheus refused it: parse error"))
        );
    }

    #[test]
    fn a_partial_answer_has_no_values() {
        let with = |key: &str, value: Value| {
            values(&json!({ "data": { "resultType": "scalar", "result": [1, "0"] }, key: value }))
        };
        assert_eq!(
            with("warnings", json!(["store 2 is down"])),
            Err(failed("the answer is incomplete: store 2 is down"))
        );
        assert!(with("isPartial", json!(true)).is_err());
        assert_eq!(with("isPartial", json!(false)), Ok(vec![0.0]));
        assert_eq!(with("warnings", json!(["PromQL info: not a counter"])), Ok(vec![0.0]));
    }

    #[test]
    fn the_url_may_have_a_path() {
        assert_eq!(
            query_url("https://host/metrics/").unwrap().as_str(),
            "https://host/metrics/api/v1/query"
        );
        assert!(query_url("prometheus:9090").is_err());
    }

    #[test]
    fn credentials_come_from_a_secret_and_not_from_the_url() {
        let refusal = query_url("https://ops:hunter2@host").unwrap_err().to_string();
        assert!(refusal.contains(CREDENTIALS_SECRET) && !refusal.contains("hunter2"), "{refusal}");
        let header = |secret: &[u8]| {
            let request = Client::builder().tls_certs_only([]).build().unwrap().get("http://host");
            authenticated(request, Some(secret)).unwrap().build().unwrap().headers()["authorization"].clone()
        };
        assert_eq!(header(b"\xef\xbb\xbfops:a:b\r\n"), "Basic b3BzOmE6Yg==");
        assert_eq!(header(b"token\n"), "Bearer token");
    }
}
