//! When an update may begin, and which other services it watches. Pure.

use skep_objects::{labels, service::warnings::MAY_LOSE_DATA};
use skep_placement::data_warnings::DataWarnings;
use skep_proto::{
    skep::{ImageUpdate, ServiceHealth, image_update::Phase, service_health::Level},
    swarmkit::Service,
};
use skep_records::{claims::Work, image_updates::is_of_proxy, runs};
use skep_store::Tables;

/// The updates that run at a time, each in another stack.
const RUNNING_MAX: usize = 4;

/// Describes the other work that the update must wait for, if there is any.
pub fn other_work(tables: &Tables, update: &ImageUpdate, now: i64) -> Option<String> {
    let mut running = runs::open::<ImageUpdate>(tables);
    running.retain(|other| other.phase() != Phase::Waiting);
    let last = running.get(RUNNING_MAX - 1).map(|other| Work::of_update(tables, other).description);
    Work::of_update(tables, update).blocker(tables, now).or(last)
}

/// Whether the update changes the service, or another service of its stack.
pub fn is_involved(update: &ImageUpdate, service: &Service) -> bool {
    update.services.iter().any(|updated| updated.id == service.id)
        || labels::stack(service) == Some(&update.stack)
}

/// Returns a message if the update could separate a service from its data, because the new task may
/// be placed on another node.
pub fn risk_for_data(tables: &Tables, update: &ImageUpdate) -> Option<String> {
    for service in update.services.iter().filter(|service| service.has_data) {
        if let Some(stored) = tables.get_text::<Service>(&service.id)
            && let Some(spec) = &stored.spec
            && DataWarnings::new(tables, []).may_lose_data(spec)
        {
            return Some(format!("service {}: {MAY_LOSE_DATA}", service.name));
        }
    }
    None
}

/// Returns a message if a service is not in a state in which it may be updated.
pub fn unready_service(update: &ImageUpdate, health: &[ServiceHealth]) -> Option<String> {
    for service in &update.services {
        let Some(health) = health.iter().find(|health| health.service_id == service.id) else {
            continue;
        };
        let must_wait = match health.level() {
            Level::Changing => true,
            // A broken service gets a new image only on request.
            Level::Problem => update.is_automatic,
            _ => false,
        };
        if must_wait {
            return Some(format!("service {}: {}", service.name, health.summary));
        }
    }
    None
}

/// Returns the other services to watch during the update: those whose sites work now. They come
/// from the same stack, or from all stacks if a proxy is updated.
pub fn watched(tables: &Tables, update: &ImageUpdate, health: &[ServiceHealth]) -> Vec<String> {
    let is_of_proxy = is_of_proxy(tables, update);
    let mut watched = Vec::new();
    for health in health {
        let service = tables.get_text::<Service>(&health.service_id);
        let is_in_stack = service.and_then(|service| labels::stack(service)) == Some(&update.stack);
        let may_depend_on_update = is_of_proxy || is_in_stack;
        let has_working_sites = health.level() == Level::Running && !health.sites.is_empty();
        let is_updated = update.services.iter().any(|updated| updated.id == health.service_id);
        if may_depend_on_update && has_working_sites && !is_updated {
            watched.push(health.service_id.clone());
        }
    }
    watched
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::UpdatedService;

    use super::*;

    #[test]
    fn an_update_waits_for_a_changing_service_and_only_an_automatic_one_for_a_broken_service() {
        for (level, is_automatic, waits) in [
            (Level::Running, true, false),
            (Level::Changing, false, true),
            (Level::Problem, true, true),
            (Level::Problem, false, false),
        ] {
            let services = vec![UpdatedService::default()];
            let update = ImageUpdate { services, is_automatic, ..Default::default() };
            let health = [ServiceHealth { level: level.into(), ..Default::default() }];
            let obstacle = unready_service(&update, &health);
            assert_eq!(obstacle.is_some(), waits, "{level:?} {is_automatic}");
        }
    }
}
