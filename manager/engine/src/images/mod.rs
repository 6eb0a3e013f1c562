//! The node's side of image cleanup: it keeps a `record` of the images that tasks have used, and
//! removes one when a manager says so. It never uses force.

mod record;
#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use skep_engine_api::server::{
    engine::{Engine, get},
    error::ApiError,
};
use skep_proto::skep::{ImageCommand, NodeImages};
use tracing::debug;

use self::record::{Container, Image, Record};
use crate::{
    disks::{self, Folders},
    local_engine::unit,
    pace::Pace,
};

/// The containers of tasks stay for some updates, and the engine remembers 256 events.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(10);
/// The polling interval on an idle node. It can be long, because every relevant change is an event,
/// which makes the node active.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);
/// The timeout of a call to the engine. A slow disk needs this long to remove a large image, or to
/// list thousands.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(300);
/// The filter `{"event":["pull","push"]}`.
const TRANSFERS: &str = "%7B%22event%22:[%22pull%22,%22push%22]%7D";
const ALL_CONTAINERS: &str = "/containers/json?all=1";

pub struct Images {
    engine: Engine,
    file: PathBuf,
    record: Mutex<Record>,
}

impl Images {
    /// Loads the record of images from `file`. A missing or damaged file only means that more
    /// images are kept.
    pub fn new(engine: Engine, file: PathBuf) -> Images {
        let stored = std::fs::read(&file).ok().and_then(|json| serde_json::from_slice(&json).ok());
        Images { engine, file, record: Mutex::new(stored.unwrap_or_default()) }
    }

    /// Keeps the record current. Never returns; safe to drop.
    pub async fn observe(&self, pace: &Pace) {
        let (mut since, mut saved) = (now_seconds(), self.record.lock().clone());
        loop {
            pace.wait(OBSERVE_INTERVAL, IDLE_INTERVAL).await;
            let until = now_seconds();
            if !unit::is_stopped(self.engine.socket()).await
                && let Err(error) = self.update(since.min(until), until, &mut saved).await
            {
                debug!(%error, "cannot record the images of tasks");
            }
            since = until;
        }
    }

    async fn update(&self, since: u64, until: u64, saved: &mut Record) -> anyhow::Result<()> {
        let containers: Vec<Container> = self.read(ALL_CONTAINERS).await?;
        self.record.lock().add_tasks(&containers);
        let events = get(&format!("/events?since={since}&until={until}&filters={TRANSFERS}"));
        let events = self.engine.call(events, ENGINE_TIMEOUT).await?;
        for event in serde_json::Deserializer::from_slice(&events).into_iter::<Value>() {
            let event = event?;
            let Some(name) = event["Actor"]["ID"].as_str() else { continue };
            if let Ok(image) = self.read::<Image>(&format!("/images/{name}/json")).await {
                self.record.lock().set_in_registry(image.id, name);
            }
        }
        let record = self.record.lock().clone();
        if record != *saved {
            let (path, content) = (self.file.clone(), serde_json::to_vec(&record)?);
            let write = move || skep_host::replace_file(&path, &content, 0o644);
            skep_host::spawn_blocking(write).await.map_err(std::io::Error::other)??;
            *saved = record;
        }
        Ok(())
    }

    /// Lists the images that may be removed, or removes one of them.
    pub async fn answer(&self, command: &ImageCommand) -> Result<NodeImages, ApiError> {
        let folders = Folders::of(&self.engine).await?;
        let mut images = Vec::new();
        if command.remove_id.is_empty() {
            let all: Vec<Image> = self.read("/images/json").await?;
            let containers: Vec<Container> = self.read(ALL_CONTAINERS).await?;
            let mut record = self.record.lock();
            record.retain(&all);
            images = record.removable(&all, &containers, folders.is_containerd);
        } else {
            match self.remove(&command.remove_id, &folders).await {
                Err(error) if error.status() != StatusCode::NOT_FOUND => return Err(error),
                _ => {}
            }
        }
        Ok(NodeImages { images, disk: disks::space(&folders.images).await })
    }

    async fn remove(&self, id: &str, folders: &Folders) -> Result<(), ApiError> {
        if !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b':') {
            return Err(ApiError::bad_request("invalid ID of an image"));
        }
        let image: Image = self.read(&format!("/images/{id}/json")).await?;
        let containers: Vec<Container> = self.read(ALL_CONTAINERS).await?;
        let only = std::slice::from_ref(&image);
        if self.record.lock().removable(only, &containers, folders.is_containerd).is_empty() {
            return Err(ApiError::new(StatusCode::CONFLICT, format!("image {id} is in use again")));
        }
        // Without force, the engine removes no image that has several tags.
        let names: Vec<&String> = image.tags().skip(1).chain([&image.id]).collect();
        for name in names {
            let mut request = get(&format!("/images/{name}?noprune=1"));
            *request.method_mut() = Method::DELETE;
            self.engine.call(request, ENGINE_TIMEOUT).await?;
        }
        Ok(())
    }

    async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, ApiError> {
        let json = self.engine.call(get(path), ENGINE_TIMEOUT).await?;
        serde_json::from_slice(&json).map_err(|error| self.engine.failed(&error.to_string()))
    }
}

fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
