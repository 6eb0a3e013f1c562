//! Notifications about reboots and image updates. Receivers are told the results of this
//! maintenance, but not its side effects.

use std::collections::BTreeSet;

use skep_diagnosis::{Finding, Id, ObjectKind};
use skep_notify::IMAGE_UPDATED;
use skep_objects::{labels, task::containers::reporter};
use skep_proto::{
    skep::{ImageUpdate, MachineStop, NotificationItem as Item, image_update::Phase},
    swarmkit::{Node, Service},
};
use skep_records::{
    image_updates::{backups_sentence, has_ended, result_clause, service_names, shown, updates},
    list_readable, reboots,
};
use skep_store::Tables;

use crate::{LISTED_MAX, safe_advice};

/// The end of an update is news for this long.
const NEWS_SECONDS: i64 = 24 * 3600;
/// Failed tasks are counted for five minutes.
const FAILURES_SECONDS: i64 = 6 * 60;

/// The reboots and updates at the time of one check.
pub struct Maintenance {
    now: i64,
    stops: Vec<MachineStop>,
    rebooting_ids: BTreeSet<String>,
    updates: Vec<ImageUpdate>,
}

impl Maintenance {
    pub fn new(tables: &Tables, now: i64) -> Maintenance {
        let stops = Vec::from_iter(list_readable::<MachineStop>(tables, &[]));
        let rebooting_ids = rebooting_ids(tables, &stops, now);
        Maintenance { now, stops, rebooting_ids, updates: updates(tables) }
    }

    /// Whether a planned reboot is the cause of the finding.
    pub fn is_of_reboot(&self, finding: &Finding) -> bool {
        let objects = finding.objects.iter();
        let objects =
            objects.filter(|object| matches!(object.kind, ObjectKind::Node | ObjectKind::Service));
        let planned = Vec::from_iter(objects.map(|object| self.rebooting_ids.contains(&object.id)));
        match finding.id {
            Id::QuorumMargin => self.is_rebooting(),
            Id::QuorumLost | Id::NoLeader => false,
            Id::OverlayPeers | Id::OverlayTraffic | Id::SwarmPort => planned.contains(&true),
            _ => planned.contains(&true) && !planned.contains(&false),
        }
    }

    /// Whether the item is about a past outage, of only what a planned reboot had stopped then.
    pub fn is_planned_outage(&self, tables: &Tables, item: &Item) -> bool {
        let ids = rebooting_ids(tables, &self.stops, item.ended_at);
        !ids.is_empty() && item.object_ids.iter().all(|id| ids.contains(id))
    }

    fn is_rebooting(&self) -> bool {
        !self.rebooting_ids.is_empty()
    }

    /// Whether an update says the same in its own message. An outage is always reported.
    pub fn is_of_update(&self, id: &Id, item: &Item) -> bool {
        let is_recent = |update: &&ImageUpdate| {
            !has_ended(update) || self.now - update.phase_began_at < FAILURES_SECONDS
        };
        let mut services =
            self.updates.iter().filter(is_recent).flat_map(|update| &update.services);
        matches!(id, Id::ServiceFailures | Id::ServiceUpdate)
            && services.any(|service| item.object_ids.first() == Some(&service.id))
    }

    /// Whether an update has made this deployment.
    pub fn has_deployment(&self, stack: &str, number: u64) -> bool {
        self.updates.iter().any(|update| update.stack == stack && update.deployment == number)
    }

    /// Whether an update has changed the service at this time.
    pub fn has_changed(&self, service_id: &str, time: i64) -> bool {
        self.updates.iter().any(|update| {
            let until = if has_ended(update) { update.phase_began_at } else { i64::MAX };
            (update.created_at..=until).contains(&time)
                && update.services.iter().any(|service| service.id == service_id)
        })
    }

    /// Returns the results of recent image updates. Those that succeed in one window make one
    /// message.
    pub fn results(&self) -> impl Iterator<Item = Item> {
        let open = self.updates.iter().filter(|update| !has_ended(update));
        let open = Vec::from_iter(open.map(|update| update.start_before));
        let recent = self
            .updates
            .iter()
            .rev()
            .filter(|update| self.now - update.phase_began_at < NEWS_SECONDS);
        let result = move |update: &ImageUpdate| match update.phase() {
            Phase::Done if update.is_automatic && !open.contains(&update.start_before) => {
                Some(succeeded(update))
            }
            Phase::RolledBack => Some(rolled_back(update)),
            // With data, the service keeps the new image, and that is a finding.
            Phase::Stopped if update.services.iter().all(|service| !service.has_data) => {
                Some(rollback_failed(update))
            }
            _ => None,
        };
        recent.filter_map(result).take(LISTED_MAX)
    }
}

/// Returns the IDs of the machines whose reboot is on time, of their daemons, and of the services
/// that need them.
fn rebooting_ids(tables: &Tables, stops: &[MachineStop], time: i64) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for stop in stops.iter().filter(|stop| reboots::is_on_time(stop, time)) {
        ids.extend(tables.get_text::<Node>(&stop.node_id).map(|node| reporter(node).to_owned()));
        ids.extend(stop.service_ids.iter().chain([&stop.node_id]).cloned());
    }
    // The other services of a stack may need its database.
    let services = ids.iter().filter_map(|id| tables.get_text::<Service>(id));
    let stacks = BTreeSet::from_iter(services.filter_map(|service| labels::stack(service)));
    let members = tables
        .all::<Service>()
        .filter(|service| labels::stack(service).is_some_and(|stack| stacks.contains(stack)));
    ids.extend(members.map(|service| service.id.clone()));
    ids
}

fn succeeded(update: &ImageUpdate) -> Item {
    let result = result_clause(update);
    Item {
        kind: IMAGE_UPDATED.to_owned(),
        object_ids: vec![format!("image-update/{}", update.number)],
        what: format!("{} got the image {}{result}", service_names(update), shown(&update.image)),
        title: "the image was updated".to_owned(),
        subject: service_names(update),
        happened_at: update.phase_began_at,
        ..Default::default()
    }
}

fn rolled_back(update: &ImageUpdate) -> Item {
    let (names, image) = (service_names(update), shown(&update.image));
    let what = format!("the update of {names} to {image} was rolled back: {}", update.message);
    let mut impact =
        format!("The old image of {names} runs again, and the new one is not tried again.");
    if !update.backups.is_empty() {
        impact += " The new one has run, and may have migrated the stack's data. ";
        impact += &backups_sentence(update);
    }
    Item {
        kind: "image-rolled-back".to_owned(),
        is_problem: true,
        what: safe_advice::without_commands(&what),
        title: "a new image has failed, and was rolled back".to_owned(),
        impact,
        ..succeeded(update)
    }
}

fn rollback_failed(update: &ImageUpdate) -> Item {
    let (names, image) = (service_names(update), shown(&update.image));
    let what = format!("the update of {names} to {image} has failed: {}", update.message);
    Item {
        what: safe_advice::without_commands(&what),
        title: "a new image has failed, and so has its rollback".to_owned(),
        impact: format!("It may have migrated the stack's data. {}", backups_sentence(update)),
        ..rolled_back(update)
    }
}
