//! Limits what a caller who is no administrator may do with volumes.

use skep_store::Tables;

use crate::error::Result;

/// The permissions of a restricted user. A call that carries no `Rights` is an administrator's.
pub trait Rights: Send + Sync {
    /// Whether the user may list and restore the backups, or the kept data, of a stack's volume.
    fn may_use_backup(&self, tables: &Tables, stack: &str, volume: &str) -> bool;
    /// Checks that the user may stop the tasks of a volume, and save, replace or move its data.
    fn check_volume_change(&self, tables: &Tables, name: &str) -> Result<()>;
}
