//! The witness file: tells a lost acknowledged batch from one that was never acknowledged.
//!
//! If the last batch of a log is damaged after a crash, the log continues from the batch before it.
//! That is right if the batch was torn and never acknowledged. But corruption of an acknowledged
//! batch looks the same, and dropping it would silently forget an entry or a vote. So after each
//! batch is durable, its number is written to a separate file, before the batch is acknowledged.
//! That write is not synced, to save a second wait. After a power failure the witness may be older
//! than the log, which proves nothing, but it is never newer unless the log has lost a batch.
//!
//! An unreadable witness is harmless: this one check is then skipped.

use super::disk::{Disk, DiskFile};
use super::layout::WITNESS_NAME;
use super::seal::{OVERHEAD_BYTES, Sealer, Slot};

/// Fixed size within one sector, so that a write cannot tear it.
const RECORD_BYTES: usize = 8 + OVERHEAD_BYTES;

/// The file, opened for writing.
#[derive(Debug)]
pub struct Witness(Box<dyn DiskFile>);

impl Witness {
    /// Opens the file, or creates it.
    pub fn open(disk: &dyn Disk) -> std::io::Result<Self> {
        match disk.open(WITNESS_NAME) {
            Ok(file) => Ok(Self(file)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                disk.create(WITNESS_NAME).map(Self)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the number of the last batch known to be acknowledged, or `None` if the file has no
    /// valid record.
    pub fn read(&self, sealer: &Sealer) -> Option<u64> {
        let mut sealed = [0; RECORD_BYTES];
        self.0.read_at(0, &mut sealed).ok()?;
        let (record, _) = sealer.open(Slot::Witness, &sealed).ok()?;
        Some(u64::from_le_bytes(record.try_into().ok()?))
    }

    /// Records a durable batch.
    pub fn write(&self, sealer: &Sealer, batch: u64) -> std::io::Result<()> {
        let sealed = sealer.seal(Slot::Witness, batch.to_le_bytes().to_vec());
        self.0.write_at(0, &sealed)
    }
}
