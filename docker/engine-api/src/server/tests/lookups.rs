//! How the server finds the object or the container that a request means, and says that it cannot.

use axum::{Json, Router};
use http::{Method, StatusCode, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use prost::Message as _;
use serde_json::{Value, json};
use skep_docker_client::{Engine, typed};
use skep_objects::task::holder::{HELD_BY_LABEL, RUN_MOUNT};
use skep_proto::{reason::Reason, swarmkit::Service};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tonic::Status;

use super::{ask, manager::Manager};
use crate::server::{Server, error::ApiError};

#[tokio::test]
async fn a_service_is_found_by_a_unique_prefix_of_its_id_but_not_by_an_empty_one() {
    for (ids, given, expected) in [
        (&["abc", "abd"][..], "abc", 200),
        (&["abc", "abd"], "ab", 400),
        (&["abc"], "ab", 200),
        (&["abc"], "x", 404),
        (&["abc"], "", 404),
    ] {
        let manager = Manager::default();
        for &id in ids {
            let service = Service { id: id.into(), ..Default::default() };
            manager.put("Service", id, service.encode_to_vec());
        }
        let filters = json!({ "service": [given] }).to_string();
        let path = format!("/tasks?filters={}", utf8_percent_encode(&filters, NON_ALPHANUMERIC));

        let (status, body) =
            ask(&Server::new(manager.backend(), None), Method::GET, &path, "").await;

        assert_eq!(status, expected, "{given:?} among {ids:?}: {body}");
    }
}

#[test]
fn a_manager_that_is_being_demoted_answers_like_a_worker() {
    let text = "This node is not a swarm manager.";

    let error = ApiError::from(Reason::NotManager.attach(Status::failed_precondition(text)));

    assert_eq!(error.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(error.to_string(), text);
}

/// Lists the containers of an engine on which only the holder `busy` has a running one.
async fn held_containers(uri: Uri) -> Json<Value> {
    let query = percent_decode_str(uri.query().unwrap()).decode_utf8_lossy();
    let is_asked = query.contains(&format!("{HELD_BY_LABEL}=busy"));
    Json(if is_asked { json!([{ "Id": "real" }]) } else { json!([]) })
}

#[tokio::test]
async fn a_command_for_a_task_reaches_its_container_and_never_a_holder() {
    let dir = TempDir::new().unwrap();
    let socket = dir.path().join("engine");
    let listener = UnixListener::bind(&socket).unwrap();
    let router = Router::new().fallback(held_containers);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let holder =
        |id: &str| json!({ "Id": id, "Mounts": [{ "Source": "/run", "Destination": RUN_MOUNT }] });

    for (container, expected) in [
        (json!({ "Id": "plain" }), Ok("plain")),
        (holder("busy"), Ok("real")),
        (holder("idle"), Err(StatusCode::CONFLICT)),
    ] {
        let found = Engine::new(&socket)
            .working_container(&typed(&container))
            .await
            .map_err(ApiError::from);
        assert_eq!(found.as_deref().map_err(ApiError::status), expected, "{container}");
    }
}
