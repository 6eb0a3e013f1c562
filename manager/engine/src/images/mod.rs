//! The node's side of image cleanup: it keeps a `record` of the images that tasks have used, and
//! removes one when a manager says so. It never uses force.

mod record;
#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_docker_client::{Engine, EngineError, optional};
use skep_proto::skep::{ImageCommand, NodeImages};
use skep_work::Pace;
use tracing::debug;

use self::record::{Record, tags};
use crate::{
    disks::{self, Folders},
    local_engine::unit,
};

/// The containers of tasks stay for some updates, and the engine remembers 256 events.
const OBSERVE_INTERVAL: Duration = Duration::from_secs(10);
/// The polling interval on an idle node. It can be long, because every relevant change is an event,
/// which makes the node active.
const IDLE_INTERVAL: Duration = Duration::from_secs(3600);
/// The timeout of a call to the engine. A slow disk needs this long to remove a large image, or to
/// list thousands.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(300);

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
        Images {
            engine: engine.within(ENGINE_TIMEOUT),
            file,
            record: Mutex::new(stored.unwrap_or_default()),
        }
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
        let containers = self.engine.containers(&Value::Null).await?;
        self.record.lock().add_tasks(&containers);
        let transfers = json!({ "event": ["pull", "push"] });
        for event in
            self.engine.events_between(&since.to_string(), &until.to_string(), &transfers).await?
        {
            if let Ok(image) = self.engine.image(&event.actor.id).await {
                self.record.lock().set_in_registry(image.id, &event.actor.id);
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
    pub async fn answer(&self, command: &ImageCommand) -> Result<NodeImages, EngineError> {
        let folders = Folders::of(&self.engine).await?;
        let mut images = Vec::new();
        if command.remove_id.is_empty() {
            let all = self.engine.images(&Value::Null).await?;
            let containers = self.engine.containers(&Value::Null).await?;
            let mut record = self.record.lock();
            record.retain(&all);
            images = record.removable(&all, &containers, folders.is_containerd);
        } else {
            optional(self.remove(&command.remove_id, &folders).await)?;
        }
        Ok(NodeImages { images, disk: disks::space(&folders.images).await })
    }

    async fn remove(&self, id: &str, folders: &Folders) -> Result<(), EngineError> {
        if !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b':') {
            return Err(EngineError::Refused {
                status: StatusCode::BAD_REQUEST,
                message: "invalid ID of an image".into(),
            });
        }
        let image = self.engine.image(id).await?;
        let containers = self.engine.containers(&Value::Null).await?;
        let only = std::slice::from_ref(&image);
        if self.record.lock().removable(only, &containers, folders.is_containerd).is_empty() {
            let message = format!("image {id} is in use again");
            return Err(EngineError::Refused { status: StatusCode::CONFLICT, message });
        }
        // Without force, the engine removes no image that has several tags.
        for name in Vec::from_iter(tags(&image).skip(1).chain([&image.id])) {
            self.engine.untag(name).await?;
        }
        Ok(())
    }
}

fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
