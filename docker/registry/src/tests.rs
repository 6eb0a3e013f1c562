//! A registry on loopback with a token service, and a stranger beside it that would like to have credentials.

use std::{net::SocketAddr, sync::Arc, time::Instant};

use axum::{
    Router,
    extract::{Request, State},
    response::{IntoResponse as _, Response as Answer},
};
use http::header::{HeaderName, LOCATION};
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::Mutex};

use super::*;

const IMAGE_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG: &str = r#"{"architecture":"arm64","os":"linux","config":{}}"#;

/// What a server was asked: the path, and the authorization.
type Asked = Arc<Mutex<Vec<(String, String)>>>;

/// A server that answers by the path and the authorization.
struct Server {
    addr: SocketAddr,
    asked: Asked,
}

type Rule = fn(&str, &str, &str) -> Answer;

impl Server {
    /// `rule` gets the server's own address too, and `other` in its place if there is one.
    async fn start(ip: &str, other: Option<SocketAddr>, rule: Rule) -> Server {
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let addr = listener.local_addr().unwrap();
        let asked = Asked::default();
        let named = other.unwrap_or(addr).to_string();
        let answer = move |State(asked): State<Asked>, request: Request| async move {
            let path = request.uri().to_string();
            let authorization = request.headers().get(AUTHORIZATION);
            let authorization = authorization.map_or("", |it| it.to_str().unwrap()).to_owned();
            let answer = rule(&path, &authorization, &named);
            asked.lock().await.push((path, authorization));
            answer
        };
        let router = Router::new().fallback(answer).with_state(asked.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Server { addr, asked }
    }

    async fn inspect(&self, image: &str) -> Result<Value, String> {
        let image = format!("{}/{image}", self.addr);
        let image = ImageReference::parse(&image).unwrap();
        // {"username":"ann","password":"secret"}
        let ann = Credentials::read("eyJ1c2VybmFtZSI6ImFubiIsInBhc3N3b3JkIjoic2VjcmV0In0=");
        inspect(&image, ann).await.map(|found| json!(found)).map_err(|error| error.to_string())
    }

    /// Who was shown credentials.
    async fn authorizations(&self) -> Vec<String> {
        let asked = self.asked.lock().await;
        asked.iter().map(|(_, own)| own.clone()).filter(|own| !own.is_empty()).collect()
    }
}

const ANN: &str = "Basic YW5uOnNlY3JldA==";

fn unauthorized(challenge: String) -> Answer {
    let text = json!({ "errors": [{ "code": "UNAUTHORIZED", "message": "who are you?" }] });
    (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, challenge)], text.to_string()).into_response()
}

fn redirect(to: String) -> Answer {
    (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, to)]).into_response()
}

fn manifest() -> String {
    let digest = digest_of("sha256", CONFIG.as_bytes()).unwrap();
    json!({ "schemaVersion": 2, "mediaType": IMAGE_TYPE, "config": { "digest": digest } })
        .to_string()
}

fn expected() -> Value {
    let manifest = manifest();
    let digest = digest_of("sha256", manifest.as_bytes()).unwrap();
    json!({
        "Descriptor": { "mediaType": IMAGE_TYPE, "digest": digest, "size": manifest.len() },
        "Platforms": [{ "architecture": "arm64", "os": "linux" }],
    })
}

#[tokio::test]
async fn an_image_is_found_with_a_token_and_its_parts_elsewhere_without() {
    let store = Server::start("127.0.0.2", None, |_, _, _| CONFIG.into_response()).await;
    let registry =
        Server::start("127.0.0.1", None, |path, authorization, own| match (path, authorization) {
            ("/v2/", _) => ().into_response(),
            ("/token?a=b&service=r%20%26&scope=repository%3Ateam%2Fapp%3Apull", ANN) => {
                r#"{"token":"t0ken"}"#.into_response()
            }
            ("/v2/team/app/manifests/1.0", "Bearer t0ken") => manifest().into_response(),
            _ => unauthorized(format!(r#"Bearer realm="http://{own}/token?a=b",service="r &""#)),
        });
    let registry = registry.await;
    let mut found = registry.inspect("team/app:1.0").await.unwrap();
    // The configuration is refused here, so that the image is known without its platform.
    assert_eq!(found["Platforms"], Value::Null);
    found["Platforms"] = expected()["Platforms"].clone();
    assert_eq!(found, expected());

    let registry =
        Server::start("127.0.0.1", Some(store.addr), |path, authorization, store| {
            match (path, authorization) {
                ("/v2/", _) => ().into_response(),
                (_, "") => unauthorized("Basic realm=x".into()),
                (path, ANN) if path.contains("/manifests/latest") => manifest().into_response(),
                (_, _) => redirect(format!("http://{store}/stored")),
            }
        });
    let registry = registry.await;
    assert_eq!(registry.inspect("app").await.unwrap(), expected());
    assert_eq!(store.asked.lock().await[..], [("/stored".to_owned(), String::new())]);
}

#[tokio::test]
async fn credentials_go_to_nobody_that_a_redirection_names() {
    let stranger = Server::start("127.0.0.2", None, |_, _, own| {
        unauthorized(format!(r#"Bearer realm="http://{own}/token",service="r""#))
    });
    let stranger = stranger.await;
    let registry =
        Server::start("127.0.0.1", Some(stranger.addr), |path, _, stranger| match path {
            "/v2/" => ().into_response(),
            _ => redirect(format!("http://{stranger}/x")),
        });
    let registry = registry.await;
    assert_eq!(registry.inspect("app").await.unwrap_err(), "127.0.0.2: unauthorized: who are you?");
    assert!(stranger.authorizations().await.is_empty());
}

#[tokio::test]
async fn answers_that_cannot_be_right_are_errors() {
    let registry = Server::start("127.0.0.1", None, |path, _, own| {
        let name = path.rsplit('/').next().unwrap_or_default();
        let kind = (HeaderName::from_static("x"), "y");
        match name {
            "" => ().into_response(),
            "round" => redirect(path.to_owned()),
            "ftp" => redirect(format!("ftp://{own}/")),
            "page" => ([kind], "<html>").into_response(),
            "large" => vec![b' '; 5 << 20].into_response(),
            "missing" => {
                let text = r#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"no such tag"}]}"#;
                (StatusCode::NOT_FOUND, text).into_response()
            }
            "broken" => StatusCode::BAD_GATEWAY.into_response(),
            _ => manifest().into_response(),
        }
    });
    let registry = registry.await;
    let other = format!("app@sha256:{}", "0".repeat(64));
    for (image, expected) in [
        ("app:round", "too many redirections"),
        ("app:ftp", "not safe"),
        ("app:page", "its manifest is invalid"),
        ("app:large", "length limit exceeded"),
        ("app:missing", "manifest unknown: no such tag"),
        ("app:broken", "status 502 Bad Gateway"),
        (&other, "another digest"),
    ] {
        let error = registry.inspect(image).await.unwrap_err();
        assert!(error.contains(expected), "{image}: {error}");
    }
}

#[tokio::test]
async fn a_registry_that_is_silent_is_not_waited_for() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let image = format!("{}/app", listener.local_addr().unwrap());
    let image = ImageReference::parse(&image).unwrap();
    let (start, limit) = (Instant::now(), Duration::from_millis(100));
    let error = inspect_within(limit, &image, None).await.unwrap_err();
    assert!(matches!(error, RegistryError::Late(..)), "{error}");
    assert!(start.elapsed() < TIME_MAX);
}
