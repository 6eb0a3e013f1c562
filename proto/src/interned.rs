//! A message that is shared by many others: stored once and encoded once.
//!
//! Every task contains its service's spec. With hundreds of thousands of tasks, that would be most
//! of their memory, and most of the work to copy, encode and free them.

use std::{
    fmt,
    ops::{Deref, DerefMut},
    sync::{Arc, OnceLock},
};

use bytes::{Buf, BufMut, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType},
};

/// A reference-counted message. Cloning it is O(1), and so is encoding it after the first time.
/// Dereferences to the message. Modifying it copies the message if it is shared.
#[derive(Default)]
pub struct Interned<M>(Arc<CachedMessage<M>>);

impl<M> Clone for Interned<M> {
    fn clone(&self) -> Interned<M> {
        Interned(self.0.clone())
    }
}

/// The message, and its encoding once computed.
#[derive(Default)]
struct CachedMessage<M> {
    message: M,
    encoded: OnceLock<Bytes>,
}

impl<M: Clone> Clone for CachedMessage<M> {
    fn clone(&self) -> CachedMessage<M> {
        // A copy is made to be modified, which invalidates the encoding.
        CachedMessage { message: self.message.clone(), encoded: OnceLock::new() }
    }
}

impl<M> Interned<M> {
    /// Whether both refer to the same message in memory. If not, their contents may still be equal.
    pub fn ptr_eq(this: &Interned<M>, other: &Interned<M>) -> bool {
        Arc::ptr_eq(&this.0, &other.0)
    }
}

impl<M: Clone> Interned<M> {
    /// Unwraps the message, and copies it if it is shared.
    pub fn into_message(this: Interned<M>) -> M {
        Arc::unwrap_or_clone(this.0).message
    }
}

impl<M: Message + Default> Interned<M> {
    /// Decodes a message and keeps these bytes as its encoding, because another encoder may order
    /// the same fields differently.
    pub fn from_encoded(encoded: &[u8]) -> Result<Interned<M>, DecodeError> {
        let message = M::decode(encoded)?;
        let encoded = OnceLock::from(Bytes::copy_from_slice(encoded));
        Ok(Interned(Arc::new(CachedMessage { message, encoded })))
    }
}

impl<M: Message> Interned<M> {
    /// Returns the encoded message, without field key and length. The encoding is cached.
    pub fn encoded(this: &Interned<M>) -> &[u8] {
        this.0.encoded.get_or_init(|| this.0.message.encode_to_vec().into())
    }
}

impl<M> From<M> for Interned<M> {
    fn from(message: M) -> Interned<M> {
        Interned(Arc::new(CachedMessage { message, encoded: OnceLock::new() }))
    }
}

impl<M> Deref for Interned<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.0.message
    }
}

impl<M: Clone> DerefMut for Interned<M> {
    fn deref_mut(&mut self) -> &mut M {
        let once = Arc::make_mut(&mut self.0);
        once.encoded.take();
        &mut once.message
    }
}

impl<M: PartialEq> PartialEq for Interned<M> {
    fn eq(&self, other: &Interned<M>) -> bool {
        Interned::ptr_eq(self, other) || self.0.message == other.0.message
    }
}

impl<M: PartialEq> PartialEq<M> for Interned<M> {
    fn eq(&self, other: &M) -> bool {
        self.0.message == *other
    }
}

impl<M: fmt::Debug> fmt::Debug for Interned<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.message.fmt(f)
    }
}

impl<M: Message + Clone + Default> Message for Interned<M> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(Interned::encoded(self));
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        (**self).merge_field(tag, wire_type, buf, ctx)
    }

    fn encoded_len(&self) -> usize {
        Interned::encoded(self).len()
    }

    fn clear(&mut self) {
        *self = Interned::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarmkit::{ContainerSpec, Task, TaskSpec, task_spec::Runtime};

    fn spec(image: &str) -> TaskSpec {
        let container = ContainerSpec { image: image.to_owned(), ..Default::default() };
        TaskSpec {
            runtime: Some(Runtime::Container(container)),
            force_update: 7,
            ..Default::default()
        }
    }

    #[test]
    fn it_is_on_the_wire_what_the_message_is() {
        let (own, shared) = (spec("web:1"), Interned::from(spec("web:1")));
        assert_eq!(shared.encode_to_vec(), own.encode_to_vec());
        assert_eq!(Interned::<TaskSpec>::decode(&*own.encode_to_vec()).unwrap(), own);
        assert_eq!(Interned::<TaskSpec>::from_encoded(&own.encode_to_vec()).unwrap(), own);
        let empty = Task { spec: Some(Interned::default()), ..Default::default() };
        assert_eq!(empty.encode_to_vec(), [3 << 3 | 2, 0], "an empty message is not none");
    }

    #[test]
    fn a_change_is_seen_by_its_owner_alone_and_encoded_anew() {
        let first = Interned::from(spec("web:1"));
        let before = first.encode_to_vec();
        let mut second = first.clone();
        assert!(Interned::ptr_eq(&first, &second));
        second.force_update = 8;
        assert!(!Interned::ptr_eq(&first, &second));
        assert_eq!((first.force_update, second.force_update), (7, 8));
        assert_eq!(first.encode_to_vec(), before);
        assert_eq!(TaskSpec::decode(&*second.encode_to_vec()).unwrap().force_update, 8);
        // No one else shares it now, so it is modified in place.
        second.force_update = 9;
        assert_eq!(TaskSpec::decode(&*second.encode_to_vec()).unwrap().force_update, 9);
    }

    #[test]
    fn what_another_wrote_is_written_again_as_it_was() {
        // Another encoder may write the same fields in another order.
        let (runtime, force) =
            (spec("a").encode_to_vec(), TaskSpec { force_update: 3, ..Default::default() });
        let foreign = [force.encode_to_vec(), runtime].concat();
        let shared = Interned::<TaskSpec>::from_encoded(&foreign).unwrap();
        assert_eq!(shared.encode_to_vec(), foreign);
        assert_ne!(TaskSpec::clone(&shared).encode_to_vec(), foreign);
    }
}
