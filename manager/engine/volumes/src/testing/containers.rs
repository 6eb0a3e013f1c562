//! An engine that also creates containers, and runs commands in them. No process is started: a
//! command fails if it has the word `fail`, and takes ten minutes if it has the word `slow`. Of a
//! script, only the last line counts.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use axum::{
    Json, Router,
    extract::{Path as Name, Query, Request, State},
    response::IntoResponse,
    routing::{delete, get, post},
};
use http::{
    StatusCode,
    header::{CONNECTION, UPGRADE},
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_docker_client::Engine;
use tokio::{
    io::AsyncWriteExt as _,
    time::{advance, sleep},
};

/// The simulated behaviour of a container's main process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Works,
    /// The process runs, but all commands in the container fail.
    Hangs,
    Exits,
    ExitsAfterCommand,
    RunsOutOfMemory,
}

/// The simulated result of a command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reply {
    pub code: i64,
    pub output: &'static str,
    /// How far virtual time jumps while the command runs.
    pub duration: Option<Duration>,
}

#[derive(Clone)]
pub struct Containers {
    /// The configuration of each container, by its name.
    pub all: Arc<Mutex<BTreeMap<String, Value>>>,
    /// Each command, and its exit code.
    pub commands: Arc<Mutex<Vec<(String, i64)>>>,
    /// The replies to commands, by their first word.
    pub replies: Arc<Mutex<BTreeMap<&'static str, Reply>>>,
    pub resumed: Arc<Mutex<Vec<String>>>,
    program: Arc<dyn Fn(&Value) -> Program + Send + Sync>,
}

impl Containers {
    /// `program` gets the configuration of a container.
    pub fn new(program: impl Fn(&Value) -> Program + Send + Sync + 'static) -> Containers {
        Containers {
            all: Arc::default(),
            commands: Arc::default(),
            replies: Arc::default(),
            resumed: Arc::default(),
            program: Arc::new(program),
        }
    }

    pub fn start_engine(&self, root: &Path) -> Engine {
        let folder = root.to_owned();
        let inspect =
            move |State(containers), Name(name)| inspect(containers, name, folder.clone());
        let router = Router::new()
            .route("/images/{name}/json", get(async || Json(json!({}))))
            .route("/containers/json", get(list))
            .route("/containers/create", post(create))
            .route("/containers/{name}", delete(remove))
            .route("/containers/{name}/json", get(inspect))
            .route("/containers/{name}/start", post(async || ()))
            .route("/containers/{name}/stop", post(async || ()))
            .route("/containers/{name}/unpause", post(resume))
            .route("/containers/{name}/exec", post(create_command))
            .route("/exec/{id}/start", post(start_command))
            .route("/exec/{id}/json", get(inspect_command));
        super::serve(root, router.with_state(self.clone()))
    }

    fn reply_to(&self, command: &str) -> Reply {
        let given = self.replies.lock().get(command.split(' ').next().unwrap()).copied();
        given.unwrap_or(Reply { code: command.contains("fail").into(), ..Reply::default() })
    }

    fn program_of(&self, name: &str) -> Program {
        (self.program)(&self.all.lock()[name])
    }
}

async fn list(State(containers): State<Containers>) -> Json<Value> {
    let describe = |(name, config): (&String, &Value)| json!({ "Id": name, "State": "running", "Labels": config["Labels"] });
    Json(containers.all.lock().iter().map(describe).collect())
}

async fn create(
    State(containers): State<Containers>,
    Query(query): Query<BTreeMap<String, String>>,
    Json(config): Json<Value>,
) -> Json<Value> {
    containers.all.lock().insert(query["name"].clone(), config);
    Json(json!({}))
}

async fn remove(State(containers): State<Containers>, Name(name): Name<String>) {
    containers.all.lock().remove(&name);
}

async fn resume(State(containers): State<Containers>, Name(name): Name<String>) {
    containers.resumed.lock().push(name);
}

/// Each volume gets an empty folder in `root`. The name of an anonymous one is the position of its
/// mount.
async fn inspect(containers: Containers, name: String, root: PathBuf) -> Json<Value> {
    let program = containers.program_of(&name);
    let mounts = containers.all.lock()[&name]["HostConfig"]["Mounts"].clone();
    let mounts = mounts.as_array().into_iter().flatten().enumerate().map(|(index, mount)| {
        let name = mount["Source"].as_str().map_or(format!("{index:064x}"), str::to_owned);
        let folder = root.join(&name);
        std::fs::create_dir_all(&folder).unwrap();
        json!({ "Name": name, "Source": folder, "Destination": mount["Target"] })
    });
    let state = json!({
        "Running": matches!(program, Program::Works | Program::Hangs),
        "OOMKilled": program == Program::RunsOutOfMemory,
        "ExitCode": 1,
    });
    Json(json!({ "State": state, "Mounts": Vec::from_iter(mounts) }))
}

async fn create_command(
    State(containers): State<Containers>,
    Name(name): Name<String>,
    Json(options): Json<Value>,
) -> Result<Json<Value>, StatusCode> {
    let words = options["Cmd"].as_array().unwrap();
    // A shell has the script after its own name.
    let command = words.get(4).unwrap_or(&words[0]).as_str().unwrap();
    let command = command.lines().last().unwrap_or_default();
    let code = match containers.program_of(&name) {
        Program::Works | Program::ExitsAfterCommand => containers.reply_to(command).code,
        Program::Hangs => 1,
        Program::Exits | Program::RunsOutOfMemory => return Err(StatusCode::CONFLICT),
    };
    let mut commands = containers.commands.lock();
    commands.push((command.to_owned(), code));
    Ok(Json(json!({ "Id": (commands.len() - 1).to_string() })))
}

async fn start_command(
    State(containers): State<Containers>,
    Name(id): Name<usize>,
    request: Request,
) -> impl IntoResponse {
    let command = containers.commands.lock()[id].0.clone();
    let reply = containers.reply_to(&command);
    let (mut parts, body) = request.into_parts();
    axum::body::to_bytes(body, usize::MAX).await.unwrap();
    let upgrade = parts.extensions.remove::<hyper::upgrade::OnUpgrade>().unwrap();
    tokio::spawn(async move {
        let Ok(mut output) = upgrade.await.map(TokioIo::new) else { return };
        if !reply.output.is_empty() {
            let (stdout, length) = ([1, 0, 0, 0], (reply.output.len() as u32).to_be_bytes());
            let frame = [&stdout[..], &length, reply.output.as_bytes()].concat();
            output.write_all(&frame).await.unwrap();
        }
        if let Some(duration) = reply.duration {
            advance(duration).await;
        }
        if command.contains("slow") {
            sleep(Duration::from_secs(600)).await;
        }
    });
    (StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "Upgrade"), (UPGRADE, "tcp")])
}

async fn inspect_command(
    State(containers): State<Containers>,
    Name(id): Name<usize>,
) -> Json<Value> {
    Json(json!({ "Running": false, "ExitCode": containers.commands.lock()[id].1 }))
}
