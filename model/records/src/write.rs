//! Writes of typed objects. Each one is conditional on what was read.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use skep_proto::{
    ids::{Id, base36},
    prost_types::Any,
    swarmkit::{Annotations, Extension, Resource},
};
use skep_store::{By, Object as _, StoreError, Tables, Tx};

use crate::{
    ReadError, Typed, name,
    read::{check_version, get, stored, type_url},
};

/// The length of SwarmKit's IDs.
const ID_LEN: usize = 25;

/// A change of one resource.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Fails if the name is taken.
    Create(Resource),
    /// Fails unless the stored resource has the version of this one.
    Update(Resource),
    /// Does nothing if the resource is gone.
    Remove(Arc<Resource>),
}

/// Why a transaction that reads or writes typed objects has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A stored object cannot be read, so it was not changed.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    /// The store has refused a change.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Creates or replaces an object. Fails if the stored one cannot be read.
pub fn put<T: Typed>(tables: &Tables, object: &T) -> Result<Write, ReadError> {
    get::<T>(tables, &object.key())?;
    repair(tables, object)
}

/// Works like [`put`], but also replaces a damaged object. Use it only for an object that is
/// computed from other data, so that nothing is lost.
pub fn repair<T: Typed>(tables: &Tables, object: &T) -> Result<Write, ReadError> {
    let payload = Some(Any { type_url: type_url::<T>(), value: object.encode_to_vec() });
    let key = object.key();
    let Some(old) = stored::<T>(tables, &key) else {
        let name = name::<T>(&key);
        return Ok(Write::Create(Resource {
            id: id_for(&name),
            annotations: named(name),
            kind: T::KIND.to_owned(),
            payload,
            meta: None,
        }));
    };
    check_version::<T>(old)?;
    let Resource { id, meta, annotations, kind, .. } = &**old;
    let (id, annotations, kind) = (id.clone(), annotations.clone(), kind.clone());
    Ok(Write::Update(Resource { id, meta: *meta, annotations, kind, payload }))
}

/// Removes the object with this key, if there is one. The caller must have checked its version.
pub fn remove<T: Typed>(tables: &Tables, key: &[impl AsRef<str>]) -> Option<Write> {
    stored::<T>(tables, key).map(|resource| Write::Remove(resource.clone()))
}

/// Creates or replaces an object in a transaction. Fails if the stored one cannot be read.
pub fn save<T: Typed>(tx: &mut Tx, object: &T) -> Result<(), RecordError> {
    Ok(put(tx, object)?.apply(tx)?)
}

/// Removes the object with this key in a transaction, if there is one. Fails if it cannot be read.
pub fn delete<T: Typed>(tx: &mut Tx, key: &[impl AsRef<str>]) -> Result<(), RecordError> {
    get::<T>(tx, key)?;
    Ok(remove::<T>(tx, key).map_or(Ok(()), |write| write.apply(tx))?)
}

/// Removes the object with this key if it is damaged, and returns whether it was. Use it only when
/// an operator has asked to drop what the object stands for.
pub fn delete_damaged<T: Typed>(tx: &mut Tx, key: &[impl AsRef<str>]) -> Result<bool, StoreError> {
    let is_damaged = matches!(get::<T>(tx, key), Err(ReadError::Damaged(_)));
    match remove::<T>(tx, key).filter(|_| is_damaged) {
        Some(write) => write.apply(tx).map(|()| true),
        None => Ok(false),
    }
}

/// Builds the extension that registers a kind. It must exist before the first resource of the kind.
pub fn extension(kind: &str) -> Extension {
    Extension {
        id: id_for(kind),
        annotations: named(kind.to_owned()),
        description: "Objects of Skep".to_owned(),
        meta: None,
    }
}

impl Write {
    /// Returns the resource that is written or removed.
    pub fn resource(&self) -> &Resource {
        match self {
            Write::Create(resource) | Write::Update(resource) => resource,
            Write::Remove(resource) => resource,
        }
    }

    /// Makes the change, and registers a new kind.
    pub fn apply(&self, tx: &mut Tx) -> Result<(), StoreError> {
        match self {
            Write::Create(resource) => {
                if tx.find_one::<Extension>(By::Name(resource.kind.clone())).is_none() {
                    tx.create(extension(&resource.kind))?;
                }
                tx.create(resource.clone()).map(drop)
            }
            Write::Update(resource) => tx.update(resource.clone()).map(drop),
            Write::Remove(old) => {
                let found =
                    tx.get_text::<Resource>(&old.id).and_then(|r| r.id().parse::<Id>().ok());
                found.map_or(Ok(()), |id| tx.remove::<Resource>(&id.into()).map(drop))
            }
        }
    }
}

/// Names are unique, so an ID can be derived from one without a random source.
pub(crate) fn id_for(name: &str) -> String {
    base36(&digest(&SHA256, name.as_bytes()).as_ref()[..20]).chars().take(ID_LEN).collect()
}

fn named(name: String) -> Option<Annotations> {
    Some(Annotations { name, ..Annotations::default() })
}
