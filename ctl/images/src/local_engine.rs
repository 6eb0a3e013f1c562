//! Calls the user's engine through its socket, if it runs on this machine. A call takes a few
//! milliseconds, and a start of `docker` ten times as long.

use reqwest::{Client, Method, RequestBuilder, StatusCode, header::CONTENT_TYPE};
use serde_json::{Value, json};
use skep_ctl_base::errors::{Failure, one_line};
use tokio::sync::OnceCell;

use crate::docker::{self, LocalImage};

/// `{}` in Base64. Old engines refuse a push without a login.
const NO_LOGIN: &str = "e30=";

/// The names that its methods take are our own, and need no escaping.
pub struct LocalEngine(Client);

impl LocalEngine {
    /// The engine of Docker's context, unless it is on another machine. Docker is asked only once.
    pub async fn get() -> Option<&'static LocalEngine> {
        static ENGINE: OnceCell<Option<LocalEngine>> = OnceCell::const_new();
        ENGINE.get_or_init(LocalEngine::find).await.as_ref()
    }

    async fn find() -> Option<LocalEngine> {
        let arguments = ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"];
        let host = docker::output(&arguments).await.ok()?;
        let client = Client::builder().unix_socket(host.strip_prefix("unix://")?);
        let engine = LocalEngine(client.no_proxy().tls_certs_only([]).build().ok()?);
        // A socket may lead to a virtual machine, or through a tunnel.
        let info = engine.call(Method::GET, "info").await.ok()?;
        let info: Value = serde_json::from_str(&info).ok()?;
        (hostname::get().ok()? == info["Name"].as_str()?).then_some(engine)
    }

    pub(crate) async fn inspect(&self, name: &str) -> Result<LocalImage, Failure> {
        LocalImage::parse(&self.call(Method::GET, &format!("images/{name}/json")).await?)
    }

    /// The names of the images that match one of the patterns. Empty if the call fails.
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

    /// Creates or changes an object. With `Value::Null`, the request has no body.
    pub async fn post(&self, path: &str, body: &Value) -> Result<(), Failure> {
        let mut request = self.request(Method::POST, path);
        if !body.is_null() {
            request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        LocalEngine::send(request).await.map(drop)
    }

    pub async fn delete(&self, path: &str) -> Result<(), Failure> {
        self.call(Method::DELETE, path).await.map(drop)
    }

    async fn call(&self, method: Method, path: &str) -> Result<String, Failure> {
        LocalEngine::send(self.request(method, path)).await
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.0.request(method, format!("http://docker/{path}"))
    }

    async fn send(request: RequestBuilder) -> Result<String, Failure> {
        let failed = |why: &str| {
            Failure::Invalid(format!(
                "a request to the Docker Engine has failed: {}",
                one_line(why)
            ))
        };
        let unanswered = |_| failed("it does not answer; check that Docker runs");
        let response =
            request.header("x-registry-auth", NO_LOGIN).send().await.map_err(unanswered)?;
        let status = response.status();
        let text = response.text().await.map_err(unanswered)?;
        // The second status is that of a container which is started or stopped already.
        if status.is_success() || status == StatusCode::NOT_MODIFIED {
            return Ok(text);
        }
        let error: Value = serde_json::from_str(&text).unwrap_or_default();
        Err(failed(error["message"].as_str().unwrap_or(status.as_str())))
    }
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
