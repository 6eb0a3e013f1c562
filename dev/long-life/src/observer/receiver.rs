//! Receives notifications, heartbeats, and the request of each run of the job.

use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
    sync::Arc,
    time::SystemTime,
};

use axum::{
    Json, Router,
    extract::State,
    routing::{get, post},
};
use serde_json::Value;
use tokio::net::TcpListener;

use super::Observer;
use crate::record::Message;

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
        .route("/job", get(job));
    Ok(axum::serve(listener, router.with_state(observer)).into_future())
}

fn message(observer: &Observer, body: Value) {
    if body["began_count"] == 0 && body["ended_count"] == 0 {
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

async fn job(State(observer): State<Observer>) {
    observer.journal.count("runs of the job");
    observer.record.lock().job_ran_at = Some(SystemTime::now());
}
