//! The new images of services, and the updates that apply them.

mod holds;
mod status;

use std::cmp::Reverse;

use skep_docker_json::image::ImageReference;
use skep_objects::{
    backups::data_names,
    https::is_proxy,
    images::{
        auto_update::{WRITTEN_IMAGE_LABEL, has_data},
        swarm_images::Name,
    },
    labels, names,
    service::one_off::purpose_of_service,
    settings::ServiceSettings,
    task::{
        containers::tasks_of,
        task_end::{run_time, status_time},
    },
    volumes::mounts,
};
use skep_proto::{
    skep::{
        Backup, BackupRepository, ImageUpdate, NewImage, SavedVolume, backup::Kind as BackupKind,
        backup_run::Kind as RunKind, image_update::Phase,
    },
    swarmkit::{Service, Task, TaskSpec, TaskState},
};
use skep_store::Tables;

use crate::{ReadError, Typed, backups};

pub use self::{
    holds::{Applications, Cause, Hold, has_window},
    status::UpdateStatus,
};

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

/// Returns the readable image updates, the oldest first.
pub fn updates(tables: &Tables) -> Vec<ImageUpdate> {
    crate::runs::all(tables)
}

/// Returns whether the update has reached a final phase, successful or not.
pub fn has_ended(update: &ImageUpdate) -> bool {
    update.phase() >= Phase::Done
}

/// Returns whether the update changes a proxy service, on which all sites depend.
pub fn is_of_proxy(tables: &Tables, update: &ImageUpdate) -> bool {
    let mut services =
        update.services.iter().filter_map(|updated| tables.get_text::<Service>(&updated.id));
    services.any(|service| is_proxy(service.task_spec()))
}

/// Joins the names of the update's services with commas.
pub fn service_names(update: &ImageUpdate) -> String {
    Vec::from_iter(update.services.iter().map(|service| service.name.as_str())).join(", ")
}

/// Returns the clause that says whether a successful update was preceded by a backup.
pub fn backup_clause(update: &ImageUpdate) -> &'static str {
    if !update.backups.is_empty() {
        ", after a backup"
    } else if update.services.iter().any(|service| service.has_data) {
        ", without a backup of its data"
    } else {
        ""
    }
}

/// Returns the end of a sentence about a successful update: its backup, and what it could not test.
pub fn result_clause(update: &ImageUpdate) -> String {
    match update.message.as_str() {
        "" => backup_clause(update).to_owned(),
        untested => format!("{}; {untested}", backup_clause(update)),
    }
}

/// A sentence that names the backups of an update that has failed.
pub fn backups_sentence(update: &ImageUpdate) -> String {
    let named = |saved: &SavedVolume| format!("{} of {}", short_id(saved), saved.name);
    match &Vec::from_iter(update.backups.iter().map(named))[..] {
        [] => "No backup was made before it.".to_owned(),
        all => format!("The backups from just before it are {}.", all.join(", ")),
    }
}

fn short_id(saved: &SavedVolume) -> &str {
    saved.backup_id.get(..8).unwrap_or(&saved.backup_id)
}

/// Returns the arguments of the `skep` commands that undo a failed update. The old image comes
/// first, because the new one would change the restored data again.
pub fn way_back(update: &ImageUpdate) -> Vec<Vec<&str>> {
    let mut commands = Vec::new();
    if update.phase() != Phase::RolledBack {
        for service in &update.services {
            let (image, name) = (service.old_image.as_str(), service.name.as_str());
            commands.push(vec!["service", "update", "--detach", "--image", image, name]);
        }
    }
    commands.extend(restores(&update.backups));
    commands
}

/// Returns the arguments of the `skep` commands that restore these backups. Volumes that were saved
/// at the same moment are restored together.
pub fn restores(backups: &[SavedVolume]) -> Vec<Vec<&str>> {
    let are_together = |first: &SavedVolume, second: &SavedVolume| {
        first.run != 0 && first.run == second.run && !first.is_dump && !second.is_dump
    };
    let mut commands = Vec::new();
    for volumes in backups.chunk_by(are_together) {
        let first = &volumes[0];
        let mut words = vec!["volume", "restore", "--id", &first.backup_id];
        if is_loaded_by_hand(first) {
            words.extend(["--output", short_id(first)]);
        } else {
            words.extend(["--stop", "--together"]);
        }
        words.extend(volumes.iter().map(|saved| saved.name.as_str()));
        commands.push(words);
    }
    commands
}

