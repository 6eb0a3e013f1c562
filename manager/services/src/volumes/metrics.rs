//! Metrics of the volumes that are pinned or get backups, and of the swarm's repository.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_proto::skep::backup_run::Kind;
use skep_resources::backups;
use skep_store::Tables;
use skep_usage::Samples;
use skep_volumes::listing;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByVolume {
    volume: String,
    node_id: String,
}

/// Only the kind `volume` has a volume and a slot.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByStatus {
    kind: String,
    volume: String,
    slot: u64,
}

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables, samples: &Samples) {
    register_volumes(registry, tables, samples);
    if matches!(backups::repository(tables), Ok(Some(_))) {
        register_repository(registry, tables);
    }
}

fn register_repository(registry: &mut Registry, tables: &Tables) {
    let [succeeded, failing, overdue, size, damaged] = [
        (
            "skep_repository_last_success_seconds",
            "When a run last succeeded, in seconds since 1970",
        ),
        ("skep_repository_failing", "1 if the last run has failed"),
        (
            "skep_repository_overdue_seconds",
            "When two due times will have passed without a success",
        ),
        ("skep_repository_backup_bytes", "The size of the last good backup"),
        ("skep_repository_damaged", "1 if the last check has found damage"),
    ]
    .map(|(name, help)| {
        let family = Family::<ByStatus, Gauge>::default();
        registry.register(name, help, family.clone());
        family
    });
    let runs = backups::open_runs(tables);
    let mut statuses = backups::statuses(tables);
    statuses.retain(|status| !status.schedule.is_empty());
    for status in statuses {
        let kind = status.kind().word().to_owned();
        let labels = ByStatus { kind, volume: status.volume.clone(), slot: status.slot };
        succeeded.get_or_create(&labels).set(status.succeeded_at);
        failing.get_or_create(&labels).set((!status.error.is_empty()).into());
        // A run that has not ended has its own timeout.
        if status.overdue_at > 0 && !runs.iter().any(|run| run.is_for(&status)) {
            overdue.get_or_create(&labels).set(status.overdue_at);
        }
        if let Some(last) = &status.last {
            size.get_or_create(&labels).set(last.size_bytes.try_into().unwrap_or(i64::MAX));
        }
        if status.kind() == Kind::Check {
            damaged.get_or_create(&labels).set(status.is_damaged.into());
        }
    }
}

fn register_volumes(registry: &mut Registry, tables: &Tables, samples: &Samples) {
    let [size, locked, backup] = [
        ("skep_volume_size_bytes", "The disk space that a pinned volume takes"),
        ("skep_volume_locked", "1 while the tasks of a pinned volume are stopped for an operation"),
        (
            "skep_volume_last_backup_seconds",
            "The time of the last good backup of the volume, in seconds since 1970",
        ),
    ]
    .map(|(name, help)| {
        let family = Family::<ByVolume, Gauge>::default();
        registry.register(name, help, family.clone());
        family
    });
    for volume in listing::all(tables, samples) {
        let labels = ByVolume { volume: volume.name, node_id: volume.node_id };
        if !volume.backup_names.is_empty() {
            backup.get_or_create(&labels).set(volume.last_backup_at.unwrap_or_default().seconds);
        }
        let Some(pin) = volume.pin else { continue };
        locked.get_or_create(&labels).set(pin.lock.is_some().into());
        if let Some(bytes) = volume.size_bytes {
            size.get_or_create(&labels).set(bytes.try_into().unwrap_or(i64::MAX));
        }
    }
}
