//! Reads and watches of typed objects.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use skep_proto::swarmkit::Resource;
use skep_store::{By, Event, Kind, Object as _, Select, Tables};

use crate::{Typed, name};

/// Why a stored object cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The record has a higher version than this program knows.
    #[error("{0} was written by a newer version of Skep; upgrade this program")]
    Newer(String),
    /// The record cannot be decoded as a message of its kind.
    #[error("{0} is damaged")]
    Damaged(String),
}

/// The result of a read.
pub trait ReadResult<T> {
    /// Takes unreadable objects for absent ones. Use it only where that is the safe side.
    fn unreadable_as_absent(self) -> T;
}

impl<T: Default> ReadResult<T> for Result<T, ReadError> {
    fn unreadable_as_absent(self) -> T {
        self.unwrap_or_default()
    }
}

/// Finds the resource that holds the object with this key.
pub fn stored<'t, T: Typed>(
    tables: &'t Tables,
    key: &[impl AsRef<str>],
) -> Option<&'t Arc<Resource>> {
    tables.find_one(By::Name(name::<T>(key)))
}

/// Reads the object with this key.
pub fn get<T: Typed>(tables: &Tables, key: &[impl AsRef<str>]) -> Result<Option<T>, ReadError> {
    stored::<T>(tables, key).map(|resource| decode(resource)).transpose()
}

/// Reads the objects whose key begins with the elements in `group`.
pub fn list<'t, T: Typed>(
    tables: &'t Tables,
    group: &[&str],
) -> impl Iterator<Item = Result<T, ReadError>> + use<'t, T> {
    tables.find::<Resource>(By::NamePrefix(name::<T>(group))).map(|resource| decode(resource))
}

/// Reads the object with this key, and treats an unreadable one as absent. Use it only where that
/// is safe, as in a hint or a metric.
pub fn get_readable<T: Typed>(tables: &Tables, key: &[impl AsRef<str>]) -> Option<T> {
    decode(stored::<T>(tables, key)?).ok()
}

/// Reads the objects of a group, and skips the unreadable ones. Use it only where that is safe:
/// never to decide that something may be deleted, replaced or left out.
pub fn list_readable<'t, T: Typed>(
    tables: &'t Tables,
    group: &[&str],
) -> impl Iterator<Item = T> + use<'t, T> {
    list(tables, group).flatten()
}

/// Returns the keys in a group, whether or not their objects can be read.
pub fn keys<'t, T: Typed>(
    tables: &'t Tables,
    group: &[&str],
) -> impl Iterator<Item = Vec<String>> + use<'t, T> {
    let unescaped = |element: &str| percent_decode_str(element).decode_utf8_lossy().into_owned();
    tables.find::<Resource>(By::NamePrefix(name::<T>(group))).filter_map(move |resource| {
        Some(resource.name()?.split_terminator('/').skip(1).map(unescaped).collect())
    })
}

/// Returns the numbers that end the keys in a group, in ascending order. Unreadable objects count
/// too.
pub fn numbers<T: Typed>(tables: &Tables, group: &[&str]) -> Vec<u64> {
    let mut numbers: Vec<u64> =
        keys::<T>(tables, group).filter_map(|key| key.last()?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// Fails if a newer version has written an object of the group. It decodes nothing.
pub fn check_versions<T: Typed>(tables: &Tables, group: &[&str]) -> Result<(), ReadError> {
    let mut resources = tables.find::<Resource>(By::NamePrefix(name::<T>(group)));
    resources.try_for_each(|resource| check_version::<T>(resource))
}

pub(crate) fn check_version<T: Typed>(resource: &Resource) -> Result<(), ReadError> {
    if version::<T>(resource) > Some(T::VERSION) {
        return Err(ReadError::Newer(resource.name().unwrap_or_default().into_owned()));
    }
    Ok(())
}

fn version<T: Typed>(resource: &Resource) -> Option<u32> {
    resource.payload.as_ref()?.type_url.strip_prefix(T::MESSAGE)?.strip_prefix('/')?.parse().ok()
}

/// Selects the changes of the objects whose key begins with these elements, for a watch of the
/// store.
pub fn select<T: Typed>(group: &[impl AsRef<str>]) -> Select {
    Select { filters: vec![By::NamePrefix(name::<T>(group))], ..Select::kind(Kind::Resource) }
}

/// Decodes the object of an event, as it is after the change or was before its removal. Returns
/// `None` for other kinds and unreadable objects.
pub fn changed<T: Typed>(event: &Event) -> Option<T> {
    let Event::Resource(change) = event else { return None };
    decode(change.object().filter(|resource| resource.kind == T::KIND)?).ok()
}

/// Returns the type URL of a payload: `MESSAGE/VERSION`.
pub(crate) fn type_url<T: Typed>() -> String {
    format!("{}/{}", T::MESSAGE, T::VERSION)
}

/// Decodes the object in a resource. Fails if it is damaged or has a newer version.
pub fn decode<T: Typed>(resource: &Resource) -> Result<T, ReadError> {
    let name = || resource.name().unwrap_or_default().into_owned();
    let damaged = || ReadError::Damaged(name());
    let payload = resource.payload.as_ref().ok_or_else(damaged)?;
    match version::<T>(resource) {
        Some(version) if version > T::VERSION => Err(ReadError::Newer(name())),
        Some(_) => T::decode(payload.value.as_slice()).map_err(|_| damaged()),
        None => Err(damaged()),
    }
}
