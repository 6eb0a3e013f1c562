//! The transactions of moves.

use rand::Rng;
use skep_allocator::AllocationCache;
use skep_proto::{
    ids::NodeId,
    moves::{DRAIN_LABEL, Drain, MoveReason},
    swarmkit::{Node, node_spec::Availability},
};
use skep_store::{StoreError, Tx};

use crate::{
    action::{ActionOutcome, creates},
    canary::service_at,
    change::make,
    reaper::is_full,
    slot::{Decision, SlotState},
    task::SlotId,
};

/// Begins to move the task of a slot.
pub(crate) fn begin(
    tx: &mut Tx,
    cache: &AllocationCache,
    at: SlotId,
    reason: MoveReason,
    rng: &mut dyn Rng,
) -> Result<ActionOutcome, StoreError> {
    change(tx, cache, at, |slot| slot.begin_move(reason, rng))
}

/// Gives up the move of a slot.
pub(crate) fn give_up(
    tx: &mut Tx,
    cache: &AllocationCache,
    at: SlotId,
) -> Result<ActionOutcome, StoreError> {
    change(tx, cache, at, |slot| slot.give_up_move())
}

fn change(
    tx: &mut Tx,
    cache: &AllocationCache,
    at: SlotId,
    decide: impl FnOnce(&SlotState<'_>) -> Decision,
) -> Result<ActionOutcome, StoreError> {
    let Some(service) = service_at(tx, at, tx.now()) else {
        return Ok(ActionOutcome::default());
    };
    let slot = SlotState::read(tx, service.source(), at, tx.now());
    let decision = decide(&slot);
    let created = creates(&decision.changes);
    let outcome = ActionOutcome {
        in_progress: decision.in_progress,
        created,
        grown: created && is_full(&slot),
        ..ActionOutcome::default()
    };
    make(tx, cache, decision.changes)?;
    Ok(outcome)
}

/// Ends the drain of a node, unless it has ended already.
pub(crate) fn end_drain(
    tx: &mut Tx,
    node: NodeId,
    availability: Availability,
) -> Result<ActionOutcome, StoreError> {
    if tx.get::<Node>(&node).is_some_and(|node| Drain::of(node).is_some()) {
        tx.modify::<Node>(&node, |node| {
            let spec = node.spec.get_or_insert_default();
            spec.set_availability(availability);
            spec.annotations.get_or_insert_default().labels.remove(DRAIN_LABEL);
        })?;
    }
    Ok(ActionOutcome::default())
}
