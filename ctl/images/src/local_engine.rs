//! Calls the user's engine through its socket, if it runs on this machine. A call takes a few
//! milliseconds, and a start of `docker` ten times as long.

use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use http::{Method, Request, StatusCode, header::CONTENT_TYPE};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};
use serde_json::{Value, json};
use skep_ctl_base::errors::{Failure, one_line};
use skep_unix_http::Reply;
use tokio::sync::OnceCell;

use crate::docker::{self, LocalImage};

/// `{}` in Base64. Old engines refuse a push without a login.
const NO_LOGIN: &str = "e30=";
/// The progress of a push is the largest response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The characters of a filter in JSON that a URL must not contain.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>');

/// The socket of the engine. The names that its methods take are our own, and have no `&` or `?`.
pub struct LocalEngine(PathBuf);

impl LocalEngine {
    /// Returns the engine of Docker's current context, unless it is on another machine. The result
    /// is cached.
    pub async fn get() -> Option<&'static LocalEngine> {
        static ENGINE: OnceCell<Option<LocalEngine>> = OnceCell::const_new();
        ENGINE.get_or_init(LocalEngine::locate).await.as_ref()
    }

    async fn locate() -> Option<LocalEngine> {
        let arguments = ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"];
        let host = docker::output(&arguments).await.ok()?;
        let engine = LocalEngine(host.strip_prefix("unix://")?.into());
        // A socket may lead to a virtual machine, or through a tunnel.
        let info = engine.call(Method::GET, "info").await.ok()?;
        let info: Value = serde_json::from_str(&info).ok()?;
        (hostname::get().ok()? == info["Name"].as_str()?).then_some(engine)
    }

    pub(crate) async fn inspect(&self, name: &str) -> Result<LocalImage, Failure> {
        LocalImage::parse(&self.call(Method::GET, &format!("images/{name}/json")).await?)
    }

    /// Lists the names of the images that match one of the patterns. Returns none if the call
    /// fails.
    pub async fn names(&self, patterns: &[String]) -> Vec<String> {
        let path = format!("images/json?filters={}", json!({ "reference": patterns }));
        let images = self.call(Method::GET, &path).await.unwrap_or_default();
        let images: Vec<Value> = serde_json::from_str(&images).unwrap_or_default();
        let names = images.iter().filter_map(|image| image["RepoTags"].as_array()).flatten();
        names.filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub async fn tag(&self, id: &str, repository: &str, tag: &str) -> Result<(), Failure> {
        let path = format!("images/{id}/tag?repo={repository}&tag={tag}");
        self.call(Method::POST, &path).await.map(drop)
    }

    /// Takes a name off an image. The layers stay for the next build.
    pub async fn untag(&self, name: &str) {
        let _ = self.call(Method::DELETE, &format!("images/{name}?noprune=1")).await;
    }

    /// Returns whether the push has succeeded. Dropping the future cancels it.
    pub async fn push(&self, repository: &str, tag: &str) -> bool {
        let path = format!("images/{repository}/push?tag={tag}");
        self.call(Method::POST, &path).await.is_ok_and(|progress| !has_error(&progress))
    }

    /// Reads an object or a list.
    pub async fn read(&self, path: &str) -> Result<Value, Failure> {
        Ok(serde_json::from_str(&self.call(Method::GET, path).await?).unwrap_or_default())
    }

    /// Reads an object; `None` if it does not exist.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        let reply = self.request(Method::GET, path, &Value::Null).await?;
        if reply.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        Ok(Some(serde_json::from_str(&body_of(&reply)?).unwrap_or_default()))
    }

    /// Reads the `size`, `mode` and `mtime` of a path in a container; `None` if that fails.
    pub async fn stat(&self, container: &str, path: &Path) -> Option<Value> {
        let path = percent_encode(path.as_os_str().as_encoded_bytes(), NON_ALPHANUMERIC);
        let request = Request::head(format!("/containers/{container}/archive?path={path}"));
        let response =
            skep_unix_http::send(&self.0, request.body(String::new()).ok()?).await.ok()?;
        let header = response.headers().get("x-docker-container-path-stat")?;
        serde_json::from_slice(&BASE64.decode(header.as_bytes()).ok()?).ok()
    }

    /// Creates or changes an object. With `Value::Null`, the request has no body.
    pub async fn post(&self, path: &str, body: &Value) -> Result<(), Failure> {
        self.send(Method::POST, path, body).await.map(drop)
    }

    pub async fn delete(&self, path: &str) -> Result<(), Failure> {
        self.call(Method::DELETE, path).await.map(drop)
    }

    async fn call(&self, method: Method, path: &str) -> Result<String, Failure> {
        self.send(method, path, &Value::Null).await
    }

    async fn send(&self, method: Method, path: &str, body: &Value) -> Result<String, Failure> {
        body_of(&self.request(method, path, body).await?)
    }

    async fn request(&self, method: Method, path: &str, body: &Value) -> Result<Reply, Failure> {
        let uri = format!("/{}", utf8_percent_encode(path, ESCAPED));
        let head = Request::builder().method(method).uri(uri).header("x-registry-auth", NO_LOGIN);
        let (head, body) = match body {
            Value::Null => (head, String::new()),
            object => (head.header(CONTENT_TYPE, "application/json"), object.to_string()),
        };
        let reply = skep_unix_http::call(&self.0, head, body.into(), RESPONSE_BYTES_MAX).await;
        reply.map_err(|_| failed("it does not answer; check that Docker runs"))
    }
}

/// Returns the body of a reply, or the engine's error.
fn body_of(reply: &Reply) -> Result<String, Failure> {
    // The second status is that of a container which is started or stopped already.
    if reply.status.is_success() || reply.status == StatusCode::NOT_MODIFIED {
        return Ok(String::from_utf8_lossy(&reply.body).into_owned());
    }
    Err(failed(reply.text_field("message").as_deref().unwrap_or(reply.status.as_str())))
}

fn failed(why: &str) -> Failure {
    Failure::Invalid(format!("a request to the Docker Engine has failed: {}", one_line(why)))
}

/// A push that fails has the status 200, and an error among its messages.
fn has_error(progress: &str) -> bool {
    let mut messages = serde_json::Deserializer::from_str(progress).into_iter::<Value>();
    !messages.all(|message| message.is_ok_and(|message| message.get("errorDetail").is_none()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_has_failed_if_its_progress_has_an_error_or_is_cut() {
        let pushed = "{\"status\":\"Preparing\"}\r\n{\"status\":\"Pushed\"}\r\n";
        assert!(!has_error(pushed));
        assert!(has_error(&format!("{pushed}{{\"errorDetail\":{{\"message\":\"refused\"}}}}")));
        assert!(has_error(&pushed[..30]));
    }
}