/// Returns the last known backup of each volume of these services that had begun by this time.
pub fn backups_before(tables: &Tables, services: &[&Service], time: i64) -> Vec<SavedVolume> {
    let of_runs = backups::runs(tables).into_iter().filter(|run| run.kind() == RunKind::Volumes);
    let of_runs = of_runs.flat_map(|run| run.volumes).filter_map(|volume| volume.backup);
    let last_ones = backups::statuses(tables).into_iter().filter_map(|status| status.last);
    let is_of = |service: &Service, backup: &Backup| {
        let is_mounted = mounts(service.task_spec()).iter().any(|it| it.source == backup.volume);
        is_mounted || backup.service_name == names::service(service)
    };
    let mut all = Vec::from_iter(of_runs.chain(last_ones));
    all.retain(|backup| backup.created_at <= time && services.iter().any(|it| is_of(it, backup)));

    all.sort_by_key(|backup| (backup.volume.clone(), Reverse(backup.created_at)));
    all.dedup_by(|older, newer| older.volume == newer.volume);
    all.sort_by_key(|backup| backup.number);
    let saved = |backup: Backup| SavedVolume {
        is_dump: backup.kind() == BackupKind::Dump,
        name: backup.volume,
        backup_id: backup.id,
        run: backup.number,
    };
    all.into_iter().map(saved).collect()
}

/// A restore loads a dump only into a volume.
fn is_loaded_by_hand(saved: &SavedVolume) -> bool {
    saved.is_dump && !data_names::is_volume(&saved.name)
}

/// Returns a sentence on what the user must still do by hand after the commands of [`way_back`], if
/// anything.
pub fn left_to_user(update: &ImageUpdate) -> Option<&'static str> {
    update.backups.iter().any(is_loaded_by_hand).then_some(
        "The dump of a host path is only written to a file. Load it into an empty database; see \
         docs/guides/restores.md.",
    )
}

/// Returns the image of a task spec, or an empty string if it has no container.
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

/// Returns the first 12 hex digits of a digest, or of the digest in an image reference.
pub fn short_digest(text: &str) -> String {
    text.rsplit(':').next().unwrap_or_default().chars().take(12).collect()
}

/// Reads the service's record of a new image, if it names a digest that the service does not have.
pub fn available(tables: &Tables, service: &Service) -> Result<Option<NewImage>, ReadError> {
    let found = crate::get::<NewImage>(tables, &[&service.id])?;
    Ok(found.filter(|new| !new.digest.is_empty() && new.image == image_of(service.task_spec())))
}

/// Returns the service's image if it follows a tag of a registry. A built image does not, nor does
/// one whose digest the user has written.
fn image_of_tag(service: &Service) -> Option<ImageReference<'_>> {
    let text = image_of(service.task_spec());
    let written = labels::text(service.spec.as_ref()?, WRITTEN_IMAGE_LABEL).unwrap_or_default();
    if Name::of(text).is_some() || purpose_of_service(service).is_some() || written.contains('@') {
        return None;
    }
    ImageReference::parse(text).filter(|image| image.tag.is_some() || image.digest.is_none())
}

/// Returns the service's image if it follows a tag of a registry, and was resolved to a digest
/// there.
pub fn tagged_image(service: &Service) -> Option<ImageReference<'_>> {
    image_of_tag(service).filter(|image| image.digest.is_some())
}

/// Returns the digest in an image reference, or an empty string if it has none.
pub fn digest_in(image: &str) -> &str {
    image.split_once('@').map_or("", |(_, digest)| digest)
}

/// Returns the image digest that the service had before its last change, or an empty string if it
/// had none.
pub fn previous_digest(service: &Service) -> &str {
    digest_in(image_of(service.previous_spec.as_ref().and_then(|spec| spec.task.as_deref())))
}

/// Returns whether an update can back the service up first: it has a backup policy, and the swarm
/// has a backup repository.
pub fn has_backups(tables: &Tables, service: &Service) -> bool {
    backups::policy(tables, service).is_some()
        && crate::keys::<BackupRepository>(tables, &[]).count() > 0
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

/// Whether the service's image has run on its data, and another image has worked before. That one
/// must then not return by itself, whoever has changed the image. The label
/// `skep.restore-last-good=true` asks for its return, except after an automatic update.
pub fn may_have_migrated(tables: &Tables, service: &Service) -> bool {
    let image = image_of(service.task_spec());
    let has_replaced_other = || {
        let good =
            crate::proven_spec::spec(tables, service).or_else(|| service.previous_spec.clone());
        good.is_some_and(|good| image_of(good.task.as_deref()) != image)
    };
    let is_asked_for = ServiceSettings::of_service(service).restore_last_good.get() == Some(true);
    let is_by_user = service.spec.as_ref().is_some_and(has_data)
        && !is_asked_for
        && has_replaced_other()
        && has_run(tables, service, image);
    is_by_user || update_may_have_migrated(tables, service)
}

/// Whether an automatic update has started the service's image on its data, and has not succeeded.
/// Not even a `failure_action` brings the old image back then. An unreadable update counts for each
/// service with data.
pub fn update_may_have_migrated(tables: &Tables, service: &Service) -> bool {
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
