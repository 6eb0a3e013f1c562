//! The new images of services, and the updates that apply them.

use std::fmt;

use skep_objects::{
    auto_update::{has_data, unversioned_tag},
    backups::{BackupPolicy, is_declined},
    containers::tasks_of,
    labels::{AUTO_UPDATE_ANY_VERSION, VOLUME_BACKUP},
    task_end::{run_time, status_time},
};
use skep_proto::{
    skep::{BackupRepository, ImageUpdate, NewImage, image_update::Phase},
    swarmkit::{Service, Task, TaskSpec, TaskState},
};
use skep_store::Tables;

use crate::{ReadError, Typed};

impl Typed for NewImage {
    const KIND: &'static str = "skep.new-image";
    const MESSAGE: &'static str = "skep.v1.NewImage";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.service_id.clone()]
    }
}

impl Typed for ImageUpdate {
    const KIND: &'static str = "skep.image-update";
    const MESSAGE: &'static str = "skep.v1.ImageUpdate";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.number.to_string()]
    }
}

/// The readable updates, the oldest first.
pub fn updates(tables: &Tables) -> Vec<ImageUpdate> {
    let mut all = Vec::from_iter(crate::list_readable::<ImageUpdate>(tables, &[]));
    all.sort_by_key(|update| update.number);
    all
}

/// Whether nothing more happens in the update.
pub fn has_ended(update: &ImageUpdate) -> bool {
    update.phase() >= Phase::Done
}

/// The names of the update's services, for a sentence.
pub fn service_names(update: &ImageUpdate) -> String {
    Vec::from_iter(update.services.iter().map(|service| service.name.as_str())).join(", ")
}

/// The end of a sentence about an update that has succeeded.
pub fn backup_clause(update: &ImageUpdate) -> &'static str {
    if !update.backups.is_empty() {
        ", after a backup"
    } else if update.services.iter().any(|service| service.has_data) {
        ", without a backup of its data"
    } else {
        ""
    }
}

/// The arguments of the `skep` commands that undo an update which has stopped. The old image comes
/// first, because the new one would change the restored data again.
pub fn way_back(update: &ImageUpdate) -> Vec<Vec<&str>> {
    let images = update.services.iter().map(|service| {
        vec!["service", "update", "--detach", "--image", &service.old_image, &service.name]
    });
    let volumes = update
        .backups
        .iter()
        .map(|saved| vec!["volume", "restore", "--stop", "--id", &saved.backup_id, &saved.name]);
    images.chain(volumes).collect()
}

/// The image of a task spec; empty if it has no container.
pub fn image_of(spec: Option<&TaskSpec>) -> &str {
    spec.and_then(TaskSpec::container).map_or("", |container| &container.image)
}

/// An image as people read it: with the beginning of its digest, and without an at sign.
pub fn shown(image: &str) -> String {
    match image.split_once('@') {
        Some((name, digest)) => format!("{name} ({})", short_digest(digest)),
        None => image.to_owned(),
    }
}

/// The first digits of a digest, or of the one in an image.
pub fn short_digest(text: &str) -> String {
    text.rsplit(':').next().unwrap_or_default().chars().take(12).collect()
}

/// The record of a service, if it names a digest that the service does not have.
pub fn available(tables: &Tables, service: &Service) -> Result<Option<NewImage>, ReadError> {
    let found = crate::get::<NewImage>(tables, &[&service.id])?;
    Ok(found.filter(|new| !new.digest.is_empty() && new.image == image_of(service.task_spec())))
}

/// Why a new image is not applied by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The text is about the versions. Not even a request overrides it.
    MajorVersion(String),
    /// The service has had it, and it has failed or was rolled back.
    Tried,
    /// The service has data, and this tag.
    Unversioned(String),
    /// The service has data.
    NoBackup,
}

impl Hold {
    /// The first reason that applies.
    pub fn of(tables: &Tables, service: &Service, new: &NewImage) -> Option<Hold> {
        let spec = service.spec.as_ref()?;
        let previous = service.previous_spec.as_ref().and_then(|spec| spec.task.as_deref());
        if !new.major_change.is_empty() {
            Some(Hold::MajorVersion(new.major_change.clone()))
        } else if new.tried_digests.contains(&new.digest)
            || image_of(previous).ends_with(&new.digest)
        {
            Some(Hold::Tried)
        } else if let Some(tag) = unversioned_tag(spec) {
            Some(Hold::Unversioned(tag.to_owned()))
        } else {
            let is_saved = has_backups(tables, service) || is_declined(spec);
            (has_data(spec) && !is_saved).then_some(Hold::NoBackup)
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hold::MajorVersion(versions) => {
                write!(f, "{versions}; write a tag with the old version, or upgrade by hand")
            }
            Hold::Tried => f.write_str("it has failed before, or was rolled back"),
            Hold::Unversioned(tag) => write!(
                f,
                "the service has data, and the tag {tag} names no version; write one, or add the \
                 label {AUTO_UPDATE_ANY_VERSION}=true"
            ),
            Hold::NoBackup => write!(
                f,
                "the service has data, and no backups; add a repository and the label \
                 {VOLUME_BACKUP}"
            ),
        }
    }
}

/// Whether an update can back the service up first.
pub fn has_backups(tables: &Tables, service: &Service) -> bool {
    BackupPolicy::of(service).is_some() && crate::keys::<BackupRepository>(tables, &[]).count() > 0
}

/// Whether a container of this image has started for the service.
pub fn has_run(tables: &Tables, service: &Service, image: &str) -> bool {
    let has_started = |task: &Task| {
        let state = task.status.as_ref().map(|status| status.state()).unwrap_or_default();
        (TaskState::Starting..=TaskState::Complete).contains(&state)
            || state == TaskState::Failed
            || !run_time(task, status_time(task)).is_zero()
    };
    tasks_of(tables, service)
        .any(|task| image_of(task.spec.as_deref()) == image && has_started(task))
}

/// Whether an update has started the service's image on its data, and has not succeeded. The old
/// image must then not return by itself. An unreadable update counts for each service with data.
pub fn may_have_migrated(tables: &Tables, service: &Service) -> bool {
    let image = image_of(service.task_spec());
    let concerns = |update: ImageUpdate| {
        update.image == image
            && matches!(update.phase(), Phase::Deploying | Phase::Watching | Phase::Stopped)
            && update.services.iter().any(|updated| updated.id == service.id)
    };
    service.spec.as_ref().is_some_and(has_data)
        && crate::list(tables, &[]).any(|update| update.map_or(true, concerns))
        && has_run(tables, service, image)
}
