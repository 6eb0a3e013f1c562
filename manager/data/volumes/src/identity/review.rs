//! Keeps pins and marks up to date while no task starts: it marks new data and old copies, notices
//! lost data, and moves a restored pin to the node that has a newer generation.

use std::{collections::BTreeSet, time::Duration};

use skep_objects::{
    node::{machines, runs_tasks},
    service::is_global,
    task::{is_alive, is_on_worker, state},
    volumes::has_driver_options,
};
use skep_placement::{
    copies,
    pinned_data::{self, in_state, is_unconfirmed, is_wrong, may_be_new},
    pins, update_waiting_tasks,
};
use skep_proto::{
    skep::{DataMark, PinnedData, ReportedVolume, VolumePin, pinned_data::State},
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_records::{ReadResult as _, changed, select, volumes};
use skep_resource_usage::Samples;
use skep_store::{Selector, Tables, Tx};
use skep_work::{Activity, Failure, Next, Worker, Workers};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{debug, info};

use super::{BACKOFF, Checked, set_data};
use crate::{Volumes, error::Result, operation::tasks_on};

/// The interval at which the reports are compared with the pins.
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval while a task is about to create a volume, or waits for a confirmation.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long restored pins wait for all nodes to report, because any node may have newer data.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(30);

/// The name and the node of a volume.
type Key = [String; 2];

pub async fn run(volumes: &Volumes) {
    let (mut workers, since) = (Workers::new(Activity::VolumeOperations, BACKOFF), Instant::now());
    let wake = |workers: &mut Workers<Key, Review>, key: Key| {
        workers.wake(key.clone(), |_| Review { volumes: volumes.clone(), key, since });
    };
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let watch = || volumes.store.watch(Selector::any([select::<VolumePin>(&[""; 0])])).1;
    let mut changes = watch();
    loop {
        tokio::select! {
            commit = changes.next() => match commit {
                Ok(commit) => {
                    let pins = commit.events.iter().filter_map(changed::<VolumePin>);
                    for pin in pins.filter(|pin| pinned_data::state(pin) != Some(State::Matching)) {
                        wake(&mut workers, [pin.name, pin.node_id]);
                    }
                }
                // The next tick finds what was missed.
                Err(_) => changes = watch(),
            },
            _ = ticks.tick() => {
                let (view, samples) = (volumes.store.view(), volumes.reports.samples());
                let due = skep_host::spawn_blocking(move || due(&view, &samples)).await;
                due.into_iter().flatten().for_each(|key| wake(&mut workers, key));
            }
            _ = workers.next_ended() => {}
        }
    }
}

/// Returns the copies to review: those whose pin may be out of date, and old copies that are not
/// yet marked as old.
fn due(tables: &Tables, samples: &Samples) -> BTreeSet<Key> {
    let mut due = BTreeSet::new();
    for pin in pins::readable(tables) {
        let is_due = match (&pin.data, reported(tables, samples, &pin.name, &pin.node_id)) {
            _ if is_unconfirmed(&pin) => true,
            (_, None | Some(None)) if may_be_new(&pin) => has_run(tables, &pin),
            (_, None) => false,
            (Some(data), Some(Some(volume))) if volume.can_have_mark => {
                data.state() != State::Matching || volume.mark != Some(pinned_data::mark(data))
            }
            (_, Some(Some(volume))) => volume.can_have_mark,
            (_, Some(None)) => true,
        };
        if is_due {
            due.insert([pin.name, pin.node_id]);
        }
    }
    for [name, node_id] in copies::keys(tables) {
        if old_mark(tables, samples, &name, &node_id).is_some() {
            due.insert([name, node_id]);
        }
    }
    due
}

/// Returns a node's report on a volume: `None` if the node does not report, and `Some(None)` if it
/// has no such volume.
fn reported<'s>(
    tables: &Tables,
    samples: &'s Samples,
    name: &str,
    node_id: &str,
) -> Option<Option<&'s ReportedVolume>> {
    let report = samples.of_node(tables.get_text::<Node>(node_id)?)?.volumes.as_ref()?;
    Some(report.volumes.iter().find(|volume| volume.name == name))
}

