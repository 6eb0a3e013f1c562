//! The HTTP client of `instant-acme`. That library asks for a new nonce in each call, drops the
//! `Retry-After` of errors, and panics on two kinds of invalid answers. So each request passes
//! here.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{
    HeaderName, Method, Request, Response, StatusCode, Uri, header::RETRY_AFTER, response::Parts,
};
use http_body_util::BodyExt as _;
use instant_acme::{Account, AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use serde_json::Value;
use skep_proto::skep::AcmeAccount;

use super::pace::Pace;
use crate::{
    error::{HttpsError, Result, invalid, short},
    schedule::{DAY, HOUR, MINUTE},
    transport::{Internet, Transport, retry_seconds},
};

const REPLAY_NONCE: HeaderName = HeaderName::from_static("replay-nonce");
/// The longest retry delay that is accepted from the CA. Let's Encrypt's longest rate limit lasts a
/// week.
const RETRY_SECONDS_MAX: i64 = 7 * DAY;
/// How long one request waits for a busy CA. After that, the order is continued later.
const WAIT_SECONDS_MAX: i64 = 10;
/// The longest rate limit that is taken to mean only that the CA is busy. Let's Encrypt allows
/// another order every 36 s.
const BUSY_SECONDS_MAX: i64 = MINUTE;

/// An HTTP client for the CA. All its clones share one rate limit.
#[derive(Clone)]
pub struct Client {
    transport: Arc<dyn Transport>,
    pace: Arc<Pace>,
}

impl Client {
    pub fn new(transport: Arc<dyn Transport>) -> Client {
        Client { transport, pace: Arc::default() }
    }

    pub async fn of(account: &AcmeAccount) -> Result<Client> {
        if !account.directory.parse::<Uri>().is_ok_and(|uri| uri.scheme_str() == Some("https")) {
            return Err(invalid("the CA's directory must be an https URL"));
        }
        Ok(Client::new(Arc::new(Internet::new("the CA", &account.roots).await?)))
    }

    pub fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.clone()))
    }

    /// Repeats the request while the CA is busy for a moment. If the CA has used up its nonce, the
    /// library gets `badNonce` and signs it again.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let mut waited = 0;
        loop {
            match self.send_once(request.clone()).await {
                Err(HttpsError::Busy { seconds, .. }) if waited + seconds <= WAIT_SECONDS_MAX => {
                    waited += seconds;
                    self.pace.pause(Duration::from_secs(seconds.unsigned_abs()));
                }
                outcome => return outcome,
            }
        }
    }

    async fn send_once(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let asks_for_nonce = request.method() == Method::HEAD;
        if asks_for_nonce && let Some(nonce) = self.pace.spare_nonce().await {
            let mut response = Response::new(Bytes::new());
            response.headers_mut().insert(REPLAY_NONCE, nonce);
            return Ok(response);
        }
        self.pace.wait_for_turn().await;
        let (mut head, body) = self.transport.send(request).await.map_err(advised)?.into_parts();
        // After `badNonce`, the library must use the nonce of that answer. It sees no others, so
        // none is used twice.
        if !asks_for_nonce
            && head.status != StatusCode::BAD_REQUEST
            && let Some(nonce) = head.headers.remove(REPLAY_NONCE)
        {
            self.pace.keep_nonce(nonce);
        }
        check(&mut head, &body, SystemTime::now())?;
        Ok(Response::from_parts(head, body))
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, std::result::Result<BytesResponse, Error>> {
        let client = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let sent = client.send(Request::from_parts(head, body.to_bytes())).await;
            let (parts, body) = sent.map_err(|error| Error::Other(error.into()))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

fn check(head: &mut Parts, body: &[u8], now: SystemTime) -> Result<()> {
    let (status, delay) = (head.status, retry_seconds(&head.headers, now));
    let seconds = delay.unwrap_or(HOUR).clamp(0, RETRY_SECONDS_MAX);
    head.headers.insert(RETRY_AFTER, seconds.into());
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let detail = || json["detail"].as_str().map_or_else(|| status.to_string(), short);
    let is_refused = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
    if is_refused && seconds <= BUSY_SECONDS_MAX {
        Err(HttpsError::Busy { peer: "the CA", detail: detail(), seconds: seconds.max(1) })
    } else if status == StatusCode::SERVICE_UNAVAILABLE && delay.is_none() {
        Err(HttpsError::Busy { peer: "the CA", detail: detail(), seconds: WAIT_SECONDS_MAX / 2 })
    } else if status == StatusCode::TOO_MANY_REQUESTS || is_refused && delay.is_some() {
        Err(HttpsError::RateLimited { detail: with_wildcard_advice(detail()), seconds })
    } else if is_refused {
        Err(HttpsError::Unavailable(format!("the CA has failed: {}", detail())))
    } else if json.is_array()
        || json["newNonce"].as_str().is_some_and(|url| url.parse::<Uri>().is_err())
    {
        Err(invalid("the CA's directory is invalid"))
    } else {
        Ok(())
    }
}

/// Appends advice to use a wildcard if the error is Let's Encrypt's weekly limit for a domain. The
/// text is matched, because that limit has no error type of its own.
fn with_wildcard_advice(detail: String) -> String {
    if detail.starts_with("too many certificates") && !detail.contains("exact set") {
        detail + "; one wildcard serves many names, see 'skep certificate order --help'"
    } else {
        detail
    }
}

fn advised(error: HttpsError) -> HttpsError {
    match error {
        HttpsError::Unavailable(text) if text.contains("UnknownIssuer") => {
            HttpsError::Unavailable(text + "; a private CA needs --ca-file")
        }
        error => error,
    }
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
    fn a_short_delay_is_no_rate_limit() {
        for (status, header, seconds) in [(503, "0", 1), (503, "", 5), (500, "60", 60)] {
            let error = checked(status, header, r#"{"detail":"later"}"#).unwrap_err();
            assert_eq!(error, HttpsError::Busy { peer: "the CA", detail: "later".into(), seconds });
        }
    }

    #[test]
    fn answers_that_would_cause_a_panic_do_not_reach_the_library() {
        assert!(checked(200, "", r#"{"newNonce":"a b"}"#).is_err());
        assert_eq!(checked(200, &u64::MAX.to_string(), "").unwrap().headers[RETRY_AFTER], "3600");
    }
}
