//! The engine's calls, by the kind of their object. `filters` are those of Docker's API, such as
//! `{"label": ["a=b"]}`, or `Value::Null` for none.

use std::{
    future::ready,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::{Stream, StreamExt as _};
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{holder::HELD_BY_LABEL, *};

/// The characters that do not stay as they are in a path or a query.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b':').remove(b'/');
/// `{}` in Base64. Old engines refuse a push without a login.
const NO_LOGIN: &str = "e30=";
/// The engine has its past events in memory.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Encodes a name for a path, or a value for a query.
pub fn encoded(text: impl AsRef<[u8]>) -> String {
    percent_encode(text.as_ref(), ESCAPED).to_string()
}

fn filtered(path: &str, filters: &Value) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    match filters {
        Value::Null => path.to_owned(),
        filters => format!("{path}{separator}filters={}", encoded(filters.to_string())),
    }
}

impl Engine {
    pub async fn info(&self) -> Result<Info> {
        self.get("/info").await
    }

    /// Pings the engine, and returns the headers of its response.
    pub async fn ping(&self) -> Option<HeaderMap> {
        let ping = timeout(self.timeout, self.open(Method::GET, "/_ping", &Value::Null, &[]));
        Some(ping.await.ok()?.ok()?.into_parts().0.headers)
    }

    pub async fn plugins(&self) -> Result<Vec<Plugin>> {
        self.get::<Option<_>>("/plugins").await.map(Option::unwrap_or_default)
    }

    /// Lists containers in any state, the newest first.
    pub async fn containers(&self, filters: &Value) -> Result<Vec<ContainerSummary>> {
        self.get(&filtered("/containers/json?all=1", filters)).await
    }

    pub async fn running_containers(&self, filters: &Value) -> Result<Vec<ContainerSummary>> {
        self.get(&filtered("/containers/json", filters)).await
    }

    pub async fn container(&self, id: &str) -> Result<Container> {
        self.get(&format!("/containers/{}/json", encoded(id))).await
    }

    /// Acts on a container. The `action` is one such as `start` or `stop?t=10`.
    pub async fn act(&self, id: &str, action: &str) -> Result<()> {
        self.post(&format!("/containers/{}/{action}", encoded(id)), &Value::Null).await
    }

    /// Returns the ID of the container in which a task works: the real container of a holder, and
    /// otherwise its own. It never returns that of a holder.
    pub async fn working_container(&self, container: &Container) -> Result<String> {
        if !container.is_holder() {
            return Ok(container.id.clone());
        }

        // Any image can have the first label, but the engine sets the second.
        let task_id = container.task_id().unwrap_or_default();
        let labels =
            [format!("{HELD_BY_LABEL}={}", container.id), format!("{TASK_LABEL}={task_id}")];
        let found = self.running_containers(&json!({ "label": labels })).await?;
        found.into_iter().next().map(|real| real.id).ok_or_else(|| EngineError::Refused {
            status: StatusCode::CONFLICT,
            message: "the task's container does not run now; see the log of its service".into(),
        })
    }

    /// Describes a file in a container. Returns `None` if that fails.
    pub async fn stat(&self, id: &str, path: &Path) -> Option<PathStat> {
        let path = encoded(path.as_os_str().as_encoded_bytes());
        let path = format!("/containers/{id}/archive?path={path}");
        let response = self.open(Method::HEAD, &path, &Value::Null, &[]).await.ok()?;
        let header = response.headers().get("x-docker-container-path-stat")?;
        self.parse(&BASE64_STANDARD.decode(header).ok()?).ok()
    }

    pub async fn exec(&self, id: &str) -> Result<Exec> {
        self.get(&format!("/exec/{}/json", encoded(id))).await
    }

    pub async fn images(&self, filters: &Value) -> Result<Vec<Image>> {
        self.get(&filtered("/images/json", filters)).await
    }

    pub async fn image(&self, name: &str) -> Result<Image> {
        self.get(&format!("/images/{}/json", encoded(name))).await
    }

    pub async fn tag(&self, id: &str, repository: &str, tag: &str) -> Result<()> {
        let [id, repository, tag] = [id, repository, tag].map(encoded);
        self.post(&format!("/images/{id}/tag?repo={repository}&tag={tag}"), &Value::Null).await
    }

    /// Takes a name off an image, and removes the image with its last name. The images that it was
    /// built from stay.
    pub async fn untag(&self, name: &str) -> Result<()> {
        self.delete(&format!("/images/{}?noprune=1", encoded(name))).await
    }

    /// Pulls an image, however long that takes. `login` is the value of Docker's header.
    pub async fn pull(&self, name: &str, login: &str) -> Result<()> {
        // Without a tag, the engine would pull all tags.
        let has_version = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
        let tag = if has_version { "" } else { "&tag=latest" };
        self.transfer(&format!("/images/create?fromImage={}{tag}", encoded(name)), login).await
    }