/// Returns the current mark of a copy and the mark that it needs, if the pinned data is newer than
/// the copy.
fn old_mark(
    tables: &Tables,
    samples: &Samples,
    name: &str,
    node_id: &str,
) -> Option<(Option<DataMark>, DataMark)> {
    if !pins::is_pinned(tables, name) || pins::is_pinned_on(tables, name, node_id) {
        return None;
    }
    let volume = reported(tables, samples, name, node_id)?.filter(|volume| volume.can_have_mark)?;
    let pins = pins::of_volume(tables, name).unreadable_as_absent().into_iter();
    let mut newest = pins.filter_map(|pin| pin.data).filter(|data| data.state() == State::Matching);
    let old = match &volume.mark {
        Some(mark) if mark.is_old => return None,
        Some(mark) => {
            newest.find(|data| pinned_data::supersedes(data, mark))?;
            DataMark { is_old: true, ..mark.clone() }
        }
        // A move without marks has left it behind.
        None if copies::is_old(tables, name, node_id) == Ok(true) => {
            DataMark { id: newest.next()?.id, generation: 0, is_old: true }
        }
        None => return None,
    };
    Some((volume.mark.clone(), old))
}

/// Whether a task has run on the volume, so that it may have data. With driver options, the data
/// is elsewhere, and outlasts the volume.
fn has_run(tables: &Tables, pin: &VolumePin) -> bool {
    tasks_on(tables, std::slice::from_ref(&pin.name), &pin.node_id).any(|task| {
        state(task) == TaskState::Running as i32 && !has_driver_options(task, &pin.name)
    })
}

struct Review {
    volumes: Volumes,
    key: Key,
    /// The beginning of this leadership.
    since: Instant,
}

impl Worker for Review {
    fn subject(&self) -> String {
        self.key[0].clone()
    }

    async fn pass(&mut self) -> std::result::Result<Next, Failure> {
        let next = self.review().await;
        next.map_err(|error| Failure::new("cannot check the data of a volume; retrying", error))
    }
}

impl Review {
    async fn review(&self) -> Result<Next> {
        let ([name, node_id], again) = (&self.key, || Next::At(Instant::now() + RETRY_DELAY));
        let Some(pin) = self.pin() else {
            self.mark_old_copy().await;
            return Ok(Next::Gone);
        };
        let is_restored = pinned_data::state(&pin) == Some(State::Restored);
        if is_restored && self.since.elapsed() < REPORTS_TIMEOUT && !self.all_nodes_report() {
            return Ok(again());
        }
        // The node's own generation may be lower than that of another node.
        if is_restored && let Some((_, newest)) = self.newest_copy(&pin) {
            self.reject_before(&pin, &newest).await?;
        }
        let checked = self.volumes.check_data(name, node_id).await?;

        let Some(pin) = self.pin() else { return Ok(Next::Gone) };
        let view = self.volumes.store.view();
        let is_starting = tasks_on(&view, std::slice::from_ref(name), node_id)
            .any(|task| is_on_worker(task) && state(task) < TaskState::Running as i32);
        let has_run = checked == Checked::NoAnswer && has_run(&view, &pin);
        drop(view);
        if may_be_new(&pin) && has_run {
            let data = pin.data.as_ref().map(|data| in_state(data, State::Accepted));
            self.volumes.update_data(&pin, |_| data.unwrap_or_default()).await?;
        } else if may_be_new(&pin) && is_starting && checked != Checked::Unsupported {
            return Ok(again());
        } else if is_unconfirmed(&pin) {
            return Ok(Next::AfterBackoff);
        } else if is_wrong(&pin) && pinned_data::state(&pin) != Some(State::Awaited) {
            self.follow_newest_copy(&pin).await?;
        }
        Ok(Next::Gone)
    }

