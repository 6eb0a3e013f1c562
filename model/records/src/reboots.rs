//! Machines that stop in an orderly way, and the round of reboots.

use skep_proto::{
    skep::{MachineStop, RebootRound, RebootedMachine, reboot_round::Phase},
    swarmkit::node_spec::Availability,
};
use skep_store::{Tables, Tx};

use crate::{ReadError, RecordError, Typed};

/// After a machine is back, its tasks have this long to start before they count as missing.
const START_SECONDS: i64 = 3 * 60;

impl Typed for MachineStop {
    const KIND: &'static str = "skep.machine-stop";
    const MESSAGE: &'static str = "skep.v1.MachineStop";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.node_id.clone()]
    }
}

impl Typed for RebootRound {
    const KIND: &'static str = "skep.reboot-round";
    const MESSAGE: &'static str = "skep.v1.RebootRound";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Reads the record of a machine's stop, if the machine has not returned yet.
pub fn open_stop(tables: &Tables, node_id: &str) -> Result<Option<MachineStop>, ReadError> {
    Ok(crate::get::<MachineStop>(tables, &[node_id])?.filter(|stop| stop.returned_at == 0))
}

/// Makes an open stop keep the availability that an operator has just chosen, instead of restoring
/// the earlier one. The stop continues after a drain, and ends after any other choice.
pub fn keep_availability(
    tx: &mut Tx,
    mut stop: MachineStop,
    availability: Availability,
) -> Result<(), RecordError> {
    (stop.availability, stop.drain_label) = (availability.into(), None);
    if availability != Availability::Drain {
        stop.returned_at = tx.now().seconds;
    }
    crate::save(tx, &stop)
}

/// Whether the machine is stopping or away. An unreadable record counts, so that data stays.
pub fn is_stopped(tables: &Tables, node_id: &str) -> bool {
    open_stop(tables, node_id).map_or(true, |stop| stop.is_some())
}

/// Whether the machine is rebooting, or has just returned, within its time. Nobody is alarmed then.
pub fn is_on_time(stop: &MachineStop, now: i64) -> bool {
    let until = match stop.returned_at {
        0 => stop.return_by,
        returned_at => returned_at.min(stop.return_by).saturating_add(START_SECONDS),
    };
    // The clock of the next leader may be a little behind.
    stop.will_return && (stop.began_at.saturating_sub(START_SECONDS)..=until).contains(&now)
}

/// Reads the last round of reboots. If there was none, returns an empty round that has ended.
pub fn round(tables: &Tables) -> Result<RebootRound, ReadError> {
    let none = || RebootRound { phase: Phase::Done.into(), ..Default::default() };
    Ok(crate::get(tables, &[""; 0])?.unwrap_or_else(none))
}

/// Returns whether the reboot round has reached a final phase, successful or not.
pub fn has_ended(round: &RebootRound) -> bool {
    round.phase() >= Phase::Done
}

/// Returns the machine whose turn it is: the first that is not done.
pub fn current(round: &RebootRound) -> Option<&RebootedMachine> {
    round.machines.iter().find(|machine| !machine.is_done)
}
