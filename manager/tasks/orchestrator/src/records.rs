//! The typed objects that belong to a service: they change with its spec, and are removed after it.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::labels;
use skep_proto::{
    ids::ResourceId,
    skep::{Autoscaling, Canary, JobSchedule, ProvenSpec, ServiceRevision},
    swarmkit::{Resource, Service},
};
use skep_records::{RecordError, Typed, name};
use skep_store::{Action, By, Kind, Object as _, Select, Selector, Store, Tables, Tx};

use crate::{proof, revisions};

/// Pause before a retry after a refused write.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Stores the revision that a service has left and whether it has proved itself, and its canary
/// update or the end of one. For the transaction that has replaced `old` by `new`.
pub fn record_new_spec(
    tx: &mut Tx,
    old: &Service,
    new: &Service,
    canary: Option<&Canary>,
) -> Result<(), RecordError> {
    revisions::keep(tx, old, new)?;
    proof::record_replaced(tx, old, new)?;
    if labels::has(old, labels::AUTOSCALE_MAX) && !labels::has(new, labels::AUTOSCALE_MAX) {
        skep_records::delete_damaged::<Autoscaling>(tx, &[&old.id])?;
    }
    match canary {
        Some(canary) => skep_records::save(tx, canary),
        None if labels::has(old, labels::CANARY) => {
            skep_records::delete_damaged::<Canary>(tx, &[&old.id])?;
            match skep_records::delete::<Canary>(tx, &[&old.id]) {
                // A newer record stays. It does not apply to the new spec, so an abort still works.
                Err(RecordError::Unreadable(_)) => Ok(()),
                result => result,
            }
        }
        None => Ok(()),
    }
}

/// Removes the objects of removed services while this manager leads, also those that a stock leader
/// has left. Never returns; safe to drop.
pub async fn remove_obsolete_records(store: Store) {
    let removals = Select { actions: vec![Action::Remove], ..Select::kind(Kind::Service) };
    loop {
        let (view, mut watcher) = store.watch(Selector::any([removals.clone()]));
        let mut obsolete = obsolete(&view, &[]);
        drop(view);
        loop {
            let remove = |tx: &mut Tx, id: &ResourceId| match tx.get::<Resource>(id) {
                Some(_) => tx.remove::<Resource>(id).map(drop),
                None => Ok(()),
            };
            if store.batch(&obsolete, remove).await.iter().any(Result::is_err) {
                tokio::time::sleep(RETRY_DELAY).await;
                break;
            }
            let Ok(commit) = watcher.next().await else { break };
            let view = store.view();
            let removed = commit.events.iter().map(|event| event.id());
            obsolete = removed.flat_map(|id| self::obsolete(&view, &[id.as_str()])).collect();
        }
    }
}

/// Returns the records whose service no longer exists. `group` limits the search to one service,
/// unless it is empty.
fn obsolete(tables: &Tables, group: &[&str]) -> BTreeSet<ResourceId> {
    fn of_kind<'t, T: Typed>(
        tables: &'t Tables,
        group: &[&str],
    ) -> impl Iterator<Item = ResourceId> + use<'t, T> {
        let has_no_service = |resource: &Resource| {
            let name = resource.name().unwrap_or_default();
            name.split('/').nth(1).is_some_and(|id| tables.get_text::<Service>(id).is_none())
        };
        let resources = tables.find::<Resource>(By::NamePrefix(name::<T>(group)));
        resources
            .filter(move |resource| has_no_service(resource))
            .filter_map(|resource| resource.id.parse().ok())
    }
    let revisions = of_kind::<ServiceRevision>(tables, group);
    revisions
        .chain(of_kind::<Autoscaling>(tables, group))
        .chain(of_kind::<Canary>(tables, group))
        .chain(of_kind::<JobSchedule>(tables, group))
        .chain(of_kind::<ProvenSpec>(tables, group))
        .collect()
}
