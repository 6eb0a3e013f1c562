//! Which containers count as proxies, and how long the file with the keys stays.

use std::{fs, future::IntoFuture as _, path::Path};

use aws_lc_rs::digest::{SHA256, digest};
use axum::{Json, Router, body::Body};
use prost::Message as _;
use serde_json::{Value, json};
use skep_docker_client::Engine;
use skep_objects::https::PROXY_FOLDER;
use skep_proto::{
    codec::SmallBufferCodec,
    skep::{ContainerFrame, ProxyCommand, container_frame::Kind},
};
use tokio::{
    net::UnixListener,
    time::{Instant, timeout},
};
use tonic::{Code, Status, Streaming};

use super::{IDLE_INTERVAL, Proxy, State};

/// Its engine gives this answer to each request.
fn proxy(root: &Path, answer: Value) -> Proxy {
    let router = Router::new().fallback(move || async move { Json(answer) });
    let engine = Engine::new(&root.join("socket"));
    tokio::spawn(axum::serve(UnixListener::bind(engine.socket()).unwrap(), router).into_future());
    Proxy::new(engine, root)
}

fn container(mounted: &str) -> Value {
    json!({ "Mounts": [{ "Source": mounted }] })
}

#[tokio::test]
async fn commands_reach_only_containers_with_the_proxys_folder() {
    let id = "a".repeat(64);
    for (id, mounted, refusal) in [
        (&*id, PROXY_FOLDER, None),
        (&id, &format!("{PROXY_FOLDER}-2"), Some(Code::PermissionDenied)),
        ("../a", PROXY_FOLDER, Some(Code::InvalidArgument)),
    ] {
        let root = tempfile::tempdir().unwrap();
        let found = proxy(root.path(), container(mounted)).container(id).await;
        assert_eq!(found.err().map(|status| status.code()), refusal, "{id} {mounted}");
    }
}

#[tokio::test]
async fn the_keys_are_unused_only_if_the_engine_lists_no_proxy() {
    for (listed, is_unused) in [
        (json!([container("/srv")]), true),
        (json!([container("/srv"), container(PROXY_FOLDER)]), false),
        (json!("no list"), false),
    ] {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(proxy(root.path(), listed).is_unused(&State::default()).await, is_unused);
    }
}

#[tokio::test(start_paused = true)]
async fn the_keys_are_removed_when_neither_a_proxy_nor_the_leader_needs_them() {
    // Short steps keep the clock from jumping to the timeout of a request to the engine.
    tokio::spawn(async {
        loop {
            tokio::time::sleep(IDLE_INTERVAL / 1000).await;
        }
    });
    for (mounted, has_command, stays) in
        [("/srv", false, false), ("/srv", true, true), (PROXY_FOLDER, false, true)]
    {
        let root = tempfile::tempdir().unwrap();
        let listed = json!([{ "State": "running", "Mounts": [{ "Source": mounted }] }]);
        let proxy = proxy(root.path(), listed);
        let path = proxy.file.folder().join("skep.yaml");
        proxy.file.create_folder().unwrap();
        fs::write(&path, "keys").unwrap();
        let delay = IDLE_INTERVAL / 2 * u32::from(has_command);
        proxy.state.lock().await.last_command_at = Some(Instant::now() + delay);
        timeout(IDLE_INTERVAL * 3 / 2, proxy.run()).await.unwrap_err();
        assert_eq!(path.exists(), stays, "{mounted} {has_command}");
    }
}

/// Asks for the file `wanted`, and sends `content` with the command.
async fn deliver(proxy: &Proxy, wanted: &str, content: &'static str) -> Result<(), Status> {
    let mut body = Vec::new();
    for kind in [Kind::Data(content.into()), Kind::End(Default::default())] {
        let frame = ContainerFrame::from(kind).encode_to_vec();
        body.extend([0, 0, 0, 0, u8::try_from(frame.len()).unwrap()]);
        body.extend(frame);
    }
    let codec = SmallBufferCodec::<ContainerFrame, ContainerFrame>::default();
    let input = Streaming::new_request(codec, Body::from(body), None, None);
    let file_digest = digest(&SHA256, wanted.as_bytes()).as_ref().to_vec().into();
    proxy.answer(ProxyCommand { file_digest, ..Default::default() }, input.into()).await
}

#[tokio::test]
async fn a_node_confirms_only_the_routes_that_it_has() {
    let root = tempfile::tempdir().unwrap();
    let proxy = proxy(root.path(), Value::Null);
    deliver(&proxy, "open", "open").await.unwrap();
    deliver(&proxy, "open", "").await.unwrap();
    assert_eq!(deliver(&proxy, "closed", "").await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test]
async fn a_proxy_with_a_former_folder_gets_the_routes_there_and_is_reported() {
    let root = tempfile::tempdir().unwrap();
    let state = root.path().join("state");
    let former = root.path().join("former/proxy");
    fs::create_dir(&state).unwrap();
    fs::create_dir_all(&former).unwrap();
    let container = json!({
        "State": { "Pid": std::process::id() },
        "Mounts": [{ "Source": PROXY_FOLDER, "Destination": former }],
    });
    let proxy = proxy(&state, container);
    deliver(&proxy, "routes", "routes").await.unwrap();
    let id = "a".repeat(64);
    assert_eq!(proxy.listen(&id).await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(fs::read(former.join("skep.yaml")).unwrap(), b"routes");

    // The leader takes the code above to mean that the proxy has the file.
    fs::remove_file(former.join("skep.yaml")).unwrap();
    fs::create_dir(former.join("skep.yaml")).unwrap();
    assert_eq!(proxy.listen(&id).await.unwrap_err().code(), Code::Internal);
}
