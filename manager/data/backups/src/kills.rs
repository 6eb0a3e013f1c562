//! Holds back the schedule of a backup that had to kill a task, until the service has changed.
//!
//! Each further run would kill the task again, and could lose its last writes.

use std::collections::BTreeMap;

use prost::Message as _;
use skep_objects::task::containers::service;
use skep_proto::skep::{BackupRun, BackupStatus, backup_run::Mode};
use skep_records::get_readable;
use skep_store::Tables;
use twox_hash::XxHash3_64;

use crate::schedule::status_keys;

/// Returns a digest of the container of each of these services.
pub fn digests(tables: &Tables, service_names: &[String]) -> BTreeMap<String, u64> {
    service_names.iter().filter_map(|name| Some((name.clone(), digest(tables, name)?))).collect()
}

/// Whether this run would stop a service that was killed for it, and has not changed since.
pub fn would_kill_again(tables: &Tables, run: &BackupRun) -> bool {
    let is_unchanged = |(name, killed): (String, u64)| digest(tables, &name) == Some(killed);
    let statuses = || status_keys(run).into_iter().filter_map(|key| get_readable(tables, &key));
    run.mode() == Mode::Stop
        && statuses().flat_map(|status: BackupStatus| status.killed_digests).any(is_unchanged)
}

/// A change of the replicas, the placement or the service's labels does not help a program to stop.
fn digest(tables: &Tables, service_name: &str) -> Option<u64> {
    let container = service(tables, service_name)?.task_spec()?.container()?;
    Some(XxHash3_64::oneshot(&container.encode_to_vec()))
}
