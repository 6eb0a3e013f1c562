//! A hash of the history. Equal seeds must produce equal hashes; otherwise something is not
//! deterministic.

use std::fmt;

/// A running 64-bit FNV-1a hash.
#[derive(Debug)]
pub struct Trace {
    hash: u64,
    events: u64,
    print: bool,
}

impl Trace {
    /// Creates an empty trace. With `print`, every line is also written to standard error.
    pub fn new(print: bool) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, events: 0, print }
    }

    /// Records an event.
    pub fn note(&mut self, now_ms: u64, line: fmt::Arguments<'_>) {
        self.events += 1;
        let mut mixer = Mixer(self.hash);
        // Writing into a hash cannot fail.
        let _ = fmt::write(&mut mixer, format_args!("{now_ms} {line}"));
        self.hash = mixer.0;
        if self.print {
            eprintln!("{now_ms:>7} {line}");
        }
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn events(&self) -> u64 {
        self.events
    }
}

struct Mixer(u64);

impl fmt::Write for Mixer {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}

/// Computes a 64-bit hash, eight bytes at a time. It must be fast, because histories hash each
/// entry several times.
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = bytes.as_chunks::<8>();
    let hash =
        words.iter().fold(bytes.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    rest.iter().fold(hash, |hash, byte| mix(hash, u64::from(*byte)))
}
