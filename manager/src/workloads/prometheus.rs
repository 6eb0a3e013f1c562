//! Instant queries at a Prometheus, for the gates of canaries.

use std::{error::Error, sync::Arc, time::Duration};

use http_body_util::{BodyExt as _, Limited};
use reqwest::{Client, Url, redirect::Policy};
use serde_json::Value;
use skep_objects::quote::bare;
use skep_orchestrator::MetricQuery;

/// Timeout of a query. The next one follows after the same time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest response; a few thousand series.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Evaluates queries over HTTP.
pub fn queries() -> MetricQuery {
    Arc::new(|url, query| Box::pin(async move { evaluate(&url, &query).await }))
}

/// The endpoint for queries of the Prometheus at `base`; `None` if that is not an HTTP URL.
pub fn query_url(base: &str) -> Option<Url> {
    let mut url = Url::parse(base).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    url.path_segments_mut().ok()?.pop_if_empty().extend(["api", "v1", "query"]);
    Some(url)
}

/// Errors never contain the URL, which may have a password.
async fn evaluate(base: &str, query: &str) -> Result<Vec<f64>, String> {
    let mut url = query_url(base).ok_or("the URL of Prometheus is invalid")?;
    url.query_pairs_mut().append_pair("query", query);
    let mut client = Client::builder().no_proxy().redirect(Policy::none()).timeout(QUERY_TIMEOUT);
    if url.scheme() == "http" {
        // The machine may have no CA certificates.
        client = client.tls_certs_only([]);
    }
    let client =
        tokio::task::spawn_blocking(|| client.build()).await.map_err(|error| error.to_string())?;
    let failed = |error: reqwest::Error| unreachable(&error.without_url());
    let response = client.map_err(failed)?.get(url).send().await.map_err(failed)?;
    let (head, body) = http::Response::from(response).into_parts();
    let body =
        Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| unreachable(&*error))?;
    match serde_json::from_slice(&body.to_bytes()) {
        Ok(answer) => values(&answer),
        Err(_) => Err(format!("the response with status {} is not one of Prometheus", head.status)),
    }
}

fn unreachable(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    format!("the request to Prometheus failed: {}", bare(&error.to_string()))
}

fn values(answer: &Value) -> Result<Vec<f64>, String> {
    if let Some(error) = answer["error"].as_str() {
        return Err(format!("Prometheus refused it: {}", bare(error)));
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
    values.ok_or_else(|| "the result is neither a number nor an instant vector".to_owned())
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
            Err("Prometheus refused it: parse error".into())
        );
    }

    #[test]
    fn the_url_may_have_a_path() {
        assert_eq!(
            query_url("https://host/metrics/").unwrap().as_str(),
            "https://host/metrics/api/v1/query"
        );
        assert_eq!(query_url("prometheus:9090"), None);
    }
}
