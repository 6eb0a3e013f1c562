//! Lookups in mock registries on loopback.

mod engine_settings;

use std::{net::SocketAddr, path::Path, time::Instant};

use axum::{
    Router,
    extract::{Request, State},
    response::{IntoResponse as _, Response as Answer},
};
use http::header::{AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::Mutex};

use super::{manifest::digest_of, *};

const IMAGE_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG: &str = r#"{"architecture":"arm64","os":"linux","config":{}}"#;

/// The path and the authorization of each request.
type Requests = Arc<Mutex<Vec<(String, String)>>>;

/// A server that answers by the path and the authorization.
struct Server {
    addr: SocketAddr,
    requests: Requests,
}

type Rule = fn(&str, &str, &str) -> Answer;

impl Server {
    /// `rule` gets the server's own address too, and `other` in its place if there is one.
    async fn start(ip: &str, other: Option<SocketAddr>, rule: Rule) -> Server {
        let listener = TcpListener::bind((ip, 0)).await.unwrap();
        let addr = listener.local_addr().unwrap();
        let requests = Requests::default();
        let named = other.unwrap_or(addr).to_string();
        let answer = move |State(requests): State<Requests>, request: Request| async move {
            let path = request.uri().to_string();
            let authorization = request.headers().get(AUTHORIZATION);
            let authorization = authorization.map_or("", |it| it.to_str().unwrap()).to_owned();
            let answer = rule(&path, &authorization, &named);
            requests.lock().await.push((path, authorization));
            answer
        };
        let router = Router::new().fallback(answer).with_state(requests.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        Server { addr, requests }
    }

    async fn inspect(&self, image: &str) -> Result<Value, RegistryError> {
        let no_settings = tempfile::tempdir().unwrap();
        inspect_with(no_settings.path(), &format!("{}/{image}", self.addr)).await
    }

    /// The credentials that the server received.
    async fn authorizations(&self) -> Vec<String> {
        let requests = self.requests.lock().await;
        requests
            .iter()
            .map(|(_, header)| header.clone())
            .filter(|header| !header.is_empty())
            .collect()
    }
}

/// Looks up an image as the user `ann`, with the engine's settings in `folder`.
async fn inspect_with(folder: &Path, image: &str) -> Result<Value, RegistryError> {
    let image = ImageReference::parse(image).unwrap();
    // {"username":"ann","password":"secret"}
    let ann = Credentials::read("eyJ1c2VybmFtZSI6ImFubiIsInBhc3N3b3JkIjoic2VjcmV0In0=");
    let registry = Registry { config_folder: folder.to_owned(), ..Registry::of(&image) };
    let found = registry.inspect(&image, ann.as_ref()).await;
    found.map(|found| json!(found))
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

fn public_image(path: &str, _: &str, _: &str) -> Answer {
    if path.contains("/blobs/") { CONFIG.into_response() } else { manifest().into_response() }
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
async fn the_volumes_of_an_image_come_from_its_configuration() {
    const WITH_VOLUMES: &str = r#"{"config":{"Volumes":{"/data":{},"/logs":{}}}}"#;
    fn image(path: &str, _: &str, _: &str) -> Answer {
        let digest = |text: &str| digest_of("sha256", text.as_bytes()).unwrap();
        let image = json!({ "config": { "digest": digest(WITH_VOLUMES) } }).to_string();
        let list = json!({ "manifests": [
            { "digest": "sha256:0", "platform": { "os": "unknown" } },
            { "digest": digest(&image), "platform": { "os": "linux", "architecture": "arm64" } },
        ]});
        match path.rsplit('/').next().unwrap() {
            "list" => list.to_string().into_response(),
            name if name == "single" || name == digest(&image) => image.into_response(),
            _ if path.starts_with("/v2/forged/") => CONFIG.into_response(),
            _ => WITH_VOLUMES.into_response(),
        }
    }

    let server = Server::start("127.0.0.1", None, image).await;
    let no_settings = tempfile::tempdir().unwrap();
    for (name, expected) in [
        ("app:list", Some("/data /logs")),
        ("app:single", Some("/data /logs")),
        ("forged:list", None),
    ] {
        let name = format!("{}/{name}", server.addr);
        let image = ImageReference::parse(&name).unwrap();
        let registry =
            Registry { config_folder: no_settings.path().into(), ..Registry::of(&image) };
        let found = registry.config(&image, None).await.ok().map(|config| config.volumes);
        assert_eq!(found.map(|paths| Vec::from_iter(paths).join(" ")).as_deref(), expected);
    }
}

#[tokio::test]
async fn an_image_is_found_with_a_token_or_a_password() {
    let store = Server::start("127.0.0.2", None, |_, _, _| CONFIG.into_response()).await;
    let registry = Server::start("127.0.0.1", None, |path, authorization, own_addr| {
        match (path, authorization) {
            ("/token?a=b&service=r%20%26&scope=repository%3Ateam%2Fapp%3Apull", ANN) => {
                r#"{"token":"t0ken"}"#.into_response()
            }
            ("/v2/team/app/manifests/1.0", "Bearer t0ken") => manifest().into_response(),
            _ => {
                unauthorized(format!(r#"Bearer realm="http://{own_addr}/token?a=b",service="r &""#))
            }
        }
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
                (_, "") => unauthorized("Basic realm=x".into()),
                (path, ANN) if path.contains("/manifests/latest") => manifest().into_response(),
                (_, _) => redirect(format!("http://{store}/stored")),
            }
        });
    let registry = registry.await;
    assert_eq!(registry.inspect("app").await.unwrap(), expected());
    assert_eq!(store.requests.lock().await[..], [("/stored".to_owned(), String::new())]);
}

#[tokio::test]
async fn the_target_of_a_redirect_gets_no_credentials() {
    let other = Server::start("127.0.0.2", None, |_, _, own_addr| {
        unauthorized(format!(r#"Bearer realm="http://{own_addr}/token",service="r""#))
    });
    let other = other.await;
    let registry = Server::start("127.0.0.1", Some(other.addr), |_, _, other| {
        redirect(format!("http://{other}/x"))
    });
    let registry = registry.await;
    assert_eq!(
        registry.inspect("app").await.unwrap_err().to_string(),
        "127.0.0.2: unauthorized: who are you?"
    );
    assert!(other.authorizations().await.is_empty());
}

#[tokio::test]
async fn a_redirect_keeps_the_token_only_within_the_registry() {
    let store = Server::start("127.0.0.1", None, |path, _, _| match path {
        "/first" => redirect("/second".into()),
        _ => CONFIG.into_response(),
    });
    let store = store.await;
    let registry =
        Server::start("127.0.0.1", Some(store.addr), |path, authorization, store| {
            match (path, authorization) {
                ("/v2/app/manifests/moved", _) => redirect("latest".into()),
                (_, "") => unauthorized("Basic realm=x".into()),
                ("/v2/app/manifests/latest", ANN) => redirect("/stored".into()),
                ("/stored", ANN) => manifest().into_response(),
                _ => redirect(format!("http://{store}/first")),
            }
        });
    assert_eq!(registry.await.inspect("app:moved").await.unwrap(), expected());
    assert_eq!(store.authorizations().await, [""; 0]);
}

#[tokio::test]
async fn the_target_of_a_redirect_gets_its_own_anonymous_token() {
    let target = Server::start("127.0.0.2", None, |path, authorization, own_addr| {
        match (path, authorization) {
            ("/token?service=s&scope=moved", "") => r#"{"token":"t0ken"}"#.into_response(),
            (path, "Bearer t0ken") => public_image(path, "", ""),
            _ => unauthorized(format!(
                r#"Bearer realm="http://{own_addr}/token",service=s,scope=moved"#
            )),
        }
    });
    let registry = Server::start("127.0.0.1", Some(target.await.addr), |path, _, target| {
        redirect(format!("http://{target}/moved{path}"))
    });
    assert_eq!(registry.await.inspect("app").await.unwrap(), expected());
}

#[tokio::test]
async fn invalid_responses_are_errors() {
    let registry = Server::start("127.0.0.1", None, |path, _, own_addr| {
        let name = path.rsplit('/').next().unwrap_or_default();
        match name {
            "round" => redirect(path.to_owned()),
            "ftp" => redirect(format!("ftp://{own_addr}/")),
            "page" => "<html>".into_response(),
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
        ("app:round", "too many redirects"),
        ("app:ftp", "not safe"),
        ("app:page", "the manifest is invalid"),
        ("app:large", "length limit exceeded"),
        ("app:missing", "manifest unknown: no such tag"),
        ("app:broken", "status 502 Bad Gateway"),
        (&other, "another digest"),
    ] {
        let error = registry.inspect(image).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{image}: {error}");
    }
}

#[tokio::test]
async fn a_user_logs_in_at_a_local_registry_only_if_it_is_allowed() {
    let server = Server::start("127.0.0.1", None, |path, authorization, own_addr| {
        match (path, authorization) {
            ("/v2/", "Bearer t") => "{}".into_response(),
            ("/token?service=s", ANN) => r#"{"token":"t"}"#.into_response(),
            _ => {
                let challenge = format!(r#"Bearer realm="http://{own_addr}/token",service="s""#);
                (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, challenge)]).into_response()
            }
        }
    })
    .await;
    let allowed = [server.addr.to_string()];
    let log_in = async |password: &str, allowed: &[String]| {
        let login =
            json!({ "username": "ann", "password": password, "serveraddress": server.addr });
        let credentials = Credentials::from_json(login.to_string().as_bytes()).unwrap();
        Registry::of_login(&credentials).with_local_only_if(allowed).log_in(&credentials).await
    };
    let refusal = log_in("secret", &[]).await.unwrap_err().to_string();
    assert!(refusal.contains(&format!("registry={}", server.addr)), "{refusal}");
    assert!(server.requests.lock().await.is_empty());
    assert!(matches!(log_in("wrong", &allowed).await, Err(RegistryError::Refused { .. })));
    log_in("secret", &allowed).await.unwrap();
}

#[tokio::test]
async fn a_name_that_resolves_to_a_local_address_is_refused() {
    use reqwest::dns::Resolve as _;
    for refusal in [None, Some("refused".to_owned())] {
        let resolved =
            dns::Resolver { refusal: refusal.clone() }.resolve("127.0.0.1".parse().unwrap()).await;
        assert_eq!(resolved.err().map(|error| error.to_string()), refusal);
    }
}

mod timed {
    use super::*;

    #[tokio::test]
    async fn a_silent_registry_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let image = format!("{}/app", listener.local_addr().unwrap());
        let image = ImageReference::parse(&image).unwrap();
        let start = Instant::now();
        let registry = Registry { timeout: Duration::from_millis(100), ..Registry::of(&image) };
        let error = registry.inspect(&image, None).await.unwrap_err();
        assert!(matches!(error, RegistryError::TimedOut(..)), "{error}");
        assert!(start.elapsed() < LOOKUP_TIMEOUT);
    }
}

#[tokio::test]
async fn the_digest_of_a_tag_takes_one_request_if_the_registry_states_it() {
    fn image(path: &str, _: &str, _: &str) -> Answer {
        let stated = digest_of("sha256", b"stated").unwrap();
        match path.rsplit('/').next().unwrap() {
            "stated" => [("docker-content-digest", stated)].into_response(),
            "limited" => StatusCode::TOO_MANY_REQUESTS.into_response(),
            _ => ([("docker-content-digest", "sha256:a b")], manifest()).into_response(),
        }
    }
    let (server, folder) =
        (Server::start("127.0.0.1", None, image).await, tempfile::tempdir().unwrap());
    let digest = async |tag: &str| {
        let name = format!("{}/app:{tag}", server.addr);
        let image = ImageReference::parse(&name).unwrap();
        let registry = Registry { config_folder: folder.path().to_owned(), ..Registry::of(&image) };
        registry.digest(&image, None).await
    };
    assert_eq!(digest("stated").await.ok(), digest_of("sha256", b"stated"));
    assert_eq!(server.requests.lock().await.len(), 1);
    assert_eq!(digest("other").await.ok(), digest_of("sha256", manifest().as_bytes()));
    assert!(digest("limited").await.unwrap_err().is_rate_limit());
}
