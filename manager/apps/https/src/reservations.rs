//! Keeps the addresses in the files of proxies from being reused.
//!
//! A node that is cut off, or whose daemon is stopped, keeps its file. If another task got one of
//! its addresses, the proxy would send visitors there, without that service's password. So:
//!
//! 1. Before a node is sent a file, the file's addresses are stored. The allocator skips them.
//! 2. An address leaves the record when no node can have a file with it any more.
//!
//! A node that does not answer is sent no file, so it keeps only the addresses of its last ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use skep_objects::{node::is_lost, task::has_ended};
use skep_proto::{
    skep::RoutedAddresses,
    swarmkit::{Node, Task},
};
use skep_records::{ReadResult as _, RecordError, delete_damaged, routed_addresses};
use skep_store::{Store, Tables, Tx};
use tokio::{
    sync::{Mutex, Notify},
    time::{sleep, timeout},
};
use tonic::Status;

/// The delay before addresses are released, so that changes within it share one write.
const RELEASE_DELAY: Duration = Duration::from_secs(1);
/// The interval at which the nodes that do not answer are looked for in the store.
const STALE_INTERVAL: Duration = Duration::from_secs(60);

type Addresses = BTreeSet<IpAddr>;

/// The addresses in one file.
#[derive(Default)]
pub struct Routed {
    addresses: Arc<Addresses>,
    task_ids: BTreeMap<IpAddr, String>,
}

impl Routed {
    /// Creates the set of routed addresses from the task ID of each address.
    pub fn new(task_ids: BTreeMap<IpAddr, String>) -> Routed {
        Routed { addresses: Arc::new(task_ids.keys().copied().collect()), task_ids }
    }
}

/// The files that a daemon may have.
#[derive(Clone, Default)]
struct Owner {
    files: Vec<Arc<Addresses>>,
    is_stale: bool,
}

struct State {
    /// The proxy files that each daemon may have, by the daemon's node ID.
    owners: BTreeMap<String, Owner>,
    /// The daemons on whose nodes a proxy may be running.
    with_proxy: BTreeSet<String>,
    /// A file that all daemons but the stale ones of the stored record may get without a write.
    reserved: Option<(Arc<Addresses>, Vec<String>)>,
}

pub struct Reservations {
    store: Store,
    /// Held during writes, so that they are made in the order of the states.
    state: Mutex<State>,
    changed: Notify,
}

impl Reservations {
    /// Continues from the record of the last leader.
    pub fn new(store: Store, with_proxy: BTreeSet<String>) -> Reservations {
        // A damaged record is replaced. One of a newer version fails all writes.
        let record = routed_addresses::get(&store.view()).unreadable_as_absent();
        let owner = |field, is_stale| Owner {
            files: vec![Arc::new(routed_addresses::decode(field))],
            is_stale,
        };
        let current = owner(&record.addresses, false);
        let stale = owner(&record.stale_addresses, true);
        let mut owners =
            BTreeMap::from_iter(with_proxy.iter().map(|id| (id.clone(), current.clone())));
        owners.extend(record.stale_daemon_ids.into_iter().map(|id| (id, stale.clone())));
        let state = Mutex::new(State { owners, with_proxy, reserved: None });
        Reservations { store, state, changed: Notify::new() }
    }

    /// Notes the daemons with a proxy, and those of them that are sent files.
    pub async fn set_daemons(
        &self,
        with_proxy: &BTreeSet<String>,
        is_served: impl Fn(&str) -> bool,
    ) {
        let mut state = self.state.lock().await;
        state.with_proxy.clone_from(with_proxy);
        for (id, owner) in &mut state.owners {
            owner.is_stale |= !is_served(id);
        }
        self.changed.notify_one();
    }

    /// Returns when the daemon may be sent a file with these addresses. Safe to drop.
    pub async fn reserve(&self, daemon_id: &str, routed: &Routed) -> Result<(), Status> {
        let mut state = self.state.lock().await;
        let is_reserved = state.reserved.as_ref().is_some_and(|(addresses, stale_ids)| {
            *addresses == routed.addresses && stale_ids.iter().all(|id| id != daemon_id)
        });

        let mut owner = state.owners.get(daemon_id).cloned().unwrap_or_default();
        owner.is_stale = false;
        if !owner.files.contains(&routed.addresses) {
            owner.files.push(routed.addresses.clone());
        }

        if !is_reserved && !routed.addresses.is_empty() {
            let others = state.owners.iter().filter(|(id, _)| *id != daemon_id);
            let others = others.map(|(id, other)| (id.as_str(), other));
            let record = record(others.chain([(daemon_id, &owner)]));
            state.reserved = None;
            let written = self.store.update(|tx| {
                if has_lost_address(tx, routed) {
                    Ok(false)
                } else {
                    write(tx, &record).map(|()| true)
                }
            });
            let failed = |why: String| {
                Status::aborted(format!("cannot reserve the addresses of tasks: {why}"))
            };
            if !written.await.map_err(|error| failed(error.to_string()))? {
                return Err(failed("a task has just ended".into()));
            }
            state.reserved = Some((routed.addresses.clone(), record.stale_daemon_ids));
        }

        state.owners.insert(daemon_id.to_owned(), owner);
        Ok(())
    }

