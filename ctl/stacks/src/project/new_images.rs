//! Tags that mean another image than last time. Under Compose, only a pull would change it.

use std::collections::{BTreeMap, BTreeSet};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    question::is_declined,
};
use skep_ctl_services::service::registry::{Pinned, look_up, look_up_configs};
use skep_deployer::content::listed;
use skep_objects::auto_update::{DataFormat, FormatRisk};
use skep_proto::{
    local_data::spec_needs_local_data,
    skep::{ListImageUpdatesRequest, image_update::Phase},
};
use skep_shapes::image::ImageReference;
use skep_stack::{Context, Image, Pull};
use tonic::Code;

use super::{
    images::{Images, previous},
    volumes,
};

/// Gives a project that has run under Compose the images that Compose would run. `has_run` says
/// that it has, even if no node shows it.
pub async fn adopt(
    images: &mut Images,
    connection: &Connection,
    stack: &str,
    has_run: bool,
) -> Result<(), Failure> {
    let is_pulled = |name: &str| {
        let mut users = images.of_services.iter().filter(|image| image.name == name);
        users.any(|image| images.pull.unwrap_or(image.pull) == Pull::Always)
    };
    let found = images
        .lookups
        .iter()
        .filter(|(name, found)| found.is_ok() && !name.contains('@') && !is_pulled(name));
    let names = Vec::from_iter(found.map(|(name, _)| name.clone()));
    for (name, digest) in volumes::images_of_compose(connection, stack, names, has_run).await? {
        let Some((Ok(pinned), parsed)) =
            images.lookups.get_mut(&name).zip(ImageReference::parse(&name))
        else {
            continue;
        };
        let ran = parsed.with_digest(&digest);
        if digest.is_empty() {
            let text = format!(
                "{name} comes from its registry, and Compose ran an image that was made on the node"
            );
            eprintln!("Warning: {}", one_line(&text));
        } else if ran != pinned.image {
            let text =
                format!("{name} stays the image that Compose ran; the registry has a newer one");
            eprintln!("Note: {}", one_line(&text));
            // The registry may have deleted it. Its node still has it.
            let found = look_up([ran.as_str()].into(), &images.requester, None).await.remove(&ran);
            *pinned = found.and_then(Result::ok).unwrap_or(Pinned { image: ran, ..pinned.clone() });
        }
    }
    Ok(())
}

/// A name whose services would get another image.
struct Change {
    old: Pinned,
    new: String,
    services: Vec<String>,
    with_data: Vec<String>,
}

/// Prints each new digest. A name keeps its old image if the new one has failed in an update, if a
/// database would get another major version, if that cannot be ruled out, or if the user says so.
pub async fn review(
    images: &mut Images,
    connection: &Connection,
    context: &Context,
    may_ask: bool,
) -> Result<(), Failure> {
    let changes = changes(images, context);
    let is_asked_for = images.pull == Some(Pull::Always);
    let failed = if changes.is_empty() || is_asked_for {
        BTreeSet::new()
    } else {
        failed_digests(connection).await?
    };
    let with_data = changes.values().filter(|change| !change.with_data.is_empty());
    let compared =
        BTreeSet::from_iter(with_data.flat_map(|change| [&*change.old.image, &change.new]));
    let configs = look_up_configs(compared, &images.requester).await;
    let format = |image: &str| match configs.get(image) {
        // A name without a digest would show the new image.
        Some(Ok(config)) if image.contains('@') => DataFormat::of(config.database_version()),
        _ => DataFormat::Unknown,
    };

    for (name, Change { old, new, services, with_data }) in changes {
        let digest = new.split_once('@').map_or("", |(_, digest)| digest);
        let (all, with_data) = (listed(services, ", "), listed(with_data, ", "));
        let stays = match format(&old.image).risk_of(format(&new)) {
            _ if failed.contains(digest) => {
                warn(&format!(
                    "{all} keeps its image, because an update to the new {name} has failed; to try it again, add --pull always"
                ));
                true
            }
            _ if with_data.is_empty() || is_asked_for => false,
            Some(FormatRisk::Changes { old, new }) => {
                warn(&format!(
                    "{name} is {new} now, and {with_data} has data of {old}, so it keeps its image; write a tag with that version, or back up and upgrade with --pull always"
                ));
                true
            }
            Some(FormatRisk::CannotTell) => {
                warn(&format!(
                    "{with_data} has data and keeps its image, because the new {name} may be another major version of a database; back up and update with --pull always"
                ));
                true
            }
            None => {
                warn(&format!(
                    "{with_data} has data, and {name} is a new image, {digest}; to keep the running one, give the service 'pull_policy: never'"
                ));
                may_ask && is_declined(&one_line(&format!("Update {all} to it?")))?
            }
        };
        if stays {
            images.lookups.insert(name, Ok(old));
        } else {
            eprintln!("{}", one_line(&format!("New image for {all}: {new}")));
        }
    }
    Ok(())
}

/// Empty under a stock leader, or that of an earlier release.
async fn failed_digests(connection: &Connection) -> Result<BTreeSet<String>, Failure> {
    let request = connection.request(ListImageUpdatesRequest {});
    let updates = match connection.maintenance().list_image_updates(request).await {
        Ok(reply) => reply.into_inner().updates,
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        Err(status) => return Err(Failure::call("list the updates of images")(status)),
    };
    let failed = updates
        .iter()
        .filter(|update| matches!(update.phase(), Phase::RolledBack | Phase::Stopped));
    Ok(failed.filter_map(|update| Some(update.image.split_once('@')?.1.to_owned())).collect())
}

fn warn(text: &str) {
    eprintln!("Warning: {}", one_line(text));
}

/// By the name of the image.
fn changes(images: &Images, context: &Context) -> BTreeMap<String, Change> {
    let mut changes = BTreeMap::<String, Change>::new();
    for Image { service, name, .. } in &images.of_services {
        let Some((Ok(new), old)) = images.lookups.get(name).zip(previous(service, name, context))
        else {
            continue;
        };
        if old.image == new.image || images.is_held(service) {
            continue;
        }
        let first = || Change {
            old: old.clone(),
            new: new.image.clone(),
            services: vec![],
            with_data: vec![],
        };
        let change = changes.entry(name.clone()).or_insert_with(first);
        change.services.push(service.clone());
        if has_data(service, context) {
            change.old = old;
            change.with_data.push(service.clone());
        }
    }
    changes
}

fn has_data(service: &str, context: &Context) -> bool {
    let mut recorded = context.record.mounts.iter();
    match context.running.get(service) {
        Some(spec) => spec_needs_local_data(spec),
        None => recorded.any(|mount| {
            mount.service == service
                && !mount.is_read_only
                && (mount.is_bind || context.volumes.contains(&mount.source))
        }),
    }
}
