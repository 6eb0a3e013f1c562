//! The stored receivers.

use skep_proto::skep::{NotificationFormat, NotificationReceiver as Receiver};
use skep_records::{RecordError, Typed as _};
use skep_store::{Event, Kind, Selector, Store, UpdateError};

/// Returns the readable receivers, and a future that completes when a receiver changes.
pub fn watch(store: &Store) -> (Vec<Receiver>, impl Future<Output = ()> + use<>) {
    let (view, mut watcher) = store.watch(Selector::kinds(&[Kind::Resource]));
    let changed = async move {
        while watcher.next().await.is_ok_and(|commit| !commit.events.iter().any(is_of_receiver)) {}
    };
    (skep_records::list_readable(&view, &[]).collect(), changed)
}

/// Whether the receiver gets messages, and not only heartbeats.
pub fn gets_messages(receiver: &Receiver) -> bool {
    receiver.format() != NotificationFormat::Heartbeat
}

fn is_of_receiver(event: &Event) -> bool {
    let Event::Resource(change) = event else { return false };
    change.object().is_some_and(|resource| resource.kind == Receiver::KIND)
}

/// Identifies a receiver across all versions of its record. The name alone is not enough, because a
/// receiver may be removed and added again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub name: String,
    url: String,
    created_at: i64,
}

pub fn id(receiver: &Receiver) -> Id {
    Id { name: receiver.name.clone(), url: receiver.url.clone(), created_at: receiver.created_at }
}

/// Returns the current version of a receiver, if it can be read.
pub fn find(store: &Store, wanted: &Id) -> Option<Receiver> {
    let stored = skep_records::get_readable(&store.view(), &[&wanted.name]);
    stored.filter(|receiver| id(receiver) == *wanted)
}

/// Changes a receiver, unless it was removed.
pub async fn modify(
    store: &Store,
    receiver: &Receiver,
    change: impl FnOnce(&mut Receiver),
) -> Result<(), UpdateError<RecordError>> {
    let written = store.update(|tx| {
        let stored = skep_records::get(tx, &[&receiver.name])?;
        let Some(mut stored) = stored.filter(|stored| id(stored) == id(receiver)) else {
            return Ok(());
        };
        change(&mut stored);
        skep_records::save(tx, &stored)
    });
    written.await
}
