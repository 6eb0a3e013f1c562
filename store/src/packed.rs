//! Compression of large entries, whose objects are mostly similar.
//!
//! A packed entry is `0 ‖ length of the entry (4, little-endian) ‖ the entry as an LZ4 block`. An
//! InternalRaftRequest never begins with 0, because no field has that number, so the two are
//! distinguishable. SwarmKit's managers cannot read packed entries: send them [`plain_entry`]. The
//! leader packs entries only while its [`Proposer`](crate::Proposer) allows it.

use std::borrow::Cow;

use bytes::Bytes;
use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use crate::{EntryError, PROPOSAL_BYTES_MAX};

const MARK: u8 = 0;
/// Length of the header before the LZ4 block.
const HEAD_BYTES: usize = 1 + size_of::<u32>();
/// Smaller entries are not worth packing.
const PACK_BYTES_MIN: usize = 1024;
/// Maximum buffer size to keep for the next entry.
const BUFFER_KEPT_BYTES: usize = 512 * 1024;

/// Returns whether the entry is large enough to be worth packing.
pub(crate) fn is_large(entry: &[u8]) -> bool {
    entry.len() >= PACK_BYTES_MIN
}

/// Packs the entry if that makes it smaller. `buffer` is reused.
pub(crate) fn pack(entry: Bytes, buffer: &mut Vec<u8>) -> Bytes {
    let Ok(length) = u32::try_from(entry.len()) else { return entry };
    let needed = HEAD_BYTES + get_maximum_output_size(entry.len());
    if buffer.len() < needed {
        buffer.resize(needed, 0);
    }
    buffer[0] = MARK;
    buffer[1..HEAD_BYTES].copy_from_slice(&length.to_le_bytes());
    let packed = match compress_into(&entry, &mut buffer[HEAD_BYTES..]) {
        Ok(block) if HEAD_BYTES + block < entry.len() => {
            Bytes::copy_from_slice(&buffer[..HEAD_BYTES + block])
        }
        _ => entry,
    };
    if buffer.len() > BUFFER_KEPT_BYTES {
        *buffer = Vec::new();
    }
    packed
}

/// Returns the entry in SwarmKit's format, unpacking it if necessary.
///
/// # Errors
/// The entry is packed and damaged.
pub fn plain_entry(entry: Bytes) -> Result<Bytes, EntryError> {
    match unpack(&entry)? {
        Cow::Borrowed(_) => Ok(entry),
        Cow::Owned(plain) => Ok(plain.into()),
    }
}

/// Unpacks an entry if necessary.
pub(crate) fn unpack(entry: &[u8]) -> Result<Cow<'_, [u8]>, EntryError> {
    let Some((&MARK, packed)) = entry.split_first() else { return Ok(Cow::Borrowed(entry)) };
    let damaged = |detail: &dyn std::fmt::Display| EntryError::Packed(detail.to_string());
    let (length, block) = packed.split_first_chunk().ok_or_else(|| damaged(&"it is cut off"))?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > PROPOSAL_BYTES_MAX {
        return Err(damaged(&format_args!("{length} bytes are more than an entry may have")));
    }
    let mut plain = vec![0; length];
    match decompress_into(block, &mut plain) {
        Ok(got) if got == length => Ok(Cow::Owned(plain)),
        Ok(got) => Err(damaged(&format_args!("{got} bytes, but {length} were packed"))),
        Err(error) => Err(damaged(&error)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn packed(entry: &[u8]) -> Bytes {
        pack(Bytes::copy_from_slice(entry), &mut Vec::new())
    }

    #[test]
    fn repetitive_entries_shrink_and_small_or_random_ones_stay_unpacked() {
        let alike = b"\x08\x07the same again".repeat(200);
        let small = packed(&alike);
        assert!(small.len() < alike.len() / 10, "{}", small.len());
        assert_eq!(unpack(&small).unwrap(), &alike[..]);
        assert_eq!(plain_entry(small).unwrap(), &alike[..]);

        let few = b"\x08\x07".repeat(100);
        assert!(is_large(&alike) && !is_large(&few));
        let mut rng = <rand::rngs::StdRng as rand::SeedableRng>::seed_from_u64(1);
        let mut random = vec![0; 5_000];
        rand::Rng::fill_bytes(&mut rng, &mut random[1..]);
        random[0] = 8;
        assert_eq!(packed(&random), random);
        assert_eq!(plain_entry(random.clone().into()).unwrap(), random);
        assert_eq!(unpack(&random).unwrap(), random);
        assert_eq!(unpack(b"").unwrap(), &b""[..]);
    }

    #[test]
    fn the_buffer_is_reused_for_entries_of_all_sizes_and_stays_bounded() {
        let mut buffer = Vec::new();
        for times in [100, 100_000, 3_000, 200, 50_000] {
            let entry = b"\x08\x07many a change".repeat(times);
            let small = pack(entry.clone().into(), &mut buffer);
            assert_eq!(unpack(&small).unwrap(), entry);
            assert!(buffer.len() <= BUFFER_KEPT_BYTES);
        }
    }

    #[test]
    fn a_damaged_packed_entry_is_an_error() {
        let entry = b"\x08\x07the same again".repeat(200);
        let whole = packed(&entry);
        for cut in 1..whole.len() {
            assert!(matches!(unpack(&whole[..cut]), Err(EntryError::Packed(_))), "{cut}");
        }
        let mut huge = whole.to_vec();
        huge[1..5].copy_from_slice(&u32::MAX.to_le_bytes());
        let said = unpack(&huge).unwrap_err().to_string();
        assert!(said.contains("4294967295 bytes are more than an entry may have"), "{said}");
        let mut short = whole.to_vec();
        short[1] -= 1;
        assert!(unpack(&short).is_err());
    }

    proptest! {
        #[test]
        fn unpack_never_panics(mut bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Some(first) = bytes.first_mut() {
                *first = MARK;
            }
            let _ = unpack(&bytes);
        }
    }
}
