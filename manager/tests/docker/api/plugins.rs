//! Network plugins that accept every call and connect nothing.

use std::fs;

use axum::{Json, Router, body::Bytes};
use serde_json::json;
use skep_testkit::docker_hosts::DockerHost;
use tokio::net::UnixListener;

/// Serves the drivers `local-net` and `global-net` to an engine.
pub fn install(engine: &DockerHost) {
    // Each engine has a private /run/docker.
    let dir = format!("/proc/{}/root/run/docker/plugins", engine.pid().unwrap());
    fs::create_dir_all(&dir).unwrap();
    for scope in ["local", "global"] {
        let listener = UnixListener::bind(format!("{dir}/{scope}-net.sock")).unwrap();
        let answer = json!({ "Implements": ["NetworkDriver"], "Scope": scope });
        let router = Router::new().fallback(async move |_: Bytes| Json(answer));
        tokio::spawn(async { axum::serve(listener, router).await });
    }
}
