//! The options of `skepd` for backups.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use skep_input::InvalidValue;

/// The default of `--backup-every`.
pub const EVERY_DEFAULT: Duration = Duration::from_secs(3600);
/// The default of `--backup-keep`.
pub const KEEP_DEFAULT: u32 = 48;

/// Options of backups at regular times.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Backups")]
pub struct BackupOptions {
    /// Back the swarm up to this folder at regular times, while this manager leads [default: off].
    #[arg(long, env = "SKEP_BACKUP_DIR", value_name = "DIR")]
    pub backup_dir: Option<PathBuf>,
    /// Time between two backups.
    #[arg(
        long,
        env = "SKEP_BACKUP_EVERY",
        value_name = "DURATION",
        default_value = "1h",
        value_parser = interval
    )]
    pub backup_every: Duration,
    /// Number of backups to keep; older ones are deleted.
    #[arg(
        long,
        env = "SKEP_BACKUP_KEEP",
        value_name = "NUMBER",
        default_value_t = KEEP_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub backup_keep: u32,
    /// File with a passphrase that seals the backups.
    #[arg(long, env = "SKEP_BACKUP_PASSPHRASE_FILE", value_name = "F")]
    pub backup_passphrase_file: Option<PathBuf>,
}

/// The minimum interval between backups, because their file names have a resolution of one second.
const EVERY_MIN: Duration = Duration::from_secs(1);

fn interval(text: &str) -> Result<Duration, InvalidValue> {
    match skep_input::duration::duration(text)? {
        every if every < EVERY_MIN => Err(InvalidValue::new("write at least 1s")),
        every => Ok(every),
    }
}
