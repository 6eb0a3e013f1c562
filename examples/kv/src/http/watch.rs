//! `/watch/PREFIX`: server-sent events. First a `put` for each existing key and `synced`, then
//! every change in order; `restart` if changes were missed.

use std::convert::Infallible;

use axum::{
    extract::{RawQuery, State},
    response::{
        Sse,
        sse::{Event, KeepAlive},
    },
};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use http::{StatusCode, Uri};
use serde_json::json;

use super::{
    KEEP_ALIVE_INTERVAL,
    error::HttpError,
    keys::{after, base64, shown},
};
use crate::{
    member::Member,
    state::{Change, State as Keys},
    watch::{Watch, WatchEvent},
};

fn event(name: &str, data: &serde_json::Value) -> Event {
    Event::default().event(name).data(data.to_string())
}

fn change(change: &Change) -> Event {
    let (key, revision) = (shown(&change.key), change.revision);
    match &change.value {
        Some(value) => {
            event("put", &json!({ "key": key, "revision": revision, "value": base64(value) }))
        }
        None => event("delete", &json!({ "key": key, "revision": revision })),
    }
}

/// The existing keys, read lazily from an immutable state.
fn present(state: Keys, prefix: Bytes) -> impl Stream<Item = Event> {
    let first = prefix.clone();
    let items = stream::unfold((state, first, true), move |(state, from, inclusive)| {
        let prefix = prefix.clone();
        async move {
            let mut rest = state.items.range(from.clone()..);
            let next = rest.find(|(key, _)| inclusive || **key != from);
            let (key, item) = next.filter(|(key, _)| key.starts_with(&prefix))?;
            let (key, value, revision) = (key.clone(), Some(item.value.clone()), item.revision);
            drop(rest);
            let event = change(&Change { key: key.clone(), value, revision });
            Some((event, (state, key, false)))
        }
    });
    items.boxed()
}

fn changes(watch: Watch) -> impl Stream<Item = Event> {
    stream::unfold(Some(watch), |watch| async {
        let mut watch = watch?;
        match watch.next().await {
            WatchEvent::Change(next) => Some((change(&next), Some(watch))),
            WatchEvent::Restart => {
                let reason = json!({ "reason": "changes were missed; start the watch again" });
                Some((event("restart", &reason), None))
            }
            WatchEvent::End => None,
        }
    })
}

pub async fn watch(
    State(member): State<Member>,
    uri: Uri,
    RawQuery(query): RawQuery,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, HttpError> {
    // Clients must see everything that was acknowledged before.
    member.barrier().await?;
    let prefix = after(&uri, "/watch/");
    let mut watch = member.store().watch(prefix.clone()).ok_or_else(|| {
        HttpError::new(StatusCode::SERVICE_UNAVAILABLE, "too many watches on this member")
    })?;
    // Take the state out, so that it is not kept in memory during the watch.
    let state = std::mem::take(&mut watch.state);
    let synced = event("synced", &json!({ "revision": state.revision }));
    let state = match query.as_deref() {
        Some("new") => Keys::default(),
        _ => state,
    };
    let events =
        present(state, prefix).chain(stream::once(async { synced })).chain(changes(watch)).map(Ok);
    Ok(Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL)))
}
