//! Record encryption: AES-256-GCM with random nonces. The record's type and position are
//! authenticated as associated data.
//!
//! An encrypted record is `ciphertext ‖ tag (16) ‖ nonce (12) ‖ key id (4, little-endian)`.
//! Everything but the ciphertext is at the end, so that a record is encrypted in place. With the
//! key id in each record, keys can be rotated without rewriting data. Random 96-bit nonces allow
//! 2³² encryptions per key before a repetition becomes a concern (NIST SP 800-38D 8.3). A batch
//! takes two, for its frame and the witness. At a thousand batches a second, that is more than
//! three weeks of constant writes between two key rotations, and a key is also replaced at every
//! rotation of the unlock key.

use std::collections::BTreeMap;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};

use crate::{DataKey, KeyId, Keyring};

const TAG_BYTES: usize = 16;
const KEY_ID_BYTES: usize = 4;
/// Overhead of encryption per record.
pub const OVERHEAD_BYTES: usize = TAG_BYTES + NONCE_LEN + KEY_ID_BYTES;

/// The type and position of a record. Authenticated, so that no record can pass for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    /// The first frame of a log file, with its batch number.
    Head(u64),
    /// A later frame of the log file whose first frame has the seal `file`.
    Batch { number: u64, file: SealId },
    /// The acknowledged batch number.
    Witness,
    /// A chunk of a snapshot file.
    Chunk { index: u64, term: u64, number: u64, last: bool },
}

impl Slot {
    /// Returns the associated data, with a fixed width: a tag for this use and version, then the
    /// slot.
    fn associated(self) -> [u8; 34] {
        let mut data = [0; 34];
        data[..8].copy_from_slice(b"skeplog2");
        match self {
            Self::Head(number) => {
                data[8] = 1;
                data[9..17].copy_from_slice(&number.to_le_bytes());
            }
            Self::Batch { number, file } => {
                data[8] = 2;
                data[9..17].copy_from_slice(&number.to_le_bytes());
                data[17..17 + NONCE_LEN].copy_from_slice(&file.0);
            }
            Self::Witness => data[8] = 3,
            Self::Chunk { index, term, number, last } => {
                data[8] = 4;
                data[9..17].copy_from_slice(&index.to_le_bytes());
                data[17..25].copy_from_slice(&term.to_le_bytes());
                data[25..33].copy_from_slice(&number.to_le_bytes());
                data[33] = u8::from(last);
            }
        }
        data
    }
}

/// Identifies one encryption by its unique nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SealId([u8; NONCE_LEN]);

impl SealId {
    /// Returns the nonce from the trailer of an encrypted record, or `None` if the record is too
    /// short.
    pub fn of(sealed: &[u8]) -> Option<Self> {
        let (rest, _) = sealed.split_last_chunk::<KEY_ID_BYTES>()?;
        rest.last_chunk().copied().map(Self)
    }
}

/// Why a record cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// The keyring does not have this key.
    UnknownKey(KeyId),
    /// Authentication failed for this slot and key.
    Forged,
}

/// Encrypts with the keyring's current key, decrypts with any of them.
pub struct Sealer {
    current: KeyId,
    keys: BTreeMap<KeyId, RandomizedNonceKey>,
}

impl Sealer {
    pub fn new(ring: &Keyring) -> Self {
        let keys = ring.older.iter().chain([&ring.current]).map(|key| (key.id(), expand(key)));
        Self { current: ring.current.id(), keys: keys.collect() }
    }

    /// Returns the id of the key that encrypts new records.
    pub fn current(&self) -> KeyId {
        self.current
    }

    /// Returns whether the keyring has this key.
    pub fn holds(&self, key: KeyId) -> bool {
        self.keys.contains_key(&key)
    }

    /// Encrypts a record, reusing its buffer.
    pub fn seal(&self, slot: Slot, mut record: Vec<u8>) -> Vec<u8> {
        record.reserve_exact(OVERHEAD_BYTES);
        self.seal_from(slot, &mut record, 0);
        record
    }

