//! How commands show backups.

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::Failure,
    output::{Column, ListOptions, Output, bytes, column, without_empty_last},
};
use skep_docker_json::time::{ago, timestamp};
use skep_proto::{
    prost_types::Timestamp,
    skep::{Backup, backup::Kind},
};

/// The name that lists show for a backup of the swarm's state, in place of a volume's name.
pub const SWARM_STATE: &str = "swarm state";

/// Prints a list of backups. The table names their swarms if there are several.
pub fn print(
    output: &mut Output,
    backups: &[Backup],
    options: &ListOptions,
) -> Result<(), Failure> {
    let mut columns: Vec<Column> = vec![
        column("ID", "ID"),
        column("Name", "NAME"),
        column("Kind", "KIND"),
        column("Created", "CREATED"),
        column("Size", "SIZE"),
        column("Node", "NODE"),
    ];
    if backups.windows(2).any(|pair| pair[0].swarm != pair[1].swarm) {
        columns.push(column("Swarm", "SWARM"));
    }
    if backups.iter().any(|backup| backup.is_proven) {
        columns.push(column("Drill", "DRILL"));
    }
    columns.push(column("Warning", "WARNING"));
    let rows = Vec::from_iter(backups.iter().map(row));
    output.list(without_empty_last(&columns, &rows), &rows, options)
}

/// A backup in lists and inspections.
pub fn row(backup: &Backup) -> Value {
    let name = match backup.kind() {
        Kind::Swarm => SWARM_STATE.to_owned(),
        Kind::Files | Kind::Dump => name_with_slot(&backup.volume, backup.slot),
    };
    json!({
        "ID": backup.short_id(),
        "Name": name,
        "Kind": backup.kind().word(),
        "Created": timestamp(backup.created_at),
        "Size": bytes(backup.size_bytes),
        "SizeBytes": backup.size_bytes,
        "Files": backup.files,
        "Volume": backup.volume,
        "Slot": backup.slot,
        "Service": backup.service_name,
        "Node": backup.hostname,
        "Swarm": backup.swarm,
        "Worker": backup.worker_id,
        "Drill": if backup.is_proven { "passed" } else { "" },
        "Warning": warning(backup).unwrap_or_default(),
    })
}

/// Formats a volume's name with its slot. Slot 1 is omitted, because most volumes have no other.
pub fn name_with_slot(volume: &str, slot: u64) -> String {
    if slot > 1 { format!("{volume} (slot {slot})") } else { volume.to_owned() }
}

/// Such as `5 hours ago`, for a time in Unix seconds.
pub fn age(seconds: i64) -> String {
    ago(&Timestamp { seconds, nanos: 0 }).to_lowercase()
}

/// Returns a warning if a backup may not be the one that the user wants.
pub(super) fn warning(backup: &Backup) -> Option<String> {
    if backup.is_foreign {
        return Some("foreign: a copy of this swarm has made it".to_owned());
    }
    if backup.is_incomplete {
        return Some("incomplete: the dump lacks a database".to_owned());
    }
    let good = backup.shrunk_from_bytes;
    (good > 0).then(|| format!("much smaller than the last good backup ({})", bytes(good)))
}
