//! Services that share a folder of code. If the revision of one fails, the folder gets its earlier
//! files again. The others have started with the new files, so they must go back too.

use skep_objects::{
    images::auto_update::has_data,
    labels::FILES_DIGEST,
    service::{autoscale::replicas, update_phase::UpdatePhase},
};
use skep_proto::{
    role_constraint::as_written,
    skep::{DeploymentState, VolumeFiles},
    swarmkit::{Service, ServiceSpec},
};
use skep_records::{image_updates::image_of, volume_files};
use skep_store::{By, Tables};

use super::{
    files::{self, Running, label, task},
    set_replicas,
};
use crate::{
    Refused,
    content::name,
    history::{History, IMAGE_ORIGIN},
};

/// A service that runs a revision whose files its volume does not keep.
pub struct Reversal {
    /// The service as it is.
    pub service: Service,
    /// The spec that goes with the files.
    pub spec: ServiceSpec,
    /// Whether that spec must pass the policy of the stack.
    pub is_restricted: bool,
}

/// Returns the services that must go back, if the last deployment of the stack has failed.
pub fn reversals(tables: &Tables, stack: &str, running: Running) -> Result<Vec<Reversal>, Refused> {
    if skep_records::keys::<VolumeFiles>(tables, &[stack]).next().is_none() {
        return Ok(Vec::new());
    }

    let history = History::read(tables, stack)?;
    let has_failed = |state| {
        state == DeploymentState::Failed
            || state == DeploymentState::Started && running == Running::HasFailed
    };
    let begun = history.records.iter().filter(|record| {
        record.deployment.origin != IMAGE_ORIGIN
            && record.deployment.state() != DeploymentState::Queued
    });
    let begun = Vec::from_iter(begun);
    let Some((failed, earlier)) = begun
        .split_first()
        .filter(|(it, _)| it.deployment.reverts_shared_code && has_failed(it.deployment.state()))
    else {
        return Ok(Vec::new());
    };
    let good = earlier.iter().find(|record| record.deployment.has_worked);
    let Some((content, good)) = failed.content(tables).zip(good.and_then(|it| it.content(tables)))
    else {
        return Ok(Vec::new());
    };

    let mut reversals: Vec<Reversal> = Vec::new();
    for stored in volume_files::of_stack(tables, stack)? {
        let Some(kept) = files::wanted(tables, &begun, None, &stored.volume) else { continue };
        for (_, revision) in files::users(&failed.deployment, &content.services, &stored.volume) {
            let service = name(revision.spec.as_ref());
            let before = good.services.iter().find(|it| name(it.spec.as_ref()) == service);
            let live = tables.find_one::<Service>(By::Name(service.to_owned()));
            let Some((before, live)) = before.zip(live) else { continue };
            let label_before = label(task(before.last_good.as_deref().unwrap_or(before)));

            let has_lost_files = files::list(revision, &stored.volume).is_some_and(|it| it != kept)
                && label_before != label(task(revision));
            let has_started_with_them =
                files::runs(tables, live, revision) && !UpdatePhase::of(live).has_failed();
            if has_lost_files
                && has_started_with_them
                && reversals.iter().all(|other| other.service.id != live.id)
            {
                let (service, spec) = (Service::clone(live), earlier_spec(live, label_before));
                reversals.push(Reversal {
                    service,
                    spec,
                    is_restricted: failed.deployment.is_restricted,
                });
            }
        }
    }
    Ok(reversals)
}

/// Returns the previous spec of a service if it has this label of files, and gives no data an older
/// image. Otherwise only the label changes, which restarts the tasks.
fn earlier_spec(service: &Service, label_before: Option<&String>) -> ServiceSpec {
    let Service { spec, previous_spec, .. } = as_written(service.clone());
    let current = spec.unwrap_or_default();
    let previous = previous_spec.filter(|previous| {
        let has_same_image =
            image_of(previous.task.as_deref()) == image_of(current.task.as_deref());
        label(previous.task.as_deref()) == label_before && (has_same_image || !has_data(previous))
    });

    let count = replicas(&current);
    let mut spec = previous.unwrap_or(current);
    if let Some(count) = count {
        set_replicas(&mut spec, count);
    }
    if let Some(container) = spec.container_mut() {
        container.labels.remove(FILES_DIGEST);
        container.labels.extend(label_before.map(|label| (FILES_DIGEST.to_owned(), label.clone())));
    }
    spec
}
