//! An engine that has only volumes, in a temporary folder. It forgets all labels, as a real one can
//! after a power cut.

use std::{
    fs,
    future::IntoFuture as _,
    path::{Path, PathBuf},
};

use axum::{
    Json, Router,
    extract::{Path as Name, State},
    routing::{get, post},
};
use http::StatusCode;
use serde_json::{Value, json};
use skep_docker::server::engine::Engine;
use tokio::net::UnixListener;

/// While the engine's folder has this file, no volume can be removed.
pub const REFUSE_REMOVALS: &str = "refuse-removals";

pub fn start(root: &Path) -> Engine {
    fs::create_dir(root.join("volumes")).unwrap();
    let router = Router::new()
        .route("/info", get(info))
        .route("/containers/json", get(|| async { Json(json!([])) }))
        .route("/volumes", get(list))
        .route("/volumes/create", post(create))
        .route("/volumes/{name}", get(inspect).delete(remove))
        .with_state(root.to_owned());
    let engine = Engine::new(&root.join("socket"));
    tokio::spawn(axum::serve(UnixListener::bind(engine.socket()).unwrap(), router).into_future());
    engine
}

/// The names of all volumes, in order.
pub fn names(root: &Path) -> Vec<String> {
    let entries = root.join("volumes").read_dir().unwrap();
    let mut names =
        Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

pub fn folder(root: &Path, name: &str) -> PathBuf {
    root.join("volumes").join(name).join("_data")
}

fn describe(root: &Path, name: &str) -> Value {
    json!({ "Name": name, "Driver": "local", "Mountpoint": folder(root, name) })
}

async fn info(State(root): State<PathBuf>) -> Json<Value> {
    Json(json!({ "DockerRootDir": root }))
}

async fn list(State(root): State<PathBuf>) -> Json<Value> {
    let volumes = Vec::from_iter(names(&root).iter().map(|name| describe(&root, name)));
    Json(json!({ "Volumes": volumes }))
}

async fn create(State(root): State<PathBuf>, Json(request): Json<Value>) -> Json<Value> {
    let name = request["Name"].as_str().unwrap();
    fs::create_dir_all(folder(&root, name)).unwrap();
    Json(describe(&root, name))
}

async fn inspect(
    State(root): State<PathBuf>,
    Name(name): Name<String>,
) -> Result<Json<Value>, StatusCode> {
    if folder(&root, &name).exists() {
        Ok(Json(describe(&root, &name)))
    } else {
        Err(StatusCode::NOT_FOUND)
    }
}

async fn remove(State(root): State<PathBuf>, Name(name): Name<String>) -> StatusCode {
    if root.join(REFUSE_REMOVALS).exists() {
        return StatusCode::CONFLICT;
    }
    match fs::remove_dir_all(root.join("volumes").join(name)) {
        Ok(()) => StatusCode::NO_CONTENT,
        Err(_) => StatusCode::NOT_FOUND,
    }
}
