//! The HTTP client of `instant-acme`. That library drops the `Retry-After` of errors, and panics on
//! two kinds of invalid answers, so each answer is checked here.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode, Uri, header::RETRY_AFTER, response::Parts};
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use reqwest::{Certificate, redirect::Policy};
use serde_json::Value;
use skep_proto::skep::AcmeAccount;

use super::{cause, short};
use crate::{
    error::{HttpsError, Result, invalid},
    schedule::{DAY, HOUR},
};

/// Shorter than the timeout of a command.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// A chain has a few KiB.
const BODY_BYTES_MAX: usize = 256 << 10;
/// Let's Encrypt's longest limit lasts a week.
const RETRY_SECONDS_MAX: i64 = 7 * DAY;

struct Client(reqwest::Client);

pub async fn builder(account: &AcmeAccount) -> Result<AccountBuilder> {
    if !account.directory.parse::<Uri>().is_ok_and(|uri| uri.scheme_str() == Some("https")) {
        return Err(invalid("the CA's directory must be an https URL"));
    }
    let mut builder = reqwest::Client::builder()
        .https_only(true)
        .redirect(Policy::none())
        .timeout(REQUEST_TIMEOUT);
    if !account.roots.is_empty() {
        let roots = Certificate::from_pem_bundle(account.roots.as_bytes())
            .ok()
            .filter(|roots| !roots.is_empty());
        builder = builder.tls_certs_only(
            roots.ok_or_else(|| invalid("the CA's root is not a certificate in PEM form"))?,
        );
    }
    // This reads the CAs of the machine.
    let built = skep_host::spawn_blocking(|| builder.build()).await.map_err(invalid)?;
    Ok(Account::builder_with_http(Box::new(Client(built.map_err(|error| unreachable(&error))?))))
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, std::result::Result<BytesResponse, Error>> {
        let sent = send(self.0.clone(), request);
        Box::pin(async { sent.await.map_err(|error| Error::Other(error.into())) })
    }
}

async fn send(
    client: reqwest::Client,
    request: Request<BodyWrapper<Bytes>>,
) -> Result<BytesResponse> {
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await;
    let request = client
        .request(head.method, head.uri.to_string())
        .headers(head.headers)
        .body(body.to_bytes());
    let response = request.send().await.map_err(|error| unreachable(&error))?;
    let (mut parts, body) = http::Response::from(response).into_parts();
    let body = Limited::new(body, BODY_BYTES_MAX)
        .collect()
        .await
        .map_err(|error| unreachable(&*error))?
        .to_bytes();
    check(&mut parts, &body, SystemTime::now())?;
    Ok(BytesResponse { parts, body: Box::new(body) })
}

fn check(head: &mut Parts, body: &[u8], now: SystemTime) -> Result<()> {
    let (status, delay) = (head.status, retry_seconds(head, now));
    let seconds = delay.unwrap_or(HOUR).clamp(0, RETRY_SECONDS_MAX);
    head.headers.insert(RETRY_AFTER, seconds.into());
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let detail = || json["detail"].as_str().map_or_else(|| status.to_string(), short);
    if status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error() && delay.is_some() {
        Err(HttpsError::RateLimited { detail: detail(), seconds })
    } else if status.is_server_error() {
        Err(HttpsError::Unavailable(format!("the CA has failed: {}", detail())))
    } else if json.is_array()
        || json["newNonce"].as_str().is_some_and(|url| url.parse::<Uri>().is_err())
    {
        Err(invalid("the CA's directory is invalid"))
    } else {
        Ok(())
    }
}

fn retry_seconds(head: &Parts, now: SystemTime) -> Option<i64> {
    let text = head.headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().ok().or_else(|| {
        Some(crate::seconds(httpdate::parse_http_date(text).ok()?) - crate::seconds(now))
    })
}

fn unreachable(error: &(dyn std::error::Error + 'static)) -> HttpsError {
    let cause = cause(error);
    let advice =
        if cause.contains("UnknownIssuer") { "; a private CA needs --ca-file" } else { "" };
    HttpsError::Unavailable(format!("the leader cannot reach the CA: {cause}{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(status: u16, retry_after: &str, body: &str) -> Result<Parts> {
        let response = http::Response::builder().status(status).header(RETRY_AFTER, retry_after);
        let (mut head, ()) = response.body(()).unwrap().into_parts();
        check(&mut head, body.as_bytes(), SystemTime::UNIX_EPOCH).map(|()| head)
    }

    #[test]
    fn a_rate_limit_has_its_end() {
        for (header, seconds) in [("90", 90), ("Fri, 02 Jan 1970 00:00:00 GMT", DAY), ("", HOUR)] {
            let error = checked(429, header, r#"{"detail":"too many"}"#).unwrap_err();
            assert_eq!(error, HttpsError::RateLimited { detail: "too many".into(), seconds });
        }
    }

    #[test]
    fn answers_that_would_cause_a_panic_do_not_reach_the_library() {
        assert!(checked(200, "", r#"{"newNonce":"a b"}"#).is_err());
        assert_eq!(checked(200, &u64::MAX.to_string(), "").unwrap().headers[RETRY_AFTER], "3600");
    }
}
