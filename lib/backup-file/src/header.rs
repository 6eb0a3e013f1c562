//! The header of a file: what can be read without the passphrase.
//!
//! ```text
//!  0  magic                        8 bytes
//!  8  version                      4, little-endian
//! 12  checksum of all before       4
//! 16  sealed with a passphrase     1: 0 or 1
//! 17  cost of the key derivation   4, little-endian
//! 21  salt                         32
//! 53  check of the key             32: tells a wrong passphrase from damage
//! 85  checksum of all before       4
//! ```
//!
//! Every version begins with the first 16 bytes.

use std::{io::Read, num::NonZeroU32};

use aws_lc_rs::{
    digest::{SHA256, digest},
    pbkdf2::{PBKDF2_HMAC_SHA512, derive},
    rand,
};
use zeroize::Zeroizing;

use crate::{BackupError, Passphrase, reader::read_part};

const MAGIC: &[u8; 8] = b"skepback";
/// The version that this program writes and reads.
pub const VERSION: u32 = 1;
/// Length of the prefix that all versions of the format share.
const START_BYTES: usize = 16;
/// Length of the whole header.
pub const HEADER_BYTES: usize = 89;
const CHECKSUM_BYTES: usize = 4;
const SALT_BYTES: usize = 32;
/// Length of the key, and of its check.
const KEY_BYTES: usize = 32;

/// Cost of the key derivation: about half a second for each guess on one core.
pub const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
/// Cost of the key derivation for a file without a passphrase. It is minimal, since there is
/// nothing to guess.
const ITERATIONS_OPEN: NonZeroU32 = NonZeroU32::new(1).unwrap();
/// A file that asks for more would keep its reader busy for minutes.
const ITERATIONS_MAX: u32 = 20_000_000;

/// The key that encrypts the blocks of one file.
pub type Key = Zeroizing<[u8; KEY_BYTES]>;

/// Returns the first bytes of the SHA-256 hash of `data`.
pub fn checksum(data: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = digest(&SHA256, data);
    digest.as_ref().first_chunk().copied().unwrap_or_default()
}

/// Makes the header of a new file, and its key.
pub fn create(
    passphrase: Option<&Passphrase>,
    iterations: NonZeroU32,
) -> Result<([u8; HEADER_BYTES], Key), BackupError> {
    let iterations = if passphrase.is_some() { iterations } else { ITERATIONS_OPEN };
    let mut salt = [0; SALT_BYTES];
    rand::fill(&mut salt).map_err(|_| {
        BackupError::io("read random bytes")(std::io::Error::other("the system gives none"))
    })?;
    let (key, check) = derived(passphrase, &salt, iterations);
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend(MAGIC);
    header.extend(VERSION.to_le_bytes());
    header.extend(checksum(&header));
    header.push(u8::from(passphrase.is_some()));
    header.extend(iterations.get().to_le_bytes());
    header.extend(salt);
    header.extend(check);
    header.extend(checksum(&header));
    let header = header.try_into().expect("the parts have fixed lengths");
    Ok((header, key))
}

/// Reads the header, and derives the key.
pub fn read(input: &mut impl Read, passphrase: Option<&Passphrase>) -> Result<Key, BackupError> {
    let damaged = || BackupError::Damaged("the header".to_owned());

    // Read the magic and the version first. They have their own checksum, so that another version
    // can be told from damage.
    let mut header = [0; HEADER_BYTES];
    let (start, rest) = header.split_at_mut(START_BYTES);
    let (first, others) = start.split_at_mut(1);
    read_part(input, first, "the header").map_err(|error| match error {
        BackupError::CutOff(_) => BackupError::Empty,
        other => other,
    })?;
    read_part(input, others, "the header")?;
    if !start.starts_with(MAGIC) {
        return Err(BackupError::NotABackup);
    }
    let (said, sum) = start.split_at(START_BYTES - CHECKSUM_BYTES);
    if checksum(said) != sum {
        return Err(damaged());
    }
    let found = u32::from_le_bytes(said[MAGIC.len()..].try_into().map_err(|_| damaged())?);
    if found != VERSION {
        return Err(BackupError::UnknownVersion { found, supported: VERSION });
    }

    read_part(input, rest, "the header")?;
    let (said, sum) = header.split_at(HEADER_BYTES - CHECKSUM_BYTES);
    if checksum(said) != sum {
        return Err(damaged());
    }

    let (settings, keys) = said[START_BYTES..].split_at(1 + size_of::<u32>());
    let (salt, check) = keys.split_at(SALT_BYTES);
    let sealed = settings[0] != 0;
    let iterations = u32::from_le_bytes(settings[1..].try_into().map_err(|_| damaged())?);
    let iterations = NonZeroU32::new(iterations).filter(|count| count.get() <= ITERATIONS_MAX);

    match (sealed, passphrase) {
        (true, None) => return Err(BackupError::NeedsPassphrase),
        (false, Some(_)) => return Err(BackupError::NotSealed),
        _ => {}
    }
    let (key, expected) = derived(passphrase, salt, iterations.ok_or_else(damaged)?);
    if expected == check {
        Ok(key)
    } else if sealed {
        Err(BackupError::WrongPassphrase)
    } else {
        Err(damaged())
    }
}

/// Derives the key from the passphrase, together with a check value that shows whether the key is
/// right.
fn derived(
    passphrase: Option<&Passphrase>,
    salt: &[u8],
    iterations: NonZeroU32,
) -> (Key, [u8; KEY_BYTES]) {
    // One output of the hash, so that both cost no more than one.
    let mut output = Zeroizing::new([0; 2 * KEY_BYTES]);
    let secret = passphrase.map_or(&[][..], Passphrase::bytes);
    derive(PBKDF2_HMAC_SHA512, iterations, salt, secret, &mut *output);
    let (mut key, mut check) = (Key::default(), [0; KEY_BYTES]);
    key.copy_from_slice(&output[..KEY_BYTES]);
    check.copy_from_slice(&output[KEY_BYTES..]);
    (key, check)
}
