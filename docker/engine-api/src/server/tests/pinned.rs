//! Clients before version 1.30 of the API leave it to the server to find the digest of an image.

use axum::Router;
use http::{Method, StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{ask, manager::Manager};
use crate::server::Server;

/// A manifest, and its digest.
const MANIFEST: &str = "{}";
const DIGEST: &str = "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";

async fn registry(uri: Uri) -> Result<&'static str, StatusCode> {
    match uri.path() {
        "/v2/" | "/v2/app/manifests/latest" => Ok(MANIFEST),
        _ => Err(StatusCode::NOT_FOUND),
    }
}

#[tokio::test]
async fn the_image_of_an_old_client_gets_its_digest() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let router = Router::new().fallback(registry);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let server = Server::new(Manager::default().backend(), None);

    for (minor, image, expected, warns) in [
        (29, "app", format!("app:latest@{DIGEST}"), false),
        (29, "gone:1", "gone:1".to_owned(), true),
        (30, "app", "app".to_owned(), false),
    ] {
        let spec = json!({
            "Name": "web",
            "TaskTemplate": { "ContainerSpec": { "Image": format!("{addr}/{image}") } },
        })
        .to_string();

        let services = format!("/v1.{minor}/services");
        let (_, created) =
            ask(&server, Method::POST, &format!("{services}/create"), spec.clone()).await;
        let created: Value = serde_json::from_str(&created).unwrap();
        let service = format!("{services}/{}", created["ID"].as_str().unwrap());
        let update = format!("{service}/update?version=1");
        let (_, updated) = ask(&server, Method::POST, &update, spec).await;
        let updated: Value = serde_json::from_str(&updated).unwrap();
        for answer in [created, updated] {
            let warning = answer["Warnings"][0].as_str().unwrap_or_default();
            assert_eq!(warning.contains("/gone:1 has no digest"), warns, "{answer}");
        }

        let (_, service) = ask(&server, Method::GET, &service, "").await;
        let service: Value = serde_json::from_str(&service).unwrap();
        let image = &service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"];
        assert_eq!(*image, format!("{addr}/{expected}"));
    }
}
