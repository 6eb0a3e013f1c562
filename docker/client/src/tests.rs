use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::UnixListener,
};

use super::*;

/// Makes a call to a server that gives this answer. Returns the request's first line, and the
/// result.
async fn exchange<T>(status: u16, body: &str, call: impl AsyncFn(&Engine) -> T) -> (String, T) {
    let folder = tempfile::tempdir().unwrap();
    let engine = Engine::new(&folder.path().join("socket"));
    let listener = UnixListener::bind(engine.socket()).unwrap();
    let serve = async {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
        }
        let length = body.len();
        let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).await.unwrap();
        head.lines().next().unwrap().to_owned()
    };
    tokio::join!(serve, call(&engine))
}

#[tokio::test]
async fn a_name_cannot_add_a_query_to_a_request() {
    let (line, _) = exchange(200, "{}", async |it| it.image("a/b:1?force=1&x #").await).await;
    assert_eq!(line, "GET /images/a/b:1%3Fforce%3D1%26x%20%23/json HTTP/1.1");
}

#[tokio::test]
async fn a_missing_volume_is_none_and_any_other_refusal_is_an_error() {
    let inspect = async |it: &Engine| it.volume("data").await.map_err(|error| error.to_string());
    assert_eq!(exchange(404, r#"{"message":"no"}"#, inspect).await.1, Ok(None));
    assert_eq!(exchange(500, r#"{"message":"no"}"#, inspect).await.1, Err("no".into()));
    assert!(exchange(200, "<html>", inspect).await.1.is_err());
}

#[tokio::test]
async fn a_push_has_failed_if_its_progress_has_an_error_or_is_cut() {
    let push = async |it: &Engine| it.push("shop", "1").await.map_err(|error| error.to_string());
    let pushed = "{\"status\":\"Preparing\"}\r\n{\"status\":\"Pushed\"}\r\n";
    let refused = format!(r#"{pushed}{{"errorDetail":{{"message":"refused"}}}}"#);

    assert_eq!(exchange(200, pushed, push).await.1, Ok(()));
    assert_eq!(exchange(200, &refused, push).await.1, Err("refused".into()));
    assert!(exchange(200, &pushed[..30], push).await.1.is_err());
}

#[tokio::test]
async fn the_start_of_a_running_container_is_no_error() {
    assert!(exchange(304, "", async |it| it.act("web", "start").await).await.1.is_ok());
}
