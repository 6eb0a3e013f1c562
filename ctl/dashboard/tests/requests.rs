//! Tests which requests the server accepts, and from whom. No daemon runs, because refusals do not
//! need one.

use axum::{body::Body, extract::Request};
use http::{HeaderMap, Method, StatusCode};
use http_body_util::BodyExt as _;
use skep_dashboard::{Access, Dashboard, Hosts, Options, Printed, Skep};
use tokio::sync::watch;

const HOST: (&str, &str) = ("host", "127.0.0.1:8377");
const ORIGIN: (&str, &str) = ("origin", "http://127.0.0.1:8377");
const JSON: (&str, &str) = ("content-type", "application/json");

struct Server {
    dashboard: Dashboard,
    links: watch::Receiver<String>,
    _dir: tempfile::TempDir,
}

fn server(read_only: bool) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("none.sock");
    let (sender, links) = watch::channel(String::new());
    let options = Options {
        access: Access::Links(sender),
        hosts: Hosts::Loopback,
        read_only,
        // Prints its arguments, so that tests see what would run.
        skep: Skep::new(|words, _, _| Ok(Printed::new(Some(0), words.join(" ").as_bytes(), b""))),
    };
    let dashboard = Dashboard::start(skep_ca::connect::unix(&socket), options);
    Server { dashboard, links, _dir: dir }
}

impl Server {
    async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> (StatusCode, HeaderMap, String) {
        let request = Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |r, (name, value)| r.header(*name, *value));
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let answer = self.dashboard.clone().answer(request).await.unwrap();
        let (parts, body) = answer.into_parts();
        let is_stream = parts.headers.get("content-type").is_some_and(|t| t == "text/event-stream");
        let body =
            if is_stream { Default::default() } else { body.collect().await.unwrap().to_bytes() };
        (parts.status, parts.headers, String::from_utf8_lossy(&body).into_owned())
    }

    /// Signs in with the printed link, and returns the cookie.
    async fn cookie(&self) -> String {
        let body = format!("{{\"secret\":\"{}\"}}", *self.links.borrow());
        let (status, headers, _) =
            self.ask(Method::POST, "/api/session", &[HOST, ORIGIN, JSON], &body).await;
        assert_eq!(status, StatusCode::NO_CONTENT);
        let cookie = headers["set-cookie"].to_str().unwrap();
        assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
        cookie.split(';').next().unwrap().to_owned()
    }
}

#[tokio::test]
async fn nothing_of_the_swarm_is_told_without_a_session() {
    let server = server(false);
    for path in ["/api/live", "/api/logs?service=x", "/api/nothing"] {
        let (status, ..) = server.ask(Method::GET, path, &[HOST], "").await;
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{path}");
        let forged = [HOST, ("cookie", "skep-8377=forged")];
        assert_eq!(server.ask(Method::GET, path, &forged, "").await.0, StatusCode::UNAUTHORIZED);
    }
    let run =
        server.ask(Method::POST, "/api/run", &[HOST, ORIGIN, JSON], "[\"raft\",\"transfer\"]");
    assert_eq!(run.await.0, StatusCode::UNAUTHORIZED);
    let cookie = server.cookie().await;
    let own = [HOST, ("cookie", cookie.as_str())];
    assert_eq!(server.ask(Method::GET, "/api/live", &own, "").await.0, StatusCode::OK);
    assert_eq!(server.ask(Method::GET, "/api/nothing", &own, "").await.0, StatusCode::NOT_FOUND);
    // Another dashboard on this machine has its own sessions.
    let other = [("host", "127.0.0.1:8378"), ("cookie", cookie.as_str())];
    assert_eq!(server.ask(Method::GET, "/api/live", &other, "").await.0, StatusCode::UNAUTHORIZED);
}

#[tokio::test]
async fn only_our_own_pages_change_something_and_only_by_post() {
    let server = server(false);
    let cookie = server.cookie().await;
    let own = ("cookie", cookie.as_str());
    let body = "[\"service\",\"scale\",\"--detach\",\"web=3\"]";
    for (method, headers, expected) in [
        (Method::POST, &[HOST, own, JSON, ORIGIN][..], StatusCode::OK),
        (Method::POST, &[HOST, own, JSON], StatusCode::FORBIDDEN),
        (
            Method::POST,
            &[HOST, own, JSON, ("origin", "http://evil.example")],
            StatusCode::FORBIDDEN,
        ),
        (Method::POST, &[("host", "evil.example"), own, JSON], StatusCode::MISDIRECTED_REQUEST),
        // A form on another site can send a request like this, without the JSON content type.
        (Method::POST, &[HOST, own, ORIGIN], StatusCode::UNSUPPORTED_MEDIA_TYPE),
        (Method::GET, &[HOST, own], StatusCode::METHOD_NOT_ALLOWED),
    ] {
        let (status, _, printed) = server.ask(method, "/api/run", headers, body).await;
        assert_eq!(status, expected, "{headers:?} {printed}");
        assert_eq!(printed.contains("service scale --detach web=3"), status == StatusCode::OK);
    }
}

#[tokio::test]
async fn a_read_only_dashboard_only_reads() {
    let server = server(true);
    let cookie = server.cookie().await;
    let headers = [HOST, ORIGIN, JSON, ("cookie", cookie.as_str())];
    for (body, expected) in [
        ("[\"service\",\"explain\",\"web\"]", StatusCode::OK),
        ("[\"service\",\"rm\",\"web\"]", StatusCode::FORBIDDEN),
        ("[\"swarm\",\"join-token\",\"worker\"]", StatusCode::FORBIDDEN),
    ] {
        assert_eq!(
            server.ask(Method::POST, "/api/run", &headers, body).await.0,
            expected,
            "{body}"
        );
    }
}

#[tokio::test]
async fn a_page_may_load_and_run_only_what_is_ours() {
    let server = server(false);
    let (status, headers, page) = server.ask(Method::GET, "/services/x", &[HOST], "").await;
    assert_eq!(status, StatusCode::OK);
    let policy = headers["content-security-policy"].to_str().unwrap();
    assert!(policy.contains("default-src 'none'; script-src 'self'") && !policy.contains("unsafe"));
    assert!(!page.contains("style=") && !page.contains("<script>"), "{page}");
    let (status, headers, _) = server.ask(Method::GET, "/web/main.js", &[HOST], "").await;
    assert_eq!(status, StatusCode::OK);
    assert_eq!(headers["content-type"], "text/javascript; charset=utf-8");
    assert_eq!(headers["x-content-type-options"], "nosniff");
    assert_eq!(
        server.ask(Method::GET, "/web/../Cargo.toml", &[HOST], "").await.0,
        StatusCode::NOT_FOUND
    );
}
