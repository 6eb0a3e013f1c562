//! Removals of an image, with an engine that records them.

use std::{future::IntoFuture as _, sync::Arc};

use axum::{Json, Router, extract::Request};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_docker_client::Engine;
use skep_proto::skep::ImageCommand;
use tokio::net::UnixListener;

use super::Images;

/// Returns the status of a refusal, and the engine's removals.
async fn remove(id: &str, containers: Value) -> (Option<StatusCode>, Vec<String>) {
    let root = tempfile::tempdir().unwrap();
    let removals = Arc::new(Mutex::new(Vec::new()));
    let recorded = removals.clone();
    let router = Router::new().fallback(move |request: Request| async move {
        if request.method() == Method::DELETE {
            recorded.lock().push(request.uri().to_string());
        }
        let digest = format!("app@sha256:{}", "0".repeat(64));
        let image = json!({ "Id": "sha256:1", "RepoDigests": [digest] });
        Json(if request.uri().path() == "/containers/json" { containers } else { image })
    });
    let engine = Engine::new(&root.path().join("socket"));
    tokio::spawn(axum::serve(UnixListener::bind(engine.socket()).unwrap(), router).into_future());
    let images = Images::new(engine, root.path().join("record"));
    let answer = images.answer(&ImageCommand { remove_id: id.into() }).await;
    (answer.err().map(|error| error.status()), removals.lock().clone())
}

#[tokio::test]
async fn an_unused_image_is_removed_without_force() {
    let removals = vec!["/images/sha256:1?noprune=1".to_owned()];
    assert_eq!(remove("sha256:1", json!([])).await, (None, removals));
}

#[tokio::test]
async fn an_image_that_is_in_use_again_stays() {
    let containers = json!([{ "ImageID": "sha256:1" }]);
    assert_eq!(remove("sha256:1", containers).await, (Some(StatusCode::CONFLICT), Vec::new()));
}

#[tokio::test]
async fn the_id_of_an_image_cannot_be_a_path() {
    assert_eq!(
        remove("../volumes/a", json!([])).await,
        (Some(StatusCode::BAD_REQUEST), Vec::new())
    );
}
