//! A frame of the log file: one encrypted batch after a plain header. Nothing here accesses the
//! file.
//!
//! | bytes | |
//! |---|---|
//! | 4 | [`MAGIC`] |
//! | 4 | length of the encrypted record, little-endian |
//! | 8 | the batch's number |
//! | 4 | id of the encryption key; the record contains it too, but that of a torn frame is unreliable |
//! | … | the encrypted [`FrameRecord`] |
//!
//! The frame is authenticated with the batch number and its file, which the seal of the file's
//! first frame identifies. So remains of another file in a reused block, or of a frame that was cut
//! off and rewritten, are rejected.

use prost::Message;

use crate::KeyId;

use super::records::FrameRecord;
use super::seal::{OVERHEAD_BYTES, OpenError, SealId, Sealer, Slot};

/// Frames start at multiples of this, the largest atomic write of a disk. So no sector with
/// acknowledged data is ever rewritten, and a header is written completely or not at all.
pub const FRAME_ALIGN_BYTES: u64 = 512;

/// Length of the header before the encrypted record.
pub const HEADER_BYTES: usize = 20;

/// Start of each frame; the last byte is the version.
const MAGIC: [u8; 4] = *b"skf\x01";

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub number: u64,
    pub sealed_bytes: u32,
    pub key: KeyId,
}

/// The position of a frame, as part of its authentication.
#[derive(Clone, Copy, Debug)]
pub enum FramePosition {
    /// The first frame of a file.
    Head,
    /// A later frame of the file whose first frame has this seal.
    After(SealId),
}

/// Why a frame is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// Authentication failed: wrong contents, file or number.
    Seal,
    /// The header names a key that is not in the keyring.
    UnknownKey(KeyId),
    /// Authentic, but cannot be decoded.
    Unreadable,
}

/// A batch that exceeds the header's length field: 4 GiB.
#[derive(Clone, Copy, Debug)]
pub struct TooLarge(pub usize);

/// Rounds `offset` up to a multiple of [`FRAME_ALIGN_BYTES`].
pub fn aligned(offset: u64) -> u64 {
    offset.next_multiple_of(FRAME_ALIGN_BYTES)
}

impl Header {
    /// Parses a header. Returns `None` if these bytes do not start a frame.
    pub fn read(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let (magic, rest) = bytes.split_first_chunk::<4>()?;
        let (sealed_bytes, rest) = rest.split_first_chunk::<4>()?;
        let (number, key) = rest.split_first_chunk::<8>()?;
        let header = Self {
            number: u64::from_le_bytes(*number),
            sealed_bytes: u32::from_le_bytes(*sealed_bytes),
            key: KeyId(u32::from_le_bytes(*key.first_chunk()?)),
        };
        (*magic == MAGIC && header.sealed_bytes as usize >= OVERHEAD_BYTES).then_some(header)
    }

    fn write(&self, into: &mut [u8]) {
        into[..4].copy_from_slice(&MAGIC);
        into[4..8].copy_from_slice(&self.sealed_bytes.to_le_bytes());
        into[8..16].copy_from_slice(&self.number.to_le_bytes());
        into[16..HEADER_BYTES].copy_from_slice(&self.key.0.to_le_bytes());
    }

    /// Returns the length of the frame without the padding after it.
    pub fn frame_bytes(&self) -> u64 {
        HEADER_BYTES as u64 + u64::from(self.sealed_bytes)
    }
}

impl FramePosition {
    fn slot(self, number: u64) -> Slot {
        match self {
            Self::Head => Slot::Head(number),
            Self::After(file) => Slot::Batch { number, file },
        }
    }
}

/// Encodes and encrypts a record as a frame, replacing the contents of `buffer`.
pub fn encode(
    sealer: &Sealer,
    position: FramePosition,
    number: u64,
    record: &FrameRecord,
    buffer: &mut Vec<u8>,
) -> Result<(), TooLarge> {
    let sealed_bytes = record.encoded_len() + OVERHEAD_BYTES;
    let header = Header {
        number,
        sealed_bytes: u32::try_from(sealed_bytes).map_err(|_| TooLarge(sealed_bytes))?,
        key: sealer.current(),
    };
    buffer.clear();
    buffer.reserve_exact(HEADER_BYTES + sealed_bytes);
    buffer.resize(HEADER_BYTES, 0);
    header.write(buffer);
    record.encode(buffer).expect("a vector takes any record");
    sealer.seal_from(position.slot(number), buffer, HEADER_BYTES);
    Ok(())
}

