//! Prepares the pins of a swarm that was restored from a backup. The data may have moved since, so
//! the nodes must confirm them. Until this has run, the scheduler holds the tasks of all pins.

use skep_objects::cluster;
use skep_placement::{
    paths::saved::is_bound_volume,
    pinned_data::{RESTORED_LABEL, in_state, is_just_restored},
    pins, update_waiting_tasks,
};
use skep_proto::{
    skep::{PinnedData, VolumeOperation, VolumePin, pinned_data::State},
    swarmkit::Cluster,
};
use skep_records::{save, volumes};
use skep_store::{Store, Tx};
use skep_work::{Activity, Failure, Next, Worker, Workers};

use super::{BACKOFF, check::replace_unstarted_tasks};
use crate::{error::Result, nodes::has_skepd};

/// Returns when no restored pin is left to prepare. Safe to drop.
pub async fn prepare(store: &Store) {
    if is_just_restored(&store.view()) {
        let mut workers = Workers::new(Activity::VolumeOperations, BACKOFF);
        workers.wake((), |_| Preparation(store.clone()));
        workers.next_ended().await;
    }
}

struct Preparation(Store);

impl Worker for Preparation {
    fn subject(&self) -> String {
        "the pins of the backup".to_owned()
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let prepared = prepare_all(&self.0).await;
        prepared.map_err(|error| Failure::new("cannot prepare restored pins; retrying", error))?;
        Ok(Next::Gone)
    }
}

async fn prepare_all(store: &Store) -> Result<()> {
    let pins: Vec<VolumePin> = pins::readable(&store.view()).collect();
    for written in store.batch(&pins, prepare_pin).await {
        written?;
    }
    let names = Vec::from_iter(pins.into_iter().map(|pin| pin.name));
    store.update(finish).await?;
    let wake = |tx: &mut Tx, name: &[String]| -> Result<()> { Ok(update_waiting_tasks(tx, name)?) };
    store.batch(names.chunks(1), wake).await.into_iter().try_for_each(|written| Ok(written?))
}

fn prepare_pin(tx: &mut Tx, pin: &VolumePin) -> Result<()> {
    let Some(pin) = pins::get(tx, &pin.name, &pin.node_id)? else { return Ok(()) };
    // A new machine creates such a volume again. Its tasks wait for the host path instead.
    if is_bound_volume(tx, &pin.name, &pin.node_id) {
        return Ok(pins::update(tx, &VolumePin { data: None, ..pin })?);
    }
    let has_skepd = has_skepd(tx, &pin.node_id);
    let data = Some(restored(&pin.data.clone().unwrap_or_default(), has_skepd));
    replace_unstarted_tasks(tx, &pin)?;
    Ok(pins::update(tx, &VolumePin { data, ..pin })?)
}

/// Returns the state of pinned data after the swarm was restored from a backup. An operator's
/// earlier acceptance is dropped, because it says nothing about the data that the node has now.
fn restored(data: &PinnedData, has_skepd: bool) -> PinnedData {
    let state = match data.state() {
        state @ (State::Missing | State::Old | State::Other) => state,
        State::Awaited => State::Missing,
        _ if data.id.is_empty() => {
            // A node without skepd could never confirm it.
            let state = if has_skepd { State::Restored } else { State::Claimed };
            return in_state(&PinnedData::default(), state);
        }
        _ => State::Restored,
    };
    in_state(data, state)
}

/// Finishes a restore of the swarm's state. Unfinished operations are cancelled, because they must
/// not continue with the current data.
fn finish(tx: &mut Tx) -> Result<()> {
    for operation in volumes::operations(tx).into_iter().filter(|one| !one.has_ended()) {
        save(tx, &VolumeOperation { is_cancelled: true, ..operation })?;
    }
    crate::restored_backups::after_restore(tx)?;
    let Some(mut cluster) = cluster::get(tx).map(|cluster| Cluster::clone(cluster)) else {
        return Ok(());
    };
    let annotations = cluster.spec.get_or_insert_default().annotations.get_or_insert_default();
    annotations.labels.remove(RESTORED_LABEL);
    tx.update(cluster)?;
    Ok(())
}
