//! Unreadable objects, for tests.

use skep_store::{StoreError, Tx};

use crate::{Typed, Write, repair};

/// The reason why a test object is unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    Newer,
    Damaged,
}

impl Flaw {
    pub const ALL: [Flaw; 2] = [Flaw::Newer, Flaw::Damaged];
}

/// Stores an unreadable object under the key of `object`.
pub fn store_unreadable<T: Typed>(tx: &mut Tx, object: &T, flaw: Flaw) -> Result<(), StoreError> {
    let mut write = repair(tx, object).expect("no newer object is stored yet");
    if let Write::Create(resource) | Write::Update(resource) = &mut write {
        let payload = resource.payload.get_or_insert_default();
        match flaw {
            Flaw::Newer => payload.type_url = format!("{}/{}", T::MESSAGE, T::VERSION + 1),
            Flaw::Damaged => payload.value = vec![0xff],
        }
    }
    write.apply(tx)
}
