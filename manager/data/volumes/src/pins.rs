//! `skep volume pin` and `unpin`. Neither stops a task.

use skep_diagnosis::finding::shortened;
use skep_objects::{service::is_global, volumes::sticky::is_sticky};
use skep_placement::{
    copies,
    pinned_data::{self, in_state, is_wrong},
    pins, update_waiting_tasks,
};
use skep_proto::{
    skep::{
        JobSchedule, PinVolumeRequest, UnpinVolumeRequest, VolumeChange, VolumeOperation,
        VolumePin, local_volume::State, pinned_data::State as DataState, volume_operation::Phase,
    },
    swarmkit::Node,
};
use skep_records::{
    ReadResult as _, backups, check_versions, job_schedule, runs, volumes::hostname,
};
use skep_resource_usage::Samples;
use skep_store::{Tables, Tx};

use crate::{
    error::{Result, refuse},
    identity::set_data,
    listing::describe,
    users::{self, User, requested_node, service_names},
};

/// Pins a volume, or moves its only pin to the node that has the data now.
pub fn pin(tx: &mut Tx, samples: &Samples, request: &PinVolumeRequest) -> Result<VolumeChange> {
    let (name, node_id) = (&request.name, &requested_node(tx, &request.name, &request.node_id)?);
    check_idle(tx, name)?;
    let volume = describe(tx, samples, name, node_id);
    let host = &volume.hostname;
    if tx.get_text::<Node>(node_id).is_none() {
        return refuse(format!(
            "node {host} was removed; name the node that has the data with --node"
        ));
    }

    // Without `--force`, the node must have the current data.
    let is_known = copies::keepers(tx, name).any(|node| node.id == *node_id);
    let lacks =
        volume.state() == State::Missing || volume.state() == State::NotReporting && !is_known;
    if !request.force && (volume.is_old || lacks) {
        let (has, then) = if volume.is_old {
            ("only an old copy", ", after which 'skep volume accept' starts tasks on that copy")
        } else {
            ("no known copy", "")
        };
        return refuse(format!(
            "{host} has {has} of volume {name}; 'skep volume move' brings the data there, and --force pins it anyway{then}"
        ));
    }

    let replaced = if request.add || volume.pin.is_some() { None } else { replaced_pin(tx, name)? };

    // Warn about tasks that use a volume of this name on another node.
    let is_elsewhere = |user: &&User| {
        user.is_active()
            && user.mounts(name)
            && !is_global(&user.service)
            && !user.may_be_on(node_id)
            && !pins::is_pinned_on(tx, name, &user.task.node_id)
    };
    let warning = |service| {
        format!(
            "{service} runs on another node, with another volume {name}; its next task follows the pin"
        )
    };
    let mut warnings = Vec::from_iter(
        service_names(users::all(tx).iter().filter(is_elsewhere)).into_iter().map(warning),
    );
    if !request.add && replaced.is_none() {
        warnings.extend(other_pins(tx, name, host));
    }

    // A forced pin on doubtful data gets a state. If the data exists elsewhere, tasks must wait for
    // a restore and not start empty. Otherwise the operator has accepted the old copy, if there is
    // one.
    let is_doubtful = volume.is_old || lacks || replaced.as_ref().is_some_and(is_wrong);
    let state = if volume.pin.is_some() || !request.force || !is_doubtful {
        None
    } else if !request.add && has_had_data(tx, samples, name, replaced.as_ref()) {
        Some(DataState::Awaited)
    } else {
        volume.is_old.then_some(DataState::Accepted)
    };

    let obstacle = match &volume.pin {
        Some(pin) => pinned_data::obstacle(pin),
        None => {
            state.and_then(|state| pinned_data::obstacle_in(&pins::new(tx, name, node_id), state))
        }
    };
    warnings
        .extend(obstacle.map(|obstacle| format!("tasks wait, because volume {name} {obstacle}")));

    if !request.dry_run {
        match replaced {
            Some(pin) => pins::relocate(tx, &pin, node_id.parse().ok())?,
            None => add_own_pin(tx, name, node_id)?,
        }
        if let Some((state, pin)) = state.zip(pins::get(tx, name, node_id)?) {
            set_data(tx, &pin, in_state(&pin.data.clone().unwrap_or_default(), state))?;
        }
        copies::record(tx, name, node_id)?;
        update_waiting_tasks(tx, std::slice::from_ref(name))?;
    }

    Ok(VolumeChange { hostname: volume.hostname, warnings, ..Default::default() })
}

/// Whether an empty volume would be a loss: the former pin had data, or a backup has saved some.
fn has_had_data(
    tables: &Tables,
    samples: &Samples,
    name: &str,
    former: Option<&VolumePin>,
) -> bool {
    let had_data = |pin: &VolumePin| match pinned_data::state(pin) {
        Some(state) => state != DataState::AcceptedEmpty,
        // An earlier version has made the pin, and its node may not have answered since.
        None => {
            !pin.service_name.is_empty()
                && describe(tables, samples, name, &pin.node_id).state() != State::Missing
        }
    };
    let has_saved = |user: &User| {
        let schedule = job_schedule::get(tables, &user.service.id);
        user.backs_up(name) && !matches!(schedule, Ok(JobSchedule { last_success_at: None, .. }))
    };
    former.is_some_and(had_data)
        || backups::may_have_backup(tables, name)
        || users::all(tables).iter().any(has_saved)
}

