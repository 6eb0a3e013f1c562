//! An engine that has volumes and at most one container, in a temporary folder. It forgets the
//! labels of volumes, as a real one can after a power cut.

pub mod containers;

use std::{
    fs,
    future::IntoFuture as _,
    path::{Path, PathBuf},
};

use axum::{
    Json, Router,
    extract::{Path as Name, State},
    routing::{delete, get, post},
};
use http::{StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use skep_docker_client::{Engine, TASK_LABEL};
use tokio::net::UnixListener;

/// While the engine's folder has this file, no volume can be removed.
pub const REFUSE_REMOVALS: &str = "refuse-removals";
/// The file with the description of the container.
pub const CONTAINER: &str = "container";

pub fn start(root: &Path) -> Engine {
    let router = Router::new()
        .route("/containers/json", get(containers))
        .route("/containers/user", delete(remove_container));
    serve(root, router.with_state(root.to_owned()))
}

pub fn serve(root: &Path, containers: Router) -> Engine {
    fs::create_dir(root.join("volumes")).unwrap();
    let router = Router::new()
        .route("/info", get(info))
        .route("/volumes", get(list))
        .route("/volumes/create", post(create))
        .route("/volumes/{name}", get(inspect).delete(remove))
        .with_state(root.to_owned())
        .merge(containers);
    let engine = Engine::new(&root.join("socket"));
    tokio::spawn(axum::serve(UnixListener::bind(engine.socket()).unwrap(), router).into_future());
    engine
}

/// Returns the names of all volumes, sorted.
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

/// Adds the container, such as a `running task` or an `exited container`.
pub fn add_container(root: &Path, description: &str, mount: Value) {
    let (state, kind) = description.split_once(' ').unwrap();
    let labels = if kind == "task" { json!({ TASK_LABEL: "task" }) } else { json!({}) };
    let container = json!({ "Id": "user", "State": state, "Labels": labels, "Mounts": [mount] });
    fs::write(root.join(CONTAINER), container.to_string()).unwrap();
}

async fn containers(State(root): State<PathBuf>, uri: Uri) -> Json<Value> {
    let Ok(stored) = fs::read(root.join(CONTAINER)) else { return Json(json!([])) };
    let container: Value = serde_json::from_slice(&stored).unwrap();
    let query = percent_decode_str(uri.query().unwrap()).decode_utf8_lossy();
    let of_volume = json!({ "volume": [container["Mounts"][0]["Name"]] });
    let is_listed = !query.contains("filters") || query.ends_with(&of_volume.to_string());
    Json(if is_listed { json!([container]) } else { json!([]) })
}

async fn remove_container(State(root): State<PathBuf>) -> StatusCode {
    fs::remove_file(root.join(CONTAINER)).unwrap();
    StatusCode::NO_CONTENT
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
