//! The data keys that encrypt the files on disk. They are never printed, and are wiped when
//! dropped.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use zeroize::Zeroizing;

/// Separates the hash that identifies a key from any other hash of it.
const ID_PREFIX: &[u8] = b"skep raft data key ";

/// Identifies the data key of an encrypted record. It is the start of a hash of the key and reveals
/// nothing about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(pub u32);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// A 256-bit data key from a cryptographic random source. The node stores it, encrypted with the
/// unlock key if the cluster is locked.
#[derive(Clone)]
pub struct DataKey(Zeroizing<[u8; 32]>);

impl DataKey {
    /// Creates a key from its bytes.
    pub fn new(bytes: impl Into<Zeroizing<[u8; 32]>>) -> Self {
        Self(bytes.into())
    }

    /// Returns the key's id. It is derived from the key, so a wrong key cannot pass for the right
    /// one.
    pub fn id(&self) -> KeyId {
        let mut input = Zeroizing::new([0; ID_PREFIX.len() + 32]);
        input[..ID_PREFIX.len()].copy_from_slice(ID_PREFIX);
        input[ID_PREFIX.len()..].copy_from_slice(self.0.as_slice());
        let hash = digest(&SHA256, input.as_slice());
        let (first, _) = hash.as_ref().split_first_chunk().expect("SHA-256 gives 32 bytes");
        KeyId(u32::from_le_bytes(*first))
    }

    /// Returns the raw key. The caller must store it encrypted.
    pub fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DataKey({})", self.id())
    }
}

/// The current data key, and older keys for decryption only.
#[derive(Clone, Debug)]
pub struct Keyring {
    /// The key that encrypts all new data.
    pub current: DataKey,
    /// Keys that are only used to decrypt. Keep them as long as
    /// [`LogStore::keys_in_use`](crate::LogStore::keys_in_use) lists them.
    pub older: Vec<DataKey>,
}
