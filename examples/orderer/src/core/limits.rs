//! The limits of blocks. They are part of the chain's first block, so that every leader uses the
//! same.

use std::time::Duration;

use skep_raft::PROPOSAL_BYTES_MAX;

use crate::wire;

/// Size of a raft entry in addition to its envelopes: the header and other fields.
const BLOCK_OVERHEAD_BYTES: usize = 256;
/// Tag and length, up to four bytes.
const ITEM_OVERHEAD_BYTES: usize = 5;

/// The limits of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of envelopes in a block.
    pub messages_max: usize,
    /// Maximum size of a block, unless it has only one envelope.
    pub preferred_bytes: usize,
    /// Maximum size of an envelope.
    pub absolute_bytes: usize,
    /// Maximum time for which the first envelope of a block waits for others.
    pub timeout: Duration,
    /// Maximum number of blocks that are proposed and not yet durable in the leader's ledger.
    /// Beyond it, submitters wait.
    pub in_flight_max: usize,
    /// Number of recent blocks in which a repeated submission is recognized.
    pub window_blocks: u64,
}

impl Default for Limits {
    /// Blocks of 500 envelopes or half a mebibyte; a single envelope may have a mebibyte. Two
    /// seconds are common for ordering services. Ten blocks of half a mebibyte in flight are well
    /// below raft's 32 MiB. A window of 256 full blocks takes 3 MiB of a snapshot.
    fn default() -> Self {
        Limits {
            messages_max: 500,
            preferred_bytes: 512 * 1024,
            absolute_bytes: 1024 * 1024,
            timeout: Duration::from_secs(2),
            in_flight_max: 10,
            window_blocks: 256,
        }
    }
}

/// An invalid limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} is {value}; it must be {least} to {most}")]
pub struct LimitsError {
    /// The name of the limit.
    pub name: &'static str,
    /// The value that is out of range.
    pub value: u64,
    /// The smallest allowed value.
    pub least: u64,
    /// The largest allowed value.
    pub most: u64,
}

impl Limits {
    /// Checks the limits.
    ///
    /// # Errors
    /// The first invalid limit.
    pub fn check(self) -> Result<Limits, LimitsError> {
        let messages_max = 10_000;
        let overhead =
            BLOCK_OVERHEAD_BYTES + self.messages_max.min(messages_max) * ITEM_OVERHEAD_BYTES;
        let absolute_max = (PROPOSAL_BYTES_MAX - overhead) as u64;
        let rows = [
            ("the maximum number of envelopes", self.messages_max as u64, 1, messages_max as u64),
            ("the absolute size", self.absolute_bytes as u64, 1, absolute_max),
            ("the preferred size", self.preferred_bytes as u64, 1, self.absolute_bytes as u64),
            ("the timeout in ms", self.timeout.as_millis() as u64, 1, 600_000),
            ("the number of blocks in flight", self.in_flight_max as u64, 1, 1_000),
            // With a smaller window than blocks in flight, a submitter could not find what it has
            // just sent.
            ("the window in blocks", self.window_blocks, self.in_flight_max as u64 + 1, 100_000),
        ];
        match rows.into_iter().find(|(_, value, least, most)| !(least..=most).contains(&value)) {
            Some((name, value, least, most)) => Err(LimitsError { name, value, least, most }),
            None => Ok(self),
        }
    }

    /// Encodes the limits for the chain.
    pub fn to_wire(self) -> wire::Limits {
        // Checked limits are far below 2^32.
        let number = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
        wire::Limits {
            messages_max: number(self.messages_max),
            preferred_bytes: number(self.preferred_bytes),
            absolute_bytes: number(self.absolute_bytes),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
            in_flight_max: number(self.in_flight_max),
            window_blocks: u32::try_from(self.window_blocks).unwrap_or(u32::MAX),
        }
    }

    /// Decodes the limits from a chain.
    ///
    /// # Errors
    /// If a limit is invalid.
    pub fn from_wire(limits: &wire::Limits) -> Result<Limits, LimitsError> {
        Limits {
            messages_max: limits.messages_max as usize,
            preferred_bytes: limits.preferred_bytes as usize,
            absolute_bytes: limits.absolute_bytes as usize,
            timeout: Duration::from_millis(u64::from(limits.timeout_ms)),
            in_flight_max: limits.in_flight_max as usize,
            window_blocks: u64::from(limits.window_blocks),
        }
        .check()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_limits_are_refused() {
        let good = Limits::default();
        assert_eq!(good.check(), Ok(good));
        assert_eq!(Limits::from_wire(&good.to_wire()), Ok(good));

        for (limits, expected) in [
            (
                Limits { messages_max: 0, ..good },
                "the maximum number of envelopes is 0; it must be 1 to 10000",
            ),
            (
                Limits { absolute_bytes: 2 << 20, ..good },
                "the absolute size is 2097152; it must be 1 to 1570108",
            ),
            (
                Limits { preferred_bytes: (1 << 20) + 1, ..good },
                "the preferred size is 1048577; it must be 1 to 1048576",
            ),
            (
                Limits { timeout: Duration::ZERO, ..good },
                "the timeout in ms is 0; it must be 1 to 600000",
            ),
            (
                Limits { in_flight_max: 0, ..good },
                "the number of blocks in flight is 0; it must be 1 to 1000",
            ),
            (
                Limits { window_blocks: 10, ..good },
                "the window in blocks is 10; it must be 11 to 100000",
            ),
        ] {
            assert_eq!(limits.check().unwrap_err().to_string(), expected);
        }
    }
}