fn replaced_pin(tables: &Tables, name: &str) -> Result<Option<VolumePin>> {
    let mut pins = pins::of_volume(tables, name)?;
    let Some(pin) = pins.pop() else { return Ok(None) };
    if !pins.is_empty() {
        return refuse(format!(
            "volume {name} is pinned on several nodes; unpin it there, or use --add"
        ));
    }
    let running = running(tables, &pin, |user| !is_global(&user.service));
    if !running.is_empty() {
        return refuse(format!(
            "volume {name} is pinned on {}, and in use by {}; scale that to 0 first, or see 'skep volume move --help'",
            pin.hostname,
            shortened(&running)
        ));
    }
    Ok(Some(pin))
}

/// Removes a pin, also a damaged one. The node may be given by the host name in the pin.
pub fn unpin(tx: &mut Tx, request: &UnpinVolumeRequest) -> Result<VolumeChange> {
    let (name, node) = (&request.name, &requested_node(tx, &request.name, &request.node_id)?);
    check_idle(tx, name)?;
    let mut host = hostname(tx, node).to_owned();
    if request.dry_run || !pins::remove_damaged(tx, name, node)? {
        let pins = pins::of_volume(tx, name)?;
        let by_host = || pins.iter().find(|pin| pin.hostname == host);
        let Some(pin) = pins.iter().find(|pin| pin.node_id == *node).or_else(by_host) else {
            return refuse(format!("volume {name} is not pinned on {host}"));
        };
        if let Some(service) = running(tx, pin, |user| is_sticky(tx, &user.service)).first() {
            return refuse(format!(
                "{service} is sticky, and would pin it again; first run 'skep service update --sticky=false {service}'"
            ));
        }
        host.clone_from(&pin.hostname);
        if !request.dry_run {
            pins::relocate(tx, pin, None)?;
        }
    }
    if !request.dry_run {
        update_waiting_tasks(tx, std::slice::from_ref(name))?;
    }
    let mut warnings = vec![format!(
        "tasks that mount {name} may then start on another node, without the data on {host}"
    )];
    warnings.extend(other_pins(tx, name, &host));
    Ok(VolumeChange { hostname: host, warnings, ..Default::default() })
}

/// Returns a warning about the volume's pins on other hosts, which a change on this host does not
/// affect.
fn other_pins(tables: &Tables, name: &str, host: &str) -> Option<String> {
    let pins = pins::of_volume(tables, name).unreadable_as_absent();
    let hosts = Vec::from_iter(pins.iter().map(|pin| &pin.hostname).filter(|other| *other != host));
    (!hosts.is_empty()).then(|| format!("volume {name} stays pinned on {}, so tasks may use the data there; to end that, run 'skep volume unpin --node NODE {name}'", shortened(&hosts)))
}

fn running(tables: &Tables, pin: &VolumePin, counts: impl Fn(&User) -> bool) -> Vec<String> {
    let users = users::of_volumes(tables, std::slice::from_ref(&pin.name), &pin.node_id);
    service_names(users.iter().filter(|user| user.is_active() && counts(user)))
}

/// Adds a pin that belongs to no service.
pub(crate) fn add_own_pin(tx: &mut Tx, name: &str, node_id: &str) -> Result<()> {
    let pin = pins::new(tx, name, node_id);
    Ok(pins::add(tx, &pin)?)
}

/// Fails while an operation uses the volume, or waits for it.
pub fn check_idle(tables: &Tables, name: &str) -> Result<()> {
    check_operations(tables, name, |_| true)
}

/// Fails while an operation uses the volume. One that has not started waits for the caller's run.
pub fn check_idle_for_run(tables: &Tables, name: &str) -> Result<()> {
    check_operations(tables, name, |other| !waits_for_runs(other))
}

pub(crate) fn waits_for_runs(operation: &VolumeOperation) -> bool {
    !operation.is_for_backup && operation.phase() == Phase::Preparing
}

/// Fails if an open operation on the volume `counts`.
pub fn check_operations(
    tables: &Tables,
    name: &str,
    counts: impl Fn(&VolumeOperation) -> bool,
) -> Result<()> {
    check_versions::<VolumeOperation>(tables, &[])?;
    let active = runs::open::<VolumeOperation>(tables)
        .into_iter()
        .find(|it| it.concerns(name) && counts(it));
    active.map_or(Ok(()), |active| {
        refuse(format!(
            "volume {name} is busy with {}; wait, or run 'skep volume cancel {name}'",
            active.purpose()
        ))
    })
}
