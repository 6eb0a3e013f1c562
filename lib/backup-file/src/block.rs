//! A block: compressed, then encrypted.
//!
//! ```text
//! length of the encrypted data     4, little-endian; the highest bit marks the end block
//! checksum of it and the number    4: tells a wrong length from a file that was cut off
//! encrypted data                   length of the plain data (4), the data as an LZ4 block, tag (16)
//! ```

use std::io::{self, Read, Write};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};
use zeroize::Zeroizing;

use crate::{
    BackupError,
    header::{Key, checksum},
    reader::read_part,
};

/// Plain data of a block: large enough to compress well, small enough to need little memory.
pub const BLOCK_BYTES: usize = 1 << 20;
/// Marks the end block in the length.
const END: u32 = 1 << 31;
const LEN_BYTES: usize = size_of::<u32>();
const HEAD_BYTES: usize = 2 * LEN_BYTES;

/// Encrypts and decrypts the blocks of one file.
pub struct Cipher {
    key: LessSafeKey,
    /// Number of the next block. It is the nonce, and the key belongs to one file alone.
    number: u64,
    /// Reused for each block.
    buffer: Zeroizing<Vec<u8>>,
}

impl Cipher {
    pub fn new(key: &Key) -> Cipher {
        let key = UnboundKey::new(&AES_256_GCM, &**key).expect("the key has the cipher's length");
        Cipher { key: LessSafeKey::new(key), number: 0, buffer: Zeroizing::default() }
    }

    /// Writes the next block.
    pub fn write(&mut self, out: &mut impl Write, plain: &[u8], is_end: bool) -> io::Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.resize(LEN_BYTES + get_maximum_output_size(plain.len()) + MAX_TAG_LEN, 0);
        let plain_len = u32::try_from(plain.len()).map_err(io::Error::other)?;
        buffer[..LEN_BYTES].copy_from_slice(&plain_len.to_le_bytes());
        let packed = compress_into(plain, &mut buffer[LEN_BYTES..]).map_err(io::Error::other)?;
        buffer.truncate(LEN_BYTES + packed);
        let len = u32::try_from(buffer.len() + MAX_TAG_LEN).map_err(io::Error::other)?;
        let head = if is_end { len | END } else { len };
        let (nonce, aad) = (self.nonce(), Aad::from(head.to_le_bytes()));
        let sealed = self.key.seal_in_place_append_tag(nonce, aad, &mut *buffer);
        sealed.map_err(|_| io::Error::other("a block cannot be encrypted"))?;
        out.write_all(&self.head(head))?;
        out.write_all(&buffer)?;
        self.buffer = buffer;
        self.number += 1;
        Ok(())
    }

    /// Reads the next block into `plain`. Returns whether it is the end block.
    pub fn read(
        &mut self,
        input: &mut impl Read,
        plain: &mut Vec<u8>,
    ) -> Result<bool, BackupError> {
        let name = format!("block {}", self.number);
        let damaged = || BackupError::Damaged(name.clone());

        // Validate the head before allocating memory for the length that it states.
        let mut found = [0; HEAD_BYTES];
        read_part(input, &mut found, &name)?;
        let head = u32::from_le_bytes(*found.first_chunk().ok_or_else(damaged)?);
        let len = (head & !END) as usize;
        let len_max = LEN_BYTES + get_maximum_output_size(BLOCK_BYTES) + MAX_TAG_LEN;
        if found != self.head(head) || len > len_max {
            return Err(damaged());
        }

        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.resize(len, 0);
        read_part(input, &mut buffer, &name)?;
        let (nonce, aad) = (self.nonce(), Aad::from(head.to_le_bytes()));
        let opened = self.key.open_in_place(nonce, aad, &mut buffer).map_err(|_| damaged())?;

        let (plain_len, packed) = opened.split_first_chunk().ok_or_else(damaged)?;
        let plain_len = u32::from_le_bytes(*plain_len) as usize;
        if plain_len > BLOCK_BYTES {
            return Err(damaged());
        }
        plain.resize(plain_len, 0);
        let unpacked = decompress_into(packed, plain).map_err(|_| damaged())?;
        if unpacked != plain_len {
            return Err(damaged());
        }

        self.buffer = buffer;
        self.number += 1;
        Ok(head & END != 0)
    }

    fn nonce(&self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..size_of::<u64>()].copy_from_slice(&self.number.to_le_bytes());
        Nonce::assume_unique_for_key(nonce)
    }

    fn head(&self, head: u32) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        let mut checked = [0; LEN_BYTES + size_of::<u64>()];
        checked[..LEN_BYTES].copy_from_slice(&head.to_le_bytes());
        checked[LEN_BYTES..].copy_from_slice(&self.number.to_le_bytes());
        bytes[..LEN_BYTES].copy_from_slice(&head.to_le_bytes());
        bytes[LEN_BYTES..].copy_from_slice(&checksum(&checked));
        bytes
    }
}
