//! New images of the tags that run, and updates that have stopped.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{auto_update, names};
use skep_proto::{
    skep::{ImageUpdate, NewImage, image_update::Phase, service_health::Level},
    swarmkit::Service,
};
use skep_resources::{
    image_updates::{Hold, image_of, service_names, shown, updates},
    list_readable,
};
use skep_store::Tables;

use super::{Facts, LISTED_MAX, health_with_sites, objects};

/// A weekly window has had its turn by then.
const OVERDUE_SECONDS: i64 = 8 * 24 * 3600;

/// The services whose tag has a new digest. Only a window that does not apply it is a warning.
pub fn outdated(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let (mut found, mut ready) = (Vec::new(), Vec::new());
    for new in list_readable::<NewImage>(tables, &[]).filter(|new| !new.digest.is_empty()) {
        let Some(service) = tables.get_text::<Service>(&new.service_id) else { continue };
        if new.image != image_of(service.task_spec()) {
            continue;
        }
        match obstacle(facts, tables, service, &new) {
            Some(finding) => found.push(finding),
            None => ready.push(&**service),
        }
    }
    found.sort_by_key(|finding| finding.severity);
    found.truncate(LISTED_MAX);
    if !ready.is_empty() {
        ready.sort_by_key(|service| names::service(service));
        let names = Vec::from_iter(ready.iter().copied().map(names::service));
        let what = format!("the tags of these services have new images: {}", shortened(&names));
        let advice = "Services with the label skep.auto-update get them in their window. Update \
                      all of them now:";
        found.push(
            Finding::new(
                Id::ImageOutdated,
                Severity::Note,
                title!("new images are available"),
                what,
            )
            .advice(Risk::StopsTasks, advice)
            .actions([Action::skep(Risk::StopsTasks, ActionKind::UpdateImage, ["image", "update"])])
            .objects(ready.into_iter().map(objects::service)),
        );
    }
    found
}

/// The finding of a new image that is held back, or that its window has not applied.
fn obstacle(
    facts: &Facts<'_>,
    tables: &Tables,
    service: &Service,
    new: &NewImage,
) -> Option<Finding> {
    let has_window = service.spec.as_ref().and_then(auto_update::schedule).is_some();
    let is_overdue = has_window
        && !new.postponed_because.is_empty()
        && skep_https::seconds(facts.now) - new.found_at > OVERDUE_SECONDS;
    let hold = Hold::of(tables, service, new);
    let why =
        hold.as_ref().map(Hold::to_string).or(is_overdue.then(|| new.postponed_because.clone()))?;
    // The failure of an image has had its own message.
    let is_warning = has_window && hold != Some(Hold::Tried);
    let severity = if is_warning { Severity::Warning } else { Severity::Note };
    let name = names::service(service);
    let what = format!("{name}: its tag has a new image, which is not applied: {why}");
    let finding =
        Finding::new(Id::ImageOutdated, severity, title!("a new image is held back"), what)
            .objects([objects::service(service)]);
    if matches!(hold, Some(Hold::MajorVersion(_))) {
        return Some(finding);
    }
    let risk = if service.spec.as_ref().is_some_and(auto_update::has_data) {
        Risk::LosesData
    } else {
        Risk::StopsTasks
    };
    let update = Action::skep(risk, ActionKind::UpdateImage, ["image", "update", name]);
    Some(
        finding.advice(risk, "To apply it anyway:").actions([update.on(objects::service(service))]),
    )
}

/// The updates that have failed without a rollback, while a service still has their image.
pub fn stopped(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let mut stopped = updates(tables);
    stopped.retain(|update| update.phase() == Phase::Stopped);
    let finding = |update: &ImageUpdate| {
        let services =
            update.services.iter().filter_map(|updated| tables.get_text::<Service>(&updated.id));
        let services = Vec::from_iter(
            services.filter(|service| image_of(service.task_spec()) == update.image),
        );
        services.first()?;
        let is_concerned = |id: &String| {
            update.watched_service_ids.contains(id)
                || services.iter().any(|service| service.id == *id)
        };
        let mut health = health_with_sites(facts).into_iter().flatten();
        let is_broken = health
            .any(|health| is_concerned(&health.service_id) && health.level() != Level::Running);
        let severity = if is_broken { Severity::Problem } else { Severity::Note };
        let finding = Finding::new(
            Id::ImageUpdateFailed,
            severity,
            title!("the update has failed, and was not rolled back"),
            format!(
                "the update of {} to {} has failed, and was not rolled back{}: {}",
                service_names(update),
                shown(&update.image),
                if is_broken { "" } else { ", but works now" },
                update.message
            ),
        );
        let finding = finding.objects(services.iter().map(|service| objects::service(service)));
        Some(if is_broken { with_restore(finding, update) } else { finding })
    };
    stopped.iter().rev().filter_map(finding).take(LISTED_MAX).collect()
}

fn with_restore(finding: Finding, update: &ImageUpdate) -> Finding {
    let advice = if update.backups.is_empty() {
        "No backup was made before it. If the old image can still read the data, go back to it:"
    } else {
        "To go back to the old image, and to the data from just before the update:"
    };
    let commands = skep_resources::image_updates::way_back(update);
    let action =
        |words: &Vec<&str>| Action::skep(Risk::LosesData, ActionKind::Run, words.iter().copied());
    finding
        .advice(Risk::None, "The new image may have changed the data. See the service's logs.")
        .advice(Risk::LosesData, advice)
        .actions(commands.iter().map(action))
}
