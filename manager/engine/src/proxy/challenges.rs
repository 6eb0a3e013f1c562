//! Answers the open HTTP-01 challenges.

use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use axum::{extract::Request, response::IntoResponse as _};
use http::StatusCode;
use parking_lot::Mutex;
use skep_objects::https::CHALLENGE_PATH;
use tokio::{net::TcpListener, time::Instant};
use tokio_util::sync::CancellationToken;

/// A challenge is kept for this long after its last mention, because a new leader first has to
/// ask the CA for it.
const RETENTION: Duration = Duration::from_secs(60);

/// The answers by token. Cheap to clone.
#[derive(Clone, Default)]
pub struct Challenges(Arc<Mutex<BTreeMap<String, (String, Instant)>>>);

impl Challenges {
    pub fn add(&self, open: BTreeMap<String, String>) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        all.retain(|_, (_, at)| now - *at < RETENTION);
        all.extend(open.into_iter().map(|(token, answer)| (token, (answer, now))));
    }

    /// Serves the answers to HTTP challenges on `listener`. Never returns, and is safe to drop.
    pub async fn serve(self, listener: TcpListener) {
        let respond = move |request: Request| {
            let token = request.uri().path().strip_prefix(CHALLENGE_PATH);
            let answer = token.and_then(|token| Some(self.0.lock().get(token)?.0.clone()));
            ready(Ok(answer.ok_or(StatusCode::NOT_FOUND).into_response()))
        };
        skep_listener::serve_with(respond, listener, CancellationToken::new()).await;
    }
}
