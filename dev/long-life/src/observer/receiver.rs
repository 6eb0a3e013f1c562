//! Receives notifications, heartbeats, and the requests of each run of the job and of each web task
//! that starts.

use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use axum::{
    Json, Router,
    extract::{Path as UrlPath, State},
    routing::{get, post},
};
use serde_json::Value;
use tokio::net::TcpListener;

use super::Observer;
use crate::{
    record::{Dated, Fact, Message, Version},
    rules::list,
    workload::{EXIT_ANSWER, Service},
};

/// The server. It also writes each message to `messages.log`.
pub fn serve(
    listener: TcpListener,
    observer: Observer,
    logs: &Path,
) -> io::Result<impl Future<Output = io::Result<()>> + use<>> {
    let log = Arc::new(File::create(logs.join("messages.log"))?);
    let receive = move |State(observer), Json(body): Json<Value>| async move {
        let _ = writeln!(&*log, "{body}");
        message(&observer, body);
    };
    let router = Router::new()
        .route("/message", post(receive))
        .route("/heartbeat", get(heartbeat))
        .route("/job", get(job))
        .route("/start/{service}/{seconds}/{revision}/{secret}", get(start));
    Ok(axum::serve(listener, router.with_state(observer)).into_future())
}

fn message(observer: &Observer, body: Value) {
    if ["began", "ended", "improved"].iter().all(|field| list(&body, field).is_empty()) {
        return;
    }
    let [title, text] = ["title", "text"].map(|field| body[field].as_str().unwrap_or_default());
    observer.journal.note(format!("message: {title}\n{text}"));
    observer.journal.count("messages");
    observer.record.lock().messages.push(Message { received_at: SystemTime::now(), body });
}

async fn heartbeat(State(observer): State<Observer>) {
    observer.journal.count("heartbeats");
    observer.record.lock().heartbeats.push(SystemTime::now());
}

async fn start(
    State(observer): State<Observer>,
    UrlPath((name, seconds, revision, secret)): UrlPath<(String, u64, u64, String)>,
) -> &'static str {
    let Some(service) = Service::named(&name) else { return "" };
    let version = Version { revision, secret: secret.parse().ok() };
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let mut record = observer.record.lock();
    record.starts.push(Dated { service, version, at });
    let must_exit =
        service == Service::Blog && record.facts.holds(|fact| fact == Fact::BlogIsBroken);
    if must_exit { EXIT_ANSWER } else { "" }
}

async fn job(State(observer): State<Observer>) {
    observer.journal.count("runs of the job");
    observer.record.lock().job_ran_at = Some(SystemTime::now());
}