    /// Records that the daemon has the file with these addresses, and no other file.
    pub async fn confirm(&self, daemon_id: &str, routed: &Routed) {
        let mut state = self.state.lock().await;
        let owner = state.owners.entry(daemon_id.to_owned()).or_default();
        let files = vec![routed.addresses.clone()];
        if owner.is_stale || owner.files != files {
            self.changed.notify_one();
        }
        *owner = Owner { files, is_stale: false };
    }

    /// Records that the daemon does not answer.
    pub async fn mark_stale(&self, daemon_id: &str) {
        let mut state = self.state.lock().await;
        if let Some(owner) = state.owners.get_mut(daemon_id).filter(|owner| !owner.is_stale) {
            owner.is_stale = true;
            self.changed.notify_one();
        }
    }

    /// Releases the addresses that no file has any more. Never returns; safe to drop.
    pub async fn run(&self) {
        loop {
            sleep(RELEASE_DELAY).await;
            match self.release().await {
                Ok(false) => self.changed.notified().await,
                // Reservations that stay do no harm, so a failure is only retried.
                Ok(true) | Err(_) => drop(timeout(STALE_INTERVAL, self.changed.notified()).await),
            }
        }
    }

    /// Returns whether daemons without a proxy are left, which no new plan would release.
    async fn release(&self) -> Result<bool, skep_store::UpdateError<RecordError>> {
        let mut state = self.state.lock().await;
        let State { owners, with_proxy, reserved } = &mut *state;
        let view = self.store.view();
        // A daemon that is up deletes a file which no proxy uses.
        owners.retain(|id, _| {
            view.get_text::<Node>(id).is_some_and(|node| with_proxy.contains(id) || is_lost(node))
        });
        let record = record(owners.iter().map(|(id, owner)| (id.as_str(), owner)));
        // The store may have a write that has failed here, and is not committed yet.
        if reserved.is_none() || routed_addresses::get(&view).as_ref() != Ok(&record) {
            *reserved = None;
            drop(view);
            self.store.update(|tx| write(tx, &record)).await?;
        }
        Ok(owners.keys().any(|id| !with_proxy.contains(id)))
    }
}

fn record<'h>(owners: impl Iterator<Item = (&'h str, &'h Owner)>) -> RoutedAddresses {
    let (mut all, mut stale) = (Addresses::new(), Addresses::new());
    let mut stale_daemon_ids = Vec::new();
    // Most daemons share their files.
    let mut seen = BTreeSet::new();
    for (id, owner) in owners {
        stale_daemon_ids.extend(owner.is_stale.then(|| id.to_owned()));
        for file in
            owner.files.iter().filter(|file| seen.insert((Arc::as_ptr(file), owner.is_stale)))
        {
            all.extend(file.iter());
            stale.extend(file.iter().filter(|_| owner.is_stale));
        }
    }
    if all.is_empty() {
        return RoutedAddresses::default();
    }
    RoutedAddresses {
        addresses: routed_addresses::encode(&all),
        stale_daemon_ids,
        stale_addresses: routed_addresses::encode(&stale),
    }
}

/// Returns whether the proxy file routes to an unreserved address whose task has ended or is gone.
/// Another task may have got that address since the file was built.
fn has_lost_address(tables: &Tables, routed: &Routed) -> bool {
    let stored = routed_addresses::get(tables).unreadable_as_absent();
    let reserved = routed_addresses::decode(&stored.addresses);
    let mut new = routed.task_ids.iter().filter(|(address, _)| !reserved.contains(address));
    new.any(|(_, id)| tables.get_text::<Task>(id).is_none_or(|task| has_ended(task)))
}

fn write(tx: &mut Tx, record: &RoutedAddresses) -> Result<(), RecordError> {
    delete_damaged::<RoutedAddresses>(tx, &routed_addresses::KEY)?;
    if routed_addresses::get(tx)? == *record {
        Ok(())
    } else if record.addresses.is_empty() {
        skep_records::delete::<RoutedAddresses>(tx, &routed_addresses::KEY)
    } else {
        skep_records::save(tx, record)
    }
}
