//! Tags that mean another image than last time. Under Compose, only a pull would change it.

use std::collections::{BTreeMap, BTreeSet};

use skep_compose::{Context, Image, Objects, Pull};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    question,
};
use skep_ctl_services::service::registry::{
    Pinned, is_pinned_from, look_up, look_up_details, look_up_own_digest,
};
use skep_deployer::content::listed;
use skep_docker_json::image::ImageReference;
use skep_objects::{
    images::{
        auto_update::{DataFormat, FormatRisk, other_debian_clause},
        swarm_images::{has_registry, platform_names},
    },
    volumes::{mounts, spec_name},
};
use skep_proto::{
    local_data::{is_local_data, spec_needs_local_data},
    skep::{ListImageUpdatesRequest, image_update::Phase},
    swarmkit::ListNodesRequest,
};
use skep_records::image_updates::{digest_in, image_of};
use tonic::Code;

use super::{
    images::{Images, previous},
    volumes,
};
use crate::stack::RolloutOptions;

/// Gives a project that has run under Compose the images that Compose would run. `has_run` says
/// that it has, even if no node shows it.
pub async fn adopt(
    images: &mut Images,
    connection: &Connection,
    stack: &str,
    has_run: bool,
    rollout: &RolloutOptions,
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
        if ran == pinned.image {
            continue;
        }
        let found = match digest.as_str() {
            "" => None,
            _ => look_up([ran.as_str()].into(), &images.requester, None).await.remove(&ran),
        };
        // The containerd image store has a digest also for an image that no registry has ever had.
        // Other nodes could not pull it.
        if found.as_ref().is_none_or(|found| found.as_ref().is_err_and(|it| it.is_not_found())) {
            let text = format!(
                "image {name} would come from its registry, but Compose ran one that was made on the node, or that the registry has deleted; to keep that one, give it another name with 'docker tag', and write that name into the file"
            );
            if rollout.may_ask() {
                question::confirm_warning(&text)?;
            } else {
                warn(&text);
            }
            continue;
        }
        let text = format!("{name} stays the image that Compose ran; the registry has a newer one");
        eprintln!("Note: {}", one_line(&text));
        *pinned = found.and_then(Result::ok).unwrap_or(Pinned { image: ran, ..pinned.clone() });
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

/// Prints each new digest. A name keeps its old digest if both are the same image on all nodes, if
/// the new one is from a mirror that is behind or has failed in an update, if a database would get
/// another major version, if that cannot be ruled out, or if a service has data and the user
/// does not agree.
pub async fn review(
    images: &mut Images,
    connection: &Connection,
    context: &Context,
    rollout: &RolloutOptions,
) -> Result<(), Failure> {
    let changes = changes(images, context);
    if changes.is_empty() {
        return Ok(());
    }
    let is_asked_for = images.pull == Some(Pull::Always);
    let failed = if is_asked_for { Vec::new() } else { failed_images(connection).await? };
    let last_failed = |name: &str| failed.iter().rfind(|image| is_pinned_from(image, name));
    let mut compared = BTreeSet::new();
    for (name, change) in &changes {
        compared.extend([change.old.image.as_str(), &change.new]);
        compared.extend(last_failed(name).map(String::as_str));
    }
    let looked_up = look_up_details(compared, &images.requester).await;
    // A name without a digest would show the new image.
    let details = |image: &str| looked_up.get(image)?.as_ref().ok().filter(|_| image.contains('@'));
    let format = |image: &str| {
        details(image).map_or(DataFormat::Unknown, |it| DataFormat::of(it.database_version.clone()))
    };
    let platforms = platforms_of_nodes(connection).await;
    let are_same = |first: &str, second: &str| {
        let both = details(first).zip(details(second));
        both.is_some_and(|(first, second)| first.is_same_on(second, &platforms))
    };

    for (name, Change { old, new, services, with_data }) in changes {
        if are_same(&old.image, &new) {
            images.lookups.insert(name, Ok(old));
            continue;
        }
        let digest = digest_in(&new);
        let (all, with_data) = (listed(services, ", "), listed(with_data, ", "));
        let has_failed = failed.iter().any(|image| digest_in(image) == digest)
            || last_failed(&name).is_some_and(|image| are_same(image, &new));
        let both = details(&new).zip(details(&old.image));
        let is_older = both.and_then(|(new, old)| new.is_older_than(old)) == Some(true);
        let is_of_old_mirror = is_older
            && !name.contains('@')
            && look_up_own_digest(&name, &images.requester).await.as_deref() != Some(digest);
        let stays = match format(&old.image).risk_of(format(&new)) {
            _ if is_of_old_mirror => {
                warn(&format!(
                    "{all} keeps its image, because a mirror has an older {name}, which the registry does not confirm"
                ));
                true
            }
            _ if has_failed => {
                warn(&format!(
                    "{all} keeps its image, because an update to the new {name} has failed; to try it again, add --pull always"
                ));
                true
            }
            _ if with_data.is_empty() || is_asked_for => false,
            Some(FormatRisk::Changes { old, new }) => {
                let debian = other_debian_clause(&old, &new);
                warn(&format!(
                    "{name} is {new} now, and {with_data} has data of {old}{debian}, so it keeps its image; write a tag with that version, or back up and upgrade with --pull always"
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
                let question = format!("{with_data} has data. Update {all} to the new {name}?");
                let stays = !rollout.accepts(&question)?;
                if stays {
                    let text = format!(
                        "{with_data} has data and keeps its image, although {name} is new, {digest}; to update it, add --pull always"
                    );
                    eprintln!("Note: {}", one_line(&text));
                }
                stays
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

/// Asks before a tag that has changed in the file gives a database's data another major version.
pub async fn confirm_major_versions(
    images: &Images,
    context: &Context,
    objects: &Objects,
    rollout: &RolloutOptions,
) -> Result<(), Failure> {
    let mut changes = Vec::new();
    for new in objects.services.iter().map(|service| &service.spec) {
        let Some(old) = context.running.get(spec_name(new)) else { continue };
        let [old_image, new_image] = [old, new].map(|spec| image_of(spec.task.as_deref()));
        let [old_name, new_name] = [old_image, new_image].map(|image| image.split('@').next());
        let has_same_data = mounts(new.task.as_deref()).iter().any(|mount| {
            is_local_data(mount)
                && mounts(old.task.as_deref()).iter().any(|it| it.source == mount.source)
        });
        // Only a digest says which image has run, and only a registry has one.
        let is_known = |image: &str| image.contains('@') && has_registry(image);
        if old_name != new_name && has_same_data && is_known(old_image) && is_known(new_image) {
            changes.push((spec_name(new), old_image, new_image));
        }
    }

    let names = changes.iter().flat_map(|(_, old, new)| [*old, *new]);
    let details = look_up_details(names.collect(), &images.requester).await;
    let format = |image: &str| match details.get(image) {
        Some(Ok(details)) => DataFormat::of(details.database_version.clone()),
        _ => DataFormat::Unknown,
    };
    for (service, old, new) in changes {
        let Some(FormatRisk::Changes { old, new }) = format(old).risk_of(format(new)) else {
            continue;
        };
        let debian = other_debian_clause(&old, &new);
        let text = format!(
            "service {service} has data of {old}{debian}, and would start {new} on it; \
             docs/guides/restores.md shows an upgrade by a dump"
        );
        if rollout.may_ask() {
            question::confirm_warning(&text)?;
        } else {
            warn(&text);
        }
    }
    Ok(())
}

/// Fetches the platforms of the nodes. Returns none if the user may not list nodes; the images of
/// all platforms count then.
async fn platforms_of_nodes(connection: &Connection) -> BTreeSet<String> {
    let request = connection.request(ListNodesRequest::default());
    let listed = connection.control().list_nodes(request).await;
    let nodes = listed.map(|reply| reply.into_inner().nodes).unwrap_or_default();
    platform_names(&nodes)
}

/// Lists the images whose update has failed, oldest first. Returns none under a stock leader, or
/// one of an earlier revision.
async fn failed_images(connection: &Connection) -> Result<Vec<String>, Failure> {
    let request = connection.request(ListImageUpdatesRequest {});
    let updates = match connection.maintenance().list_image_updates(request).await {
        Ok(reply) => reply.into_inner().updates,
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        Err(status) => return Err(Failure::call("list the updates of images")(status)),
    };
    let failed = updates
        .iter()
        .filter(|update| matches!(update.phase(), Phase::RolledBack | Phase::Stopped));
    Ok(failed.map(|update| update.image.clone()).collect())
}

fn warn(text: &str) {
    eprintln!("Warning: {}", one_line(text));
}

/// Returns, by image name, the images whose lookup gave another result than the services have.
/// Services that are never pulled are left out.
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
