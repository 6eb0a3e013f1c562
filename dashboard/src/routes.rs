//! The server: pages for everybody, and the swarm for those who are signed in.
//!
//! Nothing changes by a GET. Each request passes `guard` first; what is below `/api/` also needs a session, which is a cookie.

use std::{convert::Infallible, sync::Arc, time::Instant};

use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use http::{HeaderMap, HeaderValue, StatusCode, header, uri::Authority};
use serde::Deserialize;
use serde_json::json;
use skep_client::backend::Backend;
use tokio::{sync::Semaphore, task::JoinSet};
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::{
    access::{Access, Sessions, SignInError},
    assets,
    command::{Skep, Verdict, verdict},
    guard::{self, Hosts},
    live::Live,
    logs,
    reply::{Refusal, event_stream},
};

/// The largest body of a request.
const BODY_BYTES_MAX: usize = 64 << 10;
/// Streams at once, of changes and logs together.
const STREAMS_MAX: usize = 256;

/// The dashboard's configuration.
pub struct Options {
    /// How people sign in.
    pub access: Access,
    /// The host names that it accepts.
    pub hosts: Hosts,
    /// Whether commands that change the swarm are refused.
    pub read_only: bool,
    /// Runs the commands of pages.
    pub skep: Skep,
}

pub struct Inner {
    pub backend: Backend,
    live: Live,
    sessions: Sessions,
    hosts: Hosts,
    read_only: bool,
    skep: Skep,
    /// Permits for streams.
    pub streams: Arc<Semaphore>,
    _tasks: JoinSet<()>,
}

/// What all handlers share.
pub type Context = Arc<Inner>;

/// The dashboard of one swarm. Cheap to clone; it follows the swarm until the last clone is dropped.
#[derive(Clone)]
pub struct Dashboard {
    context: Context,
    router: Router,
}

impl Dashboard {
    /// Begins to follow the swarm of the daemon behind `channel`.
    pub fn start(channel: Channel, options: Options) -> Dashboard {
        let mut tasks = JoinSet::new();
        let context = Arc::new(Inner {
            backend: Backend::new(channel.clone()),
            live: Live::start(channel, &mut tasks),
            sessions: Sessions::new(options.access),
            hosts: options.hosts,
            read_only: options.read_only,
            skep: options.skep,
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            _tasks: tasks,
        });
        let router = Router::new()
            .route("/api/session", get(session).post(sign_in).delete(sign_out))
            .route("/api/live", get(changes))
            .route("/api/logs", get(logs::follow))
            .route("/api/run", post(run))
            .route("/api/{*rest}", get(unknown).post(unknown))
            .route("/web/{*name}", get(asset))
            // Each page has a path of its own, and all are made of the same file.
            .fallback(get(page))
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .with_state(Arc::clone(&context));
        Dashboard { context, router }
    }

    /// Answers one request. Refusals are answers too.
    pub async fn answer(self, request: Request) -> Result<Response, Infallible> {
        let mut response = match self.admit(&request) {
            Ok(()) => self.router.oneshot(request).await?,
            Err(refusal) => refusal.into_response(),
        };
        for (name, value) in guard::HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        let no_store = HeaderValue::from_static("no-store");
        response.headers_mut().entry(header::CACHE_CONTROL).or_insert(no_store);
        Ok(response)
    }

    fn admit(&self, request: &Request) -> Result<(), Refusal> {
        let host = guard::check(&self.context.hosts, request.method(), request.headers())?;
        let path = request.uri().path();
        if !path.starts_with("/api/") || path == "/api/session" {
            return Ok(());
        }
        match own_session(&self.context, &host, request.headers()) {
            Some(_) => Ok(()),
            None => Err(Refusal(StatusCode::UNAUTHORIZED, "sign in first")),
        }
    }
}

/// The name of the cookie. Browsers send cookies to all ports of a host, and each dashboard needs its own.
fn cookie_name(host: &Authority) -> String {
    format!("skep-{}", host.port_u16().unwrap_or_default())
}

