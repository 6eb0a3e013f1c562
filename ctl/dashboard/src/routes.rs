//! The server: pages for everybody, and the swarm for those who are signed in.
//!
//! Nothing changes by a GET. Each request passes `guard` first; what is below `/api/` also needs a
//! session, which is a cookie.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use axum::{
    Extension, Json, Router,
    extract::{DefaultBodyLimit, Path, Request, State},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::StreamExt as _;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Deserialize;
use serde_json::json;
use skep_client::channel::Channel;
use tokio::{sync::Semaphore, task::JoinSet};
use tower::ServiceExt as _;

use crate::{
    access::{Access, Sessions},
    allowed::{Verdict, verdict},
    assets,
    command::{Skep, Uploads},
    guard::{self, Hosts},
    live::Live,
    logs,
    reply::{READ_ONLY, Refusal, event_stream},
    sign_in::{self, Browser},
    terminal::{self, Terminals},
};

/// The largest body of a request.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The largest body of a request to run a command with its files, which only a session can send.
const COMMAND_BYTES_MAX: usize = 8 << 20;
/// Streams at once, of changes, logs and terminals together.
const STREAMS_MAX: usize = 256;

/// The dashboard's configuration.
pub struct Options {
    pub access: Access,
    /// The host names that it accepts.
    pub hosts: Hosts,
    /// Whether commands that change the swarm are refused.
    pub read_only: bool,
    /// Runs the commands of pages.
    pub skep: Skep,
}

pub struct Inner {
    pub channel: Channel,
    /// The rows that sessions of the link or the password share. `None` if there are no such
    /// sessions.
    live: Option<Live>,
    pub sessions: Sessions,
    pub hosts: Hosts,
    pub read_only: bool,
    skep: Skep,
    /// Limits the number of concurrent streams to browsers. Each holds one permit.
    pub streams: Arc<Semaphore>,
    pub terminals: Terminals,
    _tasks: JoinSet<()>,
}

/// The state that all handlers share.
pub type Context = Arc<Inner>;

/// The dashboard of one swarm. Cheap to clone; it follows the swarm until the last clone is
/// dropped.
#[derive(Clone)]
pub struct Dashboard {
    context: Context,
    router: Router,
}

impl Dashboard {
    /// Begins to follow the swarm of the daemon behind `channel`.
    pub fn start(channel: impl Into<Channel>, options: Options) -> Dashboard {
        let (channel, mut tasks) = (channel.into(), JoinSet::new());
        let context = Arc::new(Inner {
            live: (!matches!(options.access, Access::Users))
                .then(|| Live::start(channel.clone(), &mut tasks)),
            channel,
            sessions: Sessions::new(options.access),
            hosts: options.hosts,
            read_only: options.read_only,
            skep: options.skep,
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            terminals: Terminals::default(),
            _tasks: tasks,
        });
        let router = Router::new()
            .route(
                "/api/session",
                get(sign_in::describe).post(sign_in::sign_in).delete(sign_in::sign_out),
            )
            .route("/api/session/provider", post(sign_in::begin))
            .route("/api/live", get(changes))
            .route("/api/logs", get(logs::follow))
            .route("/api/run", post(run).layer(DefaultBodyLimit::max(COMMAND_BYTES_MAX)))
            .route("/api/terminal", post(terminal::open))
            .route("/api/terminal/input", post(terminal::input))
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
        let mut response = match self.admit(request) {
            Ok(request) => self.router.oneshot(request).await?,
            Err(refusal) => refusal.into_response(),
        };
        for (name, value) in guard::HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        let no_store = HeaderValue::from_static("no-store");
        response.headers_mut().entry(header::CACHE_CONTROL).or_insert(no_store);
        Ok(response)
    }

    fn admit(&self, request: Request) -> Result<Request, Refusal> {
        let (mut head, body) = request.into_parts();
        if guard::is_link_to_page(&head.method, head.uri.path(), &head.headers) {
            head.headers.remove("sec-fetch-site");
        }
        let hosts = &self.context.hosts;
        let browser = Browser::new(
            &self.context,
            guard::check(hosts, &head.method, &head.headers)?,
            hosts.browser(&head),
            &head.headers,
        );
        let path = head.uri.path();
        if path.starts_with("/api/")
            && !["/api/session", "/api/session/provider"].contains(&path)
            && !browser.is_signed_in()
        {
            return Err(Refusal(StatusCode::UNAUTHORIZED, "sign in first"));
        }
        head.extensions.insert(browser);
        Ok(Request::from_parts(head, body))
    }
}

#[derive(Deserialize)]
struct Position {
    /// The last event that the page received before it reopened the stream.
    #[serde(default)]
    after: String,
}

async fn changes(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    axum::extract::Query(position): axum::extract::Query<Position>,
    headers: HeaderMap,
) -> Response {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let shared = || Some((context.live.clone()?, Default::default()));
    let Some((live, ended)) = browser.user.map(|user| user.live()).or_else(shared) else {
        return unknown().await.into_response();
    };
    event_stream(
        &context.streams,
        live.stream(Some(last.unwrap_or(&position.after))).take_until(ended.cancelled_owned()),
    )
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Command {
    Words(Vec<String>),
    /// The contents are in Base64.
    WithFiles {
        words: Vec<String>,
        files: BTreeMap<String, String>,
    },
}

async fn run(
    State(context): State<Context>,
    Extension(browser): Extension<Browser>,
    Json(command): Json<Command>,
) -> Response {
    let (words, files) = match command {
        Command::Words(words) => (words, BTreeMap::new()),
        Command::WithFiles { words, files } => (words, files),
    };
    let decoded = |(name, content)| Some((name, BASE64_STANDARD.decode(content).ok()?.into()));
    let Some(uploads) = files.into_iter().map(decoded).collect::<Option<Uploads>>() else {
        return Refusal(StatusCode::BAD_REQUEST, "a file is not in Base64").into_response();
    };
    match verdict(&words) {
        Verdict::Refused => {
            let why = "pages cannot run this command; run it in a terminal";
            return Refusal(StatusCode::FORBIDDEN, why).into_response();
        }
        Verdict::Changes if context.read_only => return READ_ONLY.into_response(),
        Verdict::Changes | Verdict::Reads => {}
    }
    match context.skep.run_for(words, uploads, browser.on_behalf_of()).await {
        Ok(printed) => Json(printed).into_response(),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, Json(json!({ "error": error.to_string() })))
                .into_response()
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