    /// Returns the pin. An unreadable pin counts as absent, because it keeps its tasks waiting
    /// anyway.
    fn pin(&self) -> Option<VolumePin> {
        pins::get(&self.volumes.store.view(), &self.key[0], &self.key[1]).unreadable_as_absent()
    }

    fn all_nodes_report(&self) -> bool {
        let (view, samples) = (self.volumes.store.view(), self.volumes.reports.samples());
        let mut workers =
            machines(&view).filter(|node| runs_tasks(node, node.description.as_ref()));
        workers.all(|node| samples.of_node(node).is_some_and(|report| report.volumes.is_some()))
    }

    /// Returns the other node with the highest generation of the data, and its mark, if that
    /// generation is higher than the pin's.
    fn newest_copy(&self, pin: &VolumePin) -> Option<(String, DataMark)> {
        let (view, samples) = (self.volumes.store.view(), self.volumes.reports.samples());
        let data = pin.data.as_ref()?;
        let others = machines(&view).filter(|node| !pins::is_pinned_on(&view, &pin.name, &node.id));
        let marks = others.filter_map(|node| {
            Some((node.id.clone(), reported(&view, &samples, &pin.name, &node.id)??.mark.clone()?))
        });
        let newer = marks.filter(|(_, mark)| {
            mark.id == data.id && mark.generation > data.generation && !mark.is_old
        });
        newer.max_by_key(|(_, mark)| mark.generation)
    }

    /// Has a restored pin reject all generations before this one.
    async fn reject_before(&self, pin: &VolumePin, newest: &DataMark) -> Result<()> {
        let (id, generation) = (newest.id.clone(), newest.generation - 1);
        let data = PinnedData { id, generation, state: State::Restored.into() };
        if pin.data.as_ref() == Some(&data) {
            return Ok(());
        }
        self.volumes.update_data(pin, |_| data).await
    }

    /// Moves the pin to the node with the newest copy. Call this only if the pinned node lacks the
    /// data, so that a false report from another node cannot take over a working volume and its
    /// tasks.
    async fn follow_newest_copy(&self, pin: &VolumePin) -> Result<()> {
        let Some((node_id, mark)) = self.newest_copy(pin) else { return Ok(()) };
        let names = std::slice::from_ref(&pin.name);
        let follow = |tx: &mut Tx| -> Result<bool> {
            // A task that still seems to run would pin the volume there again.
            let runs = |task: &Task| {
                let service = tx.get_text::<Service>(&task.service_id);
                is_alive(task) && is_on_worker(task) && !service.is_some_and(|one| is_global(one))
            };
            if pins::get(tx, &pin.name, &pin.node_id)?.as_ref() != Some(pin)
                || pins::is_pinned_on(tx, &pin.name, &node_id)
                || volumes::active_operation(tx, &pin.name).is_some()
                || tasks_on(tx, names, &pin.node_id).any(runs)
            {
                return Ok(false);
            }
            pins::relocate(tx, pin, node_id.parse().ok())?;
            let Some(moved) = pins::get(tx, &pin.name, &node_id)? else { return Ok(false) };
            let DataMark { id, generation, .. } = mark;
            set_data(tx, &moved, PinnedData { id, generation, state: State::Restored.into() })?;
            copies::record(tx, &pin.name, &node_id)?;
            update_waiting_tasks(tx, names)?;
            Ok(true)
        };
        if self.volumes.store.update(follow).await? {
            info!(volume = pin.name, node = node_id, "the pin follows the newest data");
        }
        Ok(())
    }

    /// Marks this copy as old if the pinned data is newer. After a failure, the next tick retries.
    async fn mark_old_copy(&self) {
        let ([name, node_id], volumes) = (&self.key, &self.volumes);
        let marks = old_mark(&volumes.store.view(), &volumes.reports.samples(), name, node_id);
        if let Some((expected, old)) = marks
            && let Err(error) = volumes.mark(node_id, name, expected, old).await
        {
            debug!(%error, volume = name, "cannot mark an old copy");
        }
    }
}
