//! How commands show the data that nodes keep of replaced and removed volumes.

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::one_line,
    output::{Column, bytes, column},
};
use skep_diagnosis::finding::command;
use skep_docker_json::time::{ago_or_nothing, timestamp};
use skep_proto::{
    prost_types::Timestamp,
    skep::{KeptData, ListLocalVolumesRequest},
};

pub const COLUMNS: &[Column] = &[
    column("ID", "ID"),
    column("Name", "NAME"),
    column("Node", "NODE"),
    column("Size", "SIZE"),
    column("Kept", "KEPT"),
    column("Expires", "EXPIRES"),
];

/// A row for [`COLUMNS`].
pub fn row(kept: &KeptData) -> Value {
    json!({
        "ID": kept.id,
        "Name": kept.name,
        "Node": kept.hostname,
        "Size": kept.size_bytes.map(bytes).unwrap_or_default(),
        "Kept": age(kept),
        "Expires": expiry(kept),
    })
}

/// Formats the status of kept data for the list of volumes.
pub fn status(kept: &KeptData) -> String {
    format!("kept data {}: {}, expires {}", kept.id, age(kept), expiry(kept))
}

pub fn details(kept: &KeptData) -> Value {
    let time = |at: Option<Timestamp>| at.map(|at| at.to_string());
    json!({
        "ID": kept.id,
        "Reason": reason(kept),
        "SizeBytes": kept.size_bytes,
        "KeptAt": time(kept.kept_at),
        "ExpiresAt": time(kept.expires_at),
        "DockerVolume": kept.docker_volume,
    })
}

/// Says that data is kept, and how to bring it back.
pub fn print_hint(kept: &KeptData) {
    let KeptData { name, hostname, id, .. } = kept;
    let stop = (!kept.service_names.is_empty()).then_some("--stop");
    let restore = ["skep", "volume", "restore", "--node", hostname, "--id", id];
    let restore = command(restore.into_iter().chain(stop).chain([name.as_str()]));
    let (reason, expiry) = (reason(kept), expiry(kept));
    let notice = format!(
        "The {reason} data of {name} is kept until {expiry}, or until {hostname} needs the room."
    );
    eprintln!("{}\nTo bring it back: {}", one_line(&notice), one_line(&restore));
}

/// Prints the hint for the data that a transfer has replaced, if its node keeps it.
pub async fn print_hints(connection: &Connection, volumes: &[String], transfer_id: u64) {
    let request = connection.request(ListLocalVolumesRequest { names: volumes.to_vec() });
    // A missing hint does not change the result of the operation.
    let Ok(reply) = connection.volumes().list_local_volumes(request).await else { return };
    for kept in reply.into_inner().kept {
        if !kept.is_removed && kept.transfer_id == transfer_id {
            print_hint(&kept);
        }
    }
}

/// Such as `replaced 2 hours ago`.
pub fn age(kept: &KeptData) -> String {
    format!("{} {}", reason(kept), ago_or_nothing(kept.kept_at.as_ref()).to_lowercase())
}

fn reason(kept: &KeptData) -> &'static str {
    if kept.is_removed { "removed" } else { "replaced" }
}

fn expiry(kept: &KeptData) -> String {
    timestamp(kept.expires_at.unwrap_or_default().seconds)
}