/// Decrypts a frame.
pub fn open(
    sealer: &Sealer,
    position: FramePosition,
    header: &Header,
    mut sealed: Vec<u8>,
) -> Result<FrameRecord, FrameError> {
    if !sealer.holds(header.key) {
        return Err(FrameError::UnknownKey(header.key));
    }
    match sealer.open_in_place(position.slot(header.number), &mut sealed) {
        Ok(key) if key == header.key => {}
        Ok(_) | Err(OpenError::UnknownKey(_) | OpenError::Forged) => return Err(FrameError::Seal),
    }
    // From here on the entries share the buffer.
    FrameRecord::decode(bytes::Bytes::from(sealed)).map_err(|_| FrameError::Unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::records::StateRecord;
    use crate::{DataKey, Keyring};

    fn sealer(byte: u8) -> Sealer {
        Sealer::new(&Keyring { current: DataKey::new([byte; 32]), older: Vec::new() })
    }

    fn record() -> FrameRecord {
        FrameRecord {
            state: StateRecord { term: 3, ..StateRecord::default() },
            ..FrameRecord::default()
        }
    }

    fn encoded(position: FramePosition, number: u64) -> Vec<u8> {
        let mut frame = b"what was in the buffer before".to_vec();
        encode(&sealer(1), position, number, &record(), &mut frame).unwrap();
        frame
    }

    fn header(frame: &[u8]) -> Option<Header> {
        Header::read(frame.first_chunk().unwrap())
    }

    fn opened(position: FramePosition, frame: &[u8]) -> Result<FrameRecord, FrameError> {
        open(&sealer(1), position, &header(frame).unwrap(), frame[HEADER_BYTES..].to_vec())
    }

    #[test]
    fn a_frame_opens_only_in_its_file_and_under_its_number() {
        let head = encoded(FramePosition::Head, 7);
        assert_eq!(opened(FramePosition::Head, &head), Ok(record()));
        let [this, other] = [0, 1].map(|_| SealId::of(&encoded(FramePosition::Head, 7)).unwrap());
        assert_ne!(this, other, "two files that begin alike are two files");
        let frame = encoded(FramePosition::After(this), 8);
        assert_eq!(opened(FramePosition::After(this), &frame), Ok(record()));
        for position in [FramePosition::Head, FramePosition::After(other)] {
            assert_eq!(opened(position, &frame), Err(FrameError::Seal), "{position:?}");
        }
        assert_eq!(opened(FramePosition::After(this), &head), Err(FrameError::Seal));
        let mut renumbered = frame;
        renumbered[8] ^= 1;
        assert_eq!(opened(FramePosition::After(this), &renumbered), Err(FrameError::Seal));
    }

    #[test]
    fn a_frame_with_any_flipped_byte_is_rejected() {
        let frame = encoded(FramePosition::Head, 7);
        for at in 0..frame.len() {
            let mut flipped = frame.clone();
            flipped[at] ^= 0x10;
            let Some(header) = header(&flipped) else { continue };
            let sealed = flipped[HEADER_BYTES..].to_vec();
            let taken = open(&sealer(1), FramePosition::Head, &header, sealed).is_ok_and(|_| {
                header == super::Header::read(frame.first_chunk().unwrap()).unwrap()
            });
            assert!(!taken, "at {at}");
        }
    }

    #[test]
    fn a_torn_frame_is_not_reported_as_an_unknown_key() {
        let mut frame = encoded(FramePosition::Head, 7);
        let len = frame.len();
        frame[len - 20..].fill(0);
        assert_eq!(opened(FramePosition::Head, &frame), Err(FrameError::Seal));
        let whole = encoded(FramePosition::Head, 7);
        let sealed = whole[HEADER_BYTES..].to_vec();
        let key = DataKey::new([1; 32]).id();
        let unknown = open(&sealer(2), FramePosition::Head, &header(&whole).unwrap(), sealed);
        assert_eq!(unknown, Err(FrameError::UnknownKey(key)));
    }
}
