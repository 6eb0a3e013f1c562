//! When an update may begin, and which other services it watches. Pure.

use skep_deployer::history::is_unfinished;
use skep_objects::{https::is_proxy, labels, warnings::MAY_LOSE_DATA};
use skep_placement::data_warnings::DataWarnings;
use skep_proto::{
    skep::{
        Deployment, ImageUpdate, MachineStop, ServiceHealth, image_update::Phase,
        reboot_round::Phase as RoundPhase, service_health::Level,
    },
    swarmkit::Service,
};
use skep_resources::{
    ReadResult as _,
    image_updates::{has_ended, service_names, updates},
    list_readable, reboots,
};
use skep_store::Tables;

/// The updates that run at a time, each in another stack.
const RUNNING_MAX: usize = 4;

/// The other work that the update waits for.
pub fn other_work(tables: &Tables, update: &ImageUpdate, now: i64) -> Option<String> {
    // A round that cannot be read reboots nothing.
    let is_restarting =
        reboots::round(tables).unreadable_as_absent().phase() == RoundPhase::Restarting;
    let mut stops = list_readable::<MachineStop>(tables, &[]);
    if is_restarting || stops.any(|stop| stop.returned_at == 0 && reboots::is_on_time(&stop, now)) {
        return Some("a machine is restarting".to_owned());
    }
    let mut running = updates(tables);
    running.retain(|other| !has_ended(other) && other.phase() != Phase::Waiting);
    // A site that fails must show which update has broken it.
    let is_in_the_way = |other: &&ImageUpdate| {
        running.len() >= RUNNING_MAX
            || !update.stack.is_empty() && other.stack == update.stack
            || is_of_proxy(tables, update)
            || is_of_proxy(tables, other)
    };
    if let Some(other) = running.iter().find(is_in_the_way) {
        return Some(format!("{} is being updated", service_names(other)));
    }
    let mut deployments = list_readable::<Deployment>(tables, &[&update.stack]);
    deployments.find(is_unfinished).map(|_| format!("stack {} is being deployed", update.stack))
}

/// Why the update could take a service away from its data: its new task may get another node.
pub fn risk_for_data(tables: &Tables, update: &ImageUpdate) -> Option<String> {
    let mut with_data = update.services.iter().filter(|service| service.has_data);
    with_data.find_map(|service| {
        let spec = tables.get_text::<Service>(&service.id)?.spec.as_ref()?;
        let may_move = DataWarnings::new(tables, []).may_lose_data(spec);
        may_move.then(|| format!("service {}: {MAY_LOSE_DATA}", service.name))
    })
}

/// Why a service is in no state for the update. One that is broken gets it only on request.
pub fn trouble(update: &ImageUpdate, health: &[ServiceHealth]) -> Option<String> {
    update.services.iter().find_map(|service| {
        let health = health.iter().find(|health| health.service_id == service.id)?;
        let waits = health.level() == Level::Changing
            || health.level() == Level::Problem && update.is_automatic;
        waits.then(|| format!("service {}: {}", service.name, health.summary))
    })
}

/// The other services whose sites work now: those of the stack, and for a proxy all.
pub fn watched(tables: &Tables, update: &ImageUpdate, health: &[ServiceHealth]) -> Vec<String> {
    let is_of_proxy = is_of_proxy(tables, update);
    let is_watched = |health: &&ServiceHealth| {
        let service = tables.get_text::<Service>(&health.service_id);
        let is_in_stack = service.and_then(|service| labels::stack(service)) == Some(&update.stack);
        (is_of_proxy || is_in_stack)
            && health.level() == Level::Running
            && !health.sites.is_empty()
            && update.services.iter().all(|updated| updated.id != health.service_id)
    };
    health.iter().filter(is_watched).map(|health| health.service_id.clone()).collect()
}

/// Whether all sites depend on the update.
pub fn is_of_proxy(tables: &Tables, update: &ImageUpdate) -> bool {
    let mut services =
        update.services.iter().filter_map(|updated| tables.get_text::<Service>(&updated.id));
    services.any(|service| is_proxy(service.task_spec()))
}