/// The secret of the request's session, if there is such a session.
fn own_session<'h>(context: &Inner, host: &Authority, headers: &'h HeaderMap) -> Option<&'h str> {
    let name = cookie_name(host);
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let pairs = cookies.flat_map(|cookies| cookies.split(';')).filter_map(|c| c.split_once('='));
    let (_, secret) = pairs.into_iter().find(|(key, _)| key.trim() == name)?;
    context.sessions.is_signed_in(secret, Instant::now()).then_some(secret)
}

/// A cookie that is sent with requests of our own pages only, and that scripts cannot read.
fn cookie(context: &Inner, host: &Authority, secret: &str, seconds: u32) -> HeaderValue {
    let secure = if context.hosts.scheme() == "https" { "; Secure" } else { "" };
    let name = cookie_name(host);
    let text =
        format!("{name}={secret}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    // Our own text: a port, and the letters of a token.
    HeaderValue::from_str(&text).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// Seconds until a browser forgets its session; the server forgets one that is idle long before.
const COOKIE_SECONDS: u32 = 365 * 24 * 3600;

/// The host was checked before.
fn host(headers: &HeaderMap) -> Option<Authority> {
    headers.get(header::HOST)?.to_str().ok()?.parse().ok()
}

async fn session(State(context): State<Context>, headers: HeaderMap) -> Response {
    let is_signed_in =
        host(&headers).is_some_and(|host| own_session(&context, &host, &headers).is_some());
    Json(json!({
        "signedIn": is_signed_in,
        "password": context.sessions.has_password(),
        "readOnly": context.read_only,
        "version": env!("CARGO_PKG_VERSION"),
    }))
    .into_response()
}

#[derive(Deserialize)]
struct Credentials {
    /// The password, or the token of a link.
    secret: String,
}

async fn sign_in(
    State(context): State<Context>,
    headers: HeaderMap,
    Json(given): Json<Credentials>,
) -> Response {
    let Some(host) = host(&headers) else { return StatusCode::BAD_REQUEST.into_response() };
    match context.sessions.sign_in(&given.secret, Instant::now()) {
        Ok(secret) => {
            let cookie = cookie(&context, &host, &secret, COOKIE_SECONDS);
            (StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response()
        }
        Err(SignInError::Wrong(why)) => Refusal(StatusCode::UNAUTHORIZED, why).into_response(),
        Err(SignInError::TooSoon(why)) => {
            Refusal(StatusCode::TOO_MANY_REQUESTS, why).into_response()
        }
    }
}

async fn sign_out(State(context): State<Context>, headers: HeaderMap) -> Response {
    let Some(host) = host(&headers) else { return StatusCode::BAD_REQUEST.into_response() };
    if let Some(secret) = own_session(&context, &host, &headers) {
        context.sessions.sign_out(secret);
    }
    (StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie(&context, &host, "", 0))]).into_response()
}

#[derive(Deserialize)]
struct Position {
    /// The last event of a page that opened the stream anew itself.
    #[serde(default)]
    after: String,
}

async fn changes(
    State(context): State<Context>,
    axum::extract::Query(position): axum::extract::Query<Position>,
    headers: HeaderMap,
) -> Response {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let frames = context.live.stream(Some(last.unwrap_or(&position.after)));
    event_stream(&context.streams, frames)
}

async fn run(State(context): State<Context>, Json(words): Json<Vec<String>>) -> Response {
    match verdict(&words) {
        Verdict::Refused => {
            let why = "pages cannot run this command; run it in a terminal";
            return Refusal(StatusCode::FORBIDDEN, why).into_response();
        }
        Verdict::Changes if context.read_only => {
            let why = "this dashboard is read-only";
            return Refusal(StatusCode::FORBIDDEN, why).into_response();
        }
        Verdict::Changes | Verdict::Reads => {}
    }
    match context.skep.run(words).await {
        Ok(printed) => Json(printed).into_response(),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, Json(json!({ "error": error }))).into_response()
        }
    }
}

async fn unknown() -> Refusal {
    Refusal(StatusCode::NOT_FOUND, "not found")
}

async fn asset(Path(name): Path<String>, headers: HeaderMap) -> Response {
    match assets::find(&name) {
        Some(asset) => asset.answer(&headers),
        None => unknown().await.into_response(),
    }
}

async fn page(headers: HeaderMap) -> Response {
    assets::INDEX.answer(&headers)
}
