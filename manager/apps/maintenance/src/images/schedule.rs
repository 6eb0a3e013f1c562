//! The leader's loop that checks all tags once a day, and those of a service when its window opens.
//! It keeps its times in memory: a new leader checks again, which repeats no update.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use skep_cron::Window;
use skep_objects::{
    images::auto_update::has_checks,
    labels::{self, AUTO_UPDATE},
};
use skep_proto::{
    skep::{ImageUpdate, NewImage},
    swarmkit::Service,
};
use skep_records::{
    ReadResult as _,
    image_updates::{Applications, Cause, available, service_names, shown, tagged_image, updates},
};
use skep_store::Tables;
use skep_work::Activity;
use tokio::time::Instant;
use tonic::Status;

use super::{
    check::Errors,
    queue::{remove_obsolete, with_others},
};
use crate::{
    Maintenance,
    pace::{self, IDLE_INTERVAL, Pace},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The wait before a new leader's first daily check, so that leaders that change often send no
/// requests.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(10 * 60);
/// The delay before a failed registry lookup is retried, while the window is open.
const RETRY_SECONDS: i64 = 15 * 60;

/// The last check in a service's window.
struct Attempt {
    opened_at: i64,
    /// `None` if the registry has answered.
    failed_at: Option<i64>,
}

struct Schedule<'m> {
    maintenance: &'m Maintenance,
    check_at: Instant,
    /// The last check for a new image in each service's window, by service ID.
    attempts: BTreeMap<String, Attempt>,
}

/// Checks for new images and schedules updates. Never returns, and is safe to drop.
pub async fn run(maintenance: &Maintenance) {
    let mut pace = Pace::new(&maintenance.clock, Activity::ImageUpdates, "the schedule");
    let check_at = Instant::now() + FIRST_CHECK_DELAY;
    let mut schedule = Schedule { maintenance, check_at, attempts: BTreeMap::new() };
    loop {
        let changes = pace::watch::<NewImage>(&maintenance.store);
        let result = if pace.is_settled() { schedule.pass().await } else { Ok(()) };
        pace.wait(result.map(|()| IDLE_INTERVAL), changes).await;
    }
}

impl Schedule<'_> {
    async fn pass(&mut self) -> Result<(), Status> {
        self.serve_windows().await?;
        if Instant::now() < self.check_at {
            return Ok(());
        }
        self.check_at = Instant::now() + CHECK_INTERVAL;
        self.maintenance.remove_damaged::<ImageUpdate>().await?;
        self.maintenance.write(remove_obsolete).await?;
        let view = self.maintenance.store.view();
        let services: Vec<_> =
            if has_checks(&view) { view.all::<Service>().cloned().collect() } else { Vec::new() };
        drop(view);
        self.maintenance.check(&services).await.map(drop)
    }

    async fn serve_windows(&mut self) -> Result<(), Status> {
        let maintenance = self.maintenance;
        let now = maintenance.now();
        for (opened_at, services) in self.due_services(now) {
            let checked = with_others(&maintenance.store.view(), &services);
            let errors = maintenance.check(&checked).await?;
            let (outdated, unchecked) =
                outdated_and_unchecked(&maintenance.store.view(), &services, &errors);
            let start_before = opened_at + Window::SECONDS;
            let template = ImageUpdate { is_automatic: true, start_before, ..Default::default() };
            for update in maintenance.queue(&outdated, &template).await? {
                let object = format!("{} to {}", service_names(&update), shown(&update.image));
                maintenance.manager.audit("UpdateImages", object, &update.stack);
            }
            for service in services {
                let failed_at = unchecked.contains(&service.id).then_some(now);
                self.attempts.insert(service.id.clone(), Attempt { opened_at, failed_at });
            }
        }
        Ok(())
    }

    /// Returns the services that have had no check and no update in their open window, grouped by
    /// the time at which the window opened.
    fn due_services(&mut self, now: i64) -> BTreeMap<i64, Vec<Arc<Service>>> {
        let view = self.maintenance.store.view();
        self.attempts.retain(|id, _| view.get_text::<Service>(id).is_some());
        let mut due = BTreeMap::<i64, Vec<Arc<Service>>>::new();
        for service in view.all::<Service>() {
            let Some(opened_at) = window_opened_at(service, now) else { continue };
            let is_due = match self.attempts.get(&service.id) {
                // A window has one check, which is repeated only if the registry has failed.
                Some(last) if last.opened_at == opened_at => {
                    last.failed_at.is_some_and(|at| now - at >= RETRY_SECONDS)
                }
                _ => true,
            };
            if is_due && tagged_image(service).is_some() {
                due.entry(opened_at).or_default().push(service.clone());
            }
        }
        // A new leader does not know the attempts of the last one. The stored updates keep it from
        // starting a second update in the same window.
        if !due.is_empty() {
            for update in updates(&view).iter().filter(|update| update.is_automatic) {
                let Some(services) = due.get_mut(&(update.start_before - Window::SECONDS)) else {
                    continue;
                };
                services.retain(|service| {
                    update.services.iter().all(|updated| updated.id != service.id)
                });
            }
        }
        due
    }
}

/// Returns the services to update now, and the IDs of those that need another check.
fn outdated_and_unchecked(
    tables: &Tables,
    due: &[Arc<Service>],
    errors: &Errors,
) -> (Vec<Arc<Service>>, BTreeSet<String>) {
    let applications = Applications::new(tables);
    let (mut outdated, mut unchecked) = (Vec::new(), BTreeSet::new());
    for service in due {
        // Services with the same image change together, so the checks of all must have succeeded.
        let mut members = applications.others(service).into_iter().chain([service]);
        if members.any(|member| errors.contains_key(&member.id)) {
            unchecked.insert(service.id.clone());
        } else if let Some(new) = available(tables, service).unreadable_as_absent()
            && applications.hold(service, &new, Cause::Window).is_none()
        {
            outdated.push(service.clone());
        }
    }
    (with_others(tables, &outdated), unchecked)
}

fn window_opened_at(service: &Service, now: i64) -> Option<i64> {
    Window::from_label(labels::text(service.spec.as_ref()?, AUTO_UPDATE)?).ok()??.opened_at(now)
}
