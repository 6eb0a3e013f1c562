//! New images of the tags that run, and updates that have stopped.

use skep_diagnosis::{Action, ActionKind, Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{images::auto_update, names};
use skep_proto::{
    skep::{ImageUpdate, image_update::Phase, service_health::Level},
    swarmkit::Service,
};
use skep_records::image_updates::{
    Applications, Hold, UpdateStatus, backups_sentence, has_window, image_of, left_to_user,
    service_names, shown, updates, way_back,
};

use super::{Facts, LISTED_MAX, backups::age, health_with_sites, objects};

/// Summarizes the update status of a service with an update window in a few words. Empty for other
/// services.
pub fn summary(applications: &Applications<'_>, service: &Service, now: i64) -> String {
    if !has_window(service) {
        return String::new();
    }
    match applications.status(service, now) {
        None => String::new(),
        Some(UpdateStatus::NoTag) => "none: it follows no tag".to_owned(),
        Some(UpdateStatus::NoDigest) => "none: deployed without a lookup".to_owned(),
        Some(UpdateStatus::NotChecked) => "not checked yet".to_owned(),
        Some(UpdateStatus::CannotCheck(failed)) => {
            format!("not checked for {}; see 'skep doctor'", age(now, failed.since))
        }
        Some(UpdateStatus::Current(checked_at)) => {
            format!("up to date {} ago", age(now, checked_at))
        }
        Some(UpdateStatus::Due) => "due in the next window".to_owned(),
        Some(UpdateStatus::Missed(_)) => "overdue; see 'skep doctor'".to_owned(),
        Some(UpdateStatus::Held(_)) => "held back; see 'skep doctor'".to_owned(),
    }
}

/// Reports the services whose tag has a new digest, and those with an update window that cannot
/// check for one. Only a window that does not do its work is a warning.
pub fn outdated(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(tables) = facts.tables else { return Vec::new() };
    let (applications, now) = (Applications::new(tables), skep_https::seconds(facts.now));
    let (mut found, mut due) = (Vec::new(), Vec::new());
    for service in tables.all::<Service>() {
        match applications.status(service, now) {
            Some(UpdateStatus::Due) => due.push(&**service),
            Some(UpdateStatus::Held(hold)) => found.push(held(&applications, service, &hold)),
            Some(UpdateStatus::Missed(why)) => {
                found.push(offer_update(not_applied(service, &why), &applications, service));
            }
            Some(UpdateStatus::CannotCheck(failed)) => {
                let why = format!(
                    "its checks have failed for {}: {}",
                    age(now, failed.since),
                    failed.error
                );
                let advice = if failed.is_refused {
                    "If its login has expired, log in with one that lasts, and deploy it again. To \
                     check again now:"
                } else {
                    "Check that the leader can reach the registry. To check again now:"
                };
                let words = ["image", "update", "--dry-run", names::service(service)];
                let check = Action::skep(Risk::None, ActionKind::Run, words);
                found.push(unchecked(service, &why).advice(Risk::None, advice).actions([check]));
            }
            Some(UpdateStatus::NoDigest) => {
                let finding = unchecked(service, "it was deployed without a lookup of its digest");
                let advice = "Deploy it again, while its registry can be reached.";
                found.push(finding.advice(Risk::StopsTasks, advice));
            }
            Some(UpdateStatus::NoTag | UpdateStatus::NotChecked | UpdateStatus::Current(_))
            | None => {}
        }
    }

    found.sort_by_key(|finding| finding.severity);
    found.truncate(LISTED_MAX);
    found.extend(available(due));
    found
}

fn available(mut services: Vec<&Service>) -> Option<Finding> {
    services.first()?;
    services.sort_by_key(|service| names::service(service));
    let names = Vec::from_iter(services.iter().copied().map(names::service));
    let what = format!("the tags of these services have new images: {}", shortened(&names));
    let advice = "Services with the label skep.auto-update get them in their window. Update all \
                  of them now:";
    Some(
        Finding::new(Id::ImageOutdated, Severity::Note, title!("new images are available"), what)
            .advice(Risk::StopsTasks, advice)
            .actions([Action::skep(Risk::StopsTasks, ActionKind::UpdateImage, ["image", "update"])])
            .objects(services.into_iter().map(objects::service)),
    )
}

fn unchecked(service: &Service, why: &str) -> Finding {
    let what = format!("{} gets no updates: {why}", names::service(service));
    Finding::warning(Id::ImageUnchecked, title!("the service gets no updates"), what)
        .objects([objects::service(service)])
}

fn not_applied(service: &Service, why: &str) -> Finding {
    let name = names::service(service);
    let what = format!("{name}: its tag has a new image, which is not applied: {why}");
    Finding::warning(Id::ImageOutdated, title!("a new image is held back"), what)
        .objects([objects::service(service)])
}

fn held(applications: &Applications<'_>, service: &Service, hold: &Hold) -> Finding {
    let mut finding = not_applied(service, &hold.to_string());
    // The failure of an image has had its own message.
    if !has_window(service) || *hold == Hold::Tried {
        finding.severity = Severity::Note;
    }
    if hold.gives_way() { offer_update(finding, applications, service) } else { finding }
}

/// Adds the command that applies the image to the service, and to those that change with it.
fn offer_update(finding: Finding, applications: &Applications<'_>, service: &Service) -> Finding {
    let others = applications.others(service).into_iter().map(|other| &**other);
    let members = Vec::from_iter([service].into_iter().chain(others));
    let has_data = members.iter().flat_map(|member| &member.spec).any(auto_update::has_data);
    let risk = if has_data { Risk::LosesData } else { Risk::StopsTasks };
    let words = ["image", "update"].into_iter().chain(members.into_iter().map(names::service));
    let update = Action::skep(risk, ActionKind::UpdateImage, words);
    finding.advice(risk, "To apply it anyway:").actions([update.on(objects::service(service))])
}

/// Reports the updates that have failed without a rollback, while a service still has their image.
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
        "If the old image can still read the data, go back to it:"
    } else {
        "To go back to the old image, and to that data:"
    };
    let mut finding = finding
        .advice(Risk::None, "The new image may have changed the data. See the service's logs.")
        .advice(Risk::None, backups_sentence(update));
    if let Some(rest) = left_to_user(update) {
        finding = finding.advice(Risk::LosesData, rest);
    }
    let action = |words| Action::skep(Risk::LosesData, ActionKind::Run, words);
    finding.advice(Risk::LosesData, advice).actions(way_back(update).into_iter().map(action))
}
