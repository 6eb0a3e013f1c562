//! The transactions that create updates, and remove old records.

use std::{collections::BTreeMap, sync::Arc};

use skep_control::control::errors::ControlError;
use skep_objects::{
    images::auto_update::has_data,
    labels::{self, PRE_START_DONE},
    names,
};
use skep_proto::{
    skep::{ImageUpdate, NewImage, UpdatedService, image_update::Phase},
    swarmkit::Service,
};
use skep_records::{
    Typed as _, delete,
    image_updates::{Applications, available, image_of, tagged_image},
    runs::{self, beyond_history, next_number},
    save,
};
use skep_store::{Tables, Tx};
use tonic::Status;

use crate::Maintenance;

/// The minimum time to keep the record of an ended update, because a command may still be following
/// the update.
const FOLLOWED_SECONDS: i64 = 3 * 3600;
/// The records that one transaction removes.
const REMOVALS_MAX: usize = 100;

/// The scope of one update: services of a stack, or one service outside any stack.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Owner<'s> {
    Stack(&'s str),
    Service(&'s str),
}

impl Maintenance {
    /// Queues the new images of these services. Those of one stack that have the same image change
    /// together. `template` has the author and the times. Returns the updates, also those that were
    /// queued before.
    pub(super) async fn queue(
        &self,
        services: &[Arc<Service>],
        template: &ImageUpdate,
    ) -> Result<Vec<ImageUpdate>, Status> {
        let mut groups = BTreeMap::<_, Vec<&str>>::new();
        for service in services {
            let owner = labels::stack(service).map_or(Owner::Service(&service.id), Owner::Stack);
            let tag = tagged_image(service).map(|image| image.with_digest(""));
            groups.entry((owner, tag)).or_default().push(&service.id);
        }
        let mut queued = Vec::new();
        for ids in groups.values() {
            queued.extend(self.write(|tx| create(tx, ids, template)).await?);
        }
        Ok(queued)
    }
}

/// Returns these services and those that must be updated together with them.
pub fn with_others(tables: &Tables, services: &[Arc<Service>]) -> Vec<Arc<Service>> {
    let (applications, mut all) = (Applications::new(tables), BTreeMap::new());
    for service in services {
        if all.insert(&service.id, service).is_none() {
            all.extend(applications.others(service).into_iter().map(|other| (&other.id, other)));
        }
    }
    all.into_values().cloned().collect()
}

fn create(
    tx: &mut Tx,
    service_ids: &[&str],
    template: &ImageUpdate,
) -> Result<Option<ImageUpdate>, ControlError> {
    // A service has only one open update at a time.
    for open in runs::open::<ImageUpdate>(tx) {
        if open.services.iter().any(|updated| service_ids.contains(&&*updated.id)) {
            return Ok(Some(open));
        }
    }
    let mut update = template.clone();
    for service in service_ids.iter().filter_map(|id| tx.get_text::<Service>(id)) {
        let Some(new) = available(tx, service)? else { continue };
        let (Some(image), Some(spec)) = (tagged_image(service), &service.spec) else { continue };
        update.image = image.with_digest(&new.digest);
        update.stack = labels::stack(service).unwrap_or_default().to_owned();
        update.services.push(UpdatedService {
            id: service.id.clone(),
            name: names::service(service).to_owned(),
            old_image: new.image,
            has_data: has_data(spec),
            old_steps: labels::text(spec, PRE_START_DONE).map(str::to_owned),
        });
    }
    if update.services.is_empty() {
        return Ok(None);
    }
    update.number = next_number::<ImageUpdate>(tx);
    (update.created_at, update.phase_began_at) = (tx.now().seconds, tx.now().seconds);
    save(tx, &update)?;
    Ok(Some(update))
}

/// Removes old updates, and the records of removed services.
pub fn remove_obsolete(tx: &mut Tx) -> Result<(), ControlError> {
    let now = tx.now().seconds;
    let old = beyond_history::<ImageUpdate>(tx);
    let old = old.filter(|update| now - update.phase_began_at > FOLLOWED_SECONDS);
    let old: Vec<_> = old.filter(|update| !is_needed(tx, update)).take(REMOVALS_MAX).collect();
    for update in old {
        delete::<ImageUpdate>(tx, &update.key())?;
    }
    let keys = skep_records::keys::<NewImage>(tx, &[]);
    let orphans =
        keys.filter(|key| key.first().is_some_and(|id| tx.get_text::<Service>(id).is_none()));
    let orphans: Vec<_> = orphans.take(REMOVALS_MAX).collect();
    for key in orphans {
        skep_records::check_versions::<NewImage>(tx, &[&key[0]])?;
        skep_records::remove::<NewImage>(tx, &key).map_or(Ok(()), |write| write.apply(tx))?;
    }
    Ok(())
}

/// Whether the update has stopped, and a service still has its image. Its record then keeps the old
/// image from returning by itself, and names the backups.
fn is_needed(tables: &Tables, update: &ImageUpdate) -> bool {
    let mut services =
        update.services.iter().filter_map(|updated| tables.get_text::<Service>(&updated.id));
    update.phase() == Phase::Stopped
        && services.any(|service| image_of(service.task_spec()) == update.image)
}

#[cfg(test)]
mod tests {
    use skep_volumes::testing::Swarm;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_service_that_was_removed_since_its_check_gets_no_update() {
        let swarm = Swarm::new().await;
        let created = swarm.store.update(|tx| create(tx, &["removed"], &ImageUpdate::default()));
        assert_eq!(created.await.unwrap(), None);
    }
}