    /// Pushes an image without a login, however long that takes.
    pub async fn push(&self, repository: &str, tag: &str) -> Result<()> {
        let path = format!("/images/{}/push?tag={}", encoded(repository), encoded(tag));
        self.transfer(&path, NO_LOGIN).await
    }

    async fn transfer(&self, path: &str, login: &str) -> Result<()> {
        let headers = [("x-registry-auth", login)];
        let progress =
            self.read(self.open(Method::POST, path, &Value::Null, &headers).await?).await?;
        match self.parse_lines::<Message>(&progress)?.into_iter().find_map(|it| it.error_detail) {
            Some(error) => {
                Err(EngineError::Refused { status: StatusCode::OK, message: error.message })
            }
            None => Ok(()),
        }
    }

    pub async fn networks(&self, filters: &Value) -> Result<Vec<Network>> {
        self.get(&filtered("/networks", filters)).await
    }

    pub async fn network(&self, name: &str) -> Result<Network> {
        self.get(&format!("/networks/{}", encoded(name))).await
    }

    /// Inspects a network of the swarm, with its DNS records.
    pub async fn network_with_services(&self, id: &str) -> Result<Network> {
        self.get(&format!("/networks/{}?verbose=true", encoded(id))).await
    }

    pub async fn create_network(&self, network: &Network) -> Result<()> {
        let mut request = json!(network);
        // Without this, an engine before version 25 accepts a name twice.
        request["CheckDuplicate"] = true.into();
        self.post("/networks/create", &request).await
    }

    pub async fn connect(&self, network: &str, container: &str, endpoint: &Endpoint) -> Result<()> {
        let body = json!({ "Container": container, "EndpointConfig": endpoint });
        self.post(&format!("/networks/{}/connect", encoded(network)), &body).await
    }

    /// Takes a container off a network. With `is_forced`, the network may be gone.
    pub async fn disconnect(&self, network: &str, container: &str, is_forced: bool) -> Result<()> {
        let body = json!({ "Container": container, "Force": is_forced });
        self.post(&format!("/networks/{}/disconnect", encoded(network)), &body).await
    }

    pub async fn volumes(&self, filters: &Value) -> Result<Vec<Volume>> {
        Ok(self.get::<Volumes>(&filtered("/volumes", filters)).await?.volumes)
    }

    /// Inspects a volume. Returns `None` if the engine lacks it.
    pub async fn volume(&self, name: &str) -> Result<Option<Volume>> {
        optional(self.get(&format!("/volumes/{}", encoded(name))).await)
    }

    /// Creates a local volume. Returns the one of this name if there is one.
    pub async fn create_volume(&self, name: &str, labels: &Labels) -> Result<Volume> {
        let request = json!({ "Name": name, "Driver": "local", "Labels": labels });
        self.parse(&self.call(Method::POST, "/volumes/create", &request).await?)
    }

    /// Removes a volume, unless it is gone.
    pub async fn remove_volume(&self, name: &str) -> Result<()> {
        optional(self.delete(&format!("/volumes/{}", encoded(name))).await).map(drop)
    }

    /// Returns those of the engine's last 256 events that pass the filters, the oldest first.
    pub async fn past_events(&self, filters: &Value) -> Result<Vec<Event>> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let until = format!("{}.{:09}", now.as_secs(), now.subsec_nanos());
        self.within(EVENTS_TIMEOUT).events_between("1", &until, filters).await
    }

    /// Returns the events between two times in Unix seconds, as far as the engine has them.
    pub async fn events_between(
        &self,
        since: &str,
        until: &str,
        filters: &Value,
    ) -> Result<Vec<Event>> {
        let path = filtered(&format!("/events?since={since}&until={until}"), filters);
        self.parse_lines(&self.call(Method::GET, &path, &Value::Null).await?)
    }

    /// Yields whenever the engine has had events that pass the filters, and ends with the
    /// connection.
    pub async fn changes(&self, filters: &Value) -> Result<impl Stream<Item = ()> + use<>> {
        let path = filtered("/events", filters);
        let response = self.open(Method::GET, &path, &Value::Null, &[]).await?;
        if !response.status().is_success() {
            return Err(self.failed(response.status()));
        }
        Ok(response.into_data_stream().take_while(|data| ready(data.is_ok())).map(drop))
    }

    fn parse_lines<T: DeserializeOwned>(&self, lines: &[u8]) -> Result<Vec<T>> {
        let parsed: Result<_, _> =
            serde_json::Deserializer::from_slice(lines).into_iter().collect();
        parsed.map_err(|error| self.failed(error))
    }
}
