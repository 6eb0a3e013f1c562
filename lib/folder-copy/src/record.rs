//! The stream between a sender and a receiver. Each record follows its length, in four bytes.

use std::io::{self, Read, Write};

use prost::Message as _;

use crate::{entry::Entry, error::invalid};

/// Bounds the attributes of one file.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Record {
    #[prost(message, tag = "1")]
    Entry(Entry),
    /// A part of the last entry. Its bytes follow the record.
    #[prost(message, tag = "2")]
    Data(Extent),
    /// A part of the last entry that has no data any more.
    #[prost(message, tag = "3")]
    Hole(Extent),
    #[prost(bytes, tag = "4")]
    Remove(Vec<u8>),
    #[prost(message, tag = "5")]
    End(End),
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Extent {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    #[prost(uint64, tag = "2")]
    pub length: u64,
    #[prost(fixed64, tag = "3")]
    pub checksum: u64,
}

/// The end of a round.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct End {
    /// After the last round: the sum of the digests of all entries.
    #[prost(fixed64, optional, tag = "1")]
    pub digest: Option<u64>,
}

#[derive(prost::Message)]
struct Envelope {
    #[prost(oneof = "Record", tags = "1, 2, 3, 4, 5")]
    record: Option<Record>,
}

impl Record {
    pub fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let encoded = Envelope { record: Some(self) }.encode_to_vec();
        out.write_all(&u32::try_from(encoded.len()).unwrap_or(u32::MAX).to_le_bytes())?;
        out.write_all(&encoded)
    }

    pub fn read(input: &mut dyn Read) -> io::Result<Record> {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let length = u32::from_le_bytes(length) as usize;
        if length > RECORD_BYTES_MAX {
            return Err(invalid("a file has too many attributes"));
        }
        let mut encoded = vec![0; length];
        input.read_exact(&mut encoded)?;
        Envelope::decode(&*encoded)?.record.ok_or_else(|| invalid("unknown record in the stream"))
    }
}