    /// Encrypts `buffer` from `start` on, in place.
    pub fn seal_from(&self, slot: Slot, buffer: &mut Vec<u8>, start: usize) {
        let (nonce, tag) = self.keys[&self.current]
            .seal_in_place_separate_tag(Aad::from(slot.associated()), &mut buffer[start..])
            .expect("AES-GCM seals anything below 64 GiB, and records are bounded far below");
        buffer.extend_from_slice(tag.as_ref());
        buffer.extend_from_slice(nonce.as_ref());
        buffer.extend_from_slice(&self.current.0.to_le_bytes());
    }

    /// Decrypts a record. Also returns the key that encrypted it.
    pub fn open(&self, slot: Slot, sealed: &[u8]) -> Result<(Vec<u8>, KeyId), OpenError> {
        let mut record = sealed.to_vec();
        let key = self.open_in_place(slot, &mut record)?;
        Ok((record, key))
    }

    /// Decrypts in place, and returns the key that encrypted the record. After an error, the
    /// contents of the vector are unspecified.
    pub fn open_in_place(&self, slot: Slot, sealed: &mut Vec<u8>) -> Result<KeyId, OpenError> {
        let (rest, key_id) =
            sealed.split_last_chunk_mut::<KEY_ID_BYTES>().ok_or(OpenError::Forged)?;
        let (rest, nonce) = rest.split_last_chunk_mut::<NONCE_LEN>().ok_or(OpenError::Forged)?;
        let key_id = KeyId(u32::from_le_bytes(*key_id));
        let key = self.keys.get(&key_id).ok_or(OpenError::UnknownKey(key_id))?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let len = key
            .open_in_place(nonce, Aad::from(slot.associated()), rest)
            .map_err(|_| OpenError::Forged)?
            .len();
        sealed.truncate(len);
        Ok(key_id)
    }
}

fn expand(key: &DataKey) -> RandomizedNonceKey {
    RandomizedNonceKey::new(&AES_256_GCM, key.bytes())
        .expect("a data key has the 32 bytes that AES-256 takes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(byte: u8) -> Keyring {
        Keyring { current: DataKey::new([byte; 32]), older: Vec::new() }
    }

    #[test]
    fn a_record_decrypts_only_in_the_slot_it_was_encrypted_for() {
        let sealer = Sealer::new(&ring(1));
        let chunk = |number, last| Slot::Chunk { index: 5, term: 2, number, last };
        let slots = [
            Slot::Head(5),
            Slot::Head(6),
            Slot::Batch { number: 5, file: SealId([1; NONCE_LEN]) },
            Slot::Batch { number: 6, file: SealId([1; NONCE_LEN]) },
            Slot::Batch { number: 5, file: SealId([2; NONCE_LEN]) },
            Slot::Witness,
            chunk(0, false),
            chunk(1, false),
            chunk(0, true),
        ];
        for (n, slot) in slots.into_iter().enumerate() {
            let sealed = sealer.seal(slot, b"secret".to_vec());
            assert_eq!(sealed.len(), 6 + OVERHEAD_BYTES);
            for (m, other) in slots.into_iter().enumerate() {
                let opened = sealer.open(other, &sealed);
                assert_eq!(opened.is_ok(), n == m, "{slot:?} as {other:?}");
            }
        }
    }

    #[test]
    fn a_corrupted_or_truncated_record_does_not_decrypt() {
        let sealer = Sealer::new(&ring(1));
        let sealed = sealer.seal(Slot::Witness, b"secret".to_vec());
        for at in 0..sealed.len() {
            let mut flipped = sealed.clone();
            flipped[at] ^= 0x40;
            sealer.open(Slot::Witness, &flipped).unwrap_err();
            sealer.open(Slot::Witness, &sealed[..at]).unwrap_err();
        }
    }

    #[test]
    fn an_unknown_key_is_reported_and_an_older_key_decrypts() {
        let sealed = Sealer::new(&ring(1)).seal(Slot::Witness, b"secret".to_vec());
        let old = DataKey::new([1; 32]);
        assert_eq!(
            Sealer::new(&ring(2)).open(Slot::Witness, &sealed).unwrap_err(),
            OpenError::UnknownKey(old.id())
        );
        let both = Keyring { current: DataKey::new([2; 32]), older: vec![old.clone()] };
        let (record, key) = Sealer::new(&both).open(Slot::Witness, &sealed).unwrap();
        assert_eq!((record.as_slice(), key), (b"secret".as_slice(), old.id()));
    }
}
