//! The data that the node of a pin must have, and whether tasks may start on it.

use skep_objects::{cluster, settings::ServiceSettings, volumes::of_task};
use skep_proto::{
    prost_types::Timestamp,
    skep::{DataMark, PinnedData, VolumePin, pinned_data::State},
    swarmkit::{Service, Task},
};
use skep_store::Tables;

/// Label of a cluster that was restored from a backup, until its pins are in the state `Restored`.
pub const RESTORED_LABEL: &str = "skep.restored-pins";

/// The beginning of the advice for a volume that lacks its data.
pub(crate) const FILL_ADVICE: &str =
    "bring the data back with 'skep volume restore', 'skep volume import' or a restore job";

/// Returns whether the cluster was restored from a backup and its pins are not yet marked as
/// restored, as [`RESTORED_LABEL`] shows.
pub fn is_just_restored(tables: &Tables) -> bool {
    cluster::get(tables).is_some_and(|cluster| cluster::label(cluster, RESTORED_LABEL).is_some())
}

/// `None` until the volume has been seen with data.
pub fn state(pin: &VolumePin) -> Option<State> {
    pin.data.as_ref().map(PinnedData::state)
}

/// Returns whether the pin's node is known to lack the data: the volume is missing, outdated or has
/// other files, or the pin was forced onto a node without it.
pub fn is_wrong(pin: &VolumePin) -> bool {
    matches!(state(pin), Some(State::Missing | State::Old | State::Other | State::Awaited))
}

/// Returns whether the pin's node must confirm its data before a task starts, as after a move of
/// the volume or a restore of the swarm.
pub fn is_unconfirmed(pin: &VolumePin) -> bool {
    matches!(state(pin), Some(State::Raised | State::Restored))
}

/// Returns whether the volume need not exist yet: it has never been seen with data, or was accepted
/// as empty.
pub fn may_be_new(pin: &VolumePin) -> bool {
    matches!(state(pin), None | Some(State::AcceptedEmpty))
}

/// Whether the task restores this volume: it writes to it, its job stops the other users, and only
/// the operator starts that job.
pub fn restores(service: &Service, task: &Task, name: &str) -> bool {
    let settings = ServiceSettings::of_service(service);
    settings.stop_volume_users.is_set()
        && settings.cron_suspend.get() == Some(true)
        && of_task(task).iter().any(|volume| volume.name == name && !volume.is_read_only)
}

/// Returns a copy of the record with another state.
pub fn in_state(data: &PinnedData, state: State) -> PinnedData {
    PinnedData { state: state.into(), ..data.clone() }
}

/// Returns the data with its next generation. The generation is at least the time in seconds, so
/// that a swarm that was restored from a backup does not use one twice.
pub fn raised(data: Option<&PinnedData>, state: State, now: Timestamp) -> PinnedData {
    let PinnedData { id, generation, .. } = data.cloned().unwrap_or_default();
    let generation = generation.saturating_add(1).max(now.seconds.try_into().unwrap_or(0));
    PinnedData { id, generation, state: state.into() }
}

/// Returns the mark that identifies this data on a node.
pub fn mark(data: &PinnedData) -> DataMark {
    DataMark { id: data.id.clone(), generation: data.generation, is_old: false }
}

/// Returns whether `mark` belongs to an earlier generation of the pinned data.
pub fn supersedes(data: &PinnedData, mark: &DataMark) -> bool {
    data.id == mark.id && data.generation > mark.generation
}

/// Why no task may start on a pinned volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// What is wrong, worded to follow "the volume" in a sentence.
    pub cause: String,
    /// The advice for the operator. It ends with the effect of [`Obstacle::accept`].
    pub advice: String,
    /// The arguments of the `skep` command that lets tasks start on what the node has.
    pub accept: Vec<String>,
}

/// `None` if the state of the pin lets tasks start.
pub fn obstacle(pin: &VolumePin) -> Option<Obstacle> {
    state(pin).and_then(|state| obstacle_in(pin, state))
}

/// Returns why no task may start on a pin in this state, or `None` if tasks may start.
pub fn obstacle_in(pin: &VolumePin, state: State) -> Option<Obstacle> {
    let VolumePin { name, hostname, .. } = pin;
    let fill = format!(
        "{FILL_ADVICE}, or name the node that has it with 'skep volume pin --node NODE {name}'"
    );

    let (cause, advice) = match state {
        State::Missing => (
            format!("had data on {hostname}, but does not exist there or is empty"),
            format!("{fill}. To start without data"),
        ),
        State::Awaited => {
            let accept = format!("'skep volume accept {name}' uses files that are there already");
            (
                format!("awaits its data on {hostname}"),
                format!("{fill}. {accept}. To start without data"),
            )
        }
        State::Old => {
            (format!("is an old copy on {hostname}"), format!("{fill}. To go back to the old copy"))
        }
        State::Other => (
            format!("has files on {hostname} that are not its pinned data"),
            format!("{fill}. To use these files"),
        ),
        State::Raised | State::Restored => (
            format!("has data that {hostname} has not confirmed yet"),
            format!("check that skepd runs on {hostname}. To start without this check"),
        ),
        State::Claimed | State::Matching | State::Accepted | State::AcceptedEmpty => return None,
    };

    let empty = matches!(state, State::Missing | State::Awaited).then_some("--empty");
    let words = ["volume", "accept"].into_iter().chain(empty).chain(["--node", hostname, name]);
    Some(Obstacle { cause, advice, accept: words.map(str::to_owned).collect() })
}

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; {}, run 'skep {}'", self.cause, self.advice, self.accept.join(" "))
    }
}
