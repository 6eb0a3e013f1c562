//! Metrics of the volumes that are pinned or get backups, and of the swarm's repository.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_objects::backups::backup_verdict::judge;
use skep_proto::skep::{backup_run::Kind, backup_status::Verdict};
use skep_records::backups;
use skep_resource_usage::Samples;
use skep_store::Tables;
use skep_volumes::listing;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByVolume {
    volume: String,
    node_id: String,
}

/// The metric labels of a backup status. Only the kinds `volume` and `drill` have a volume and a
/// slot. A drill has its service in place of the volume.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByStatus {
    kind: String,
    volume: String,
    slot: u64,
}

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables, samples: &Samples, now: i64) {
    register_volumes(registry, tables, samples);
    if matches!(backups::repository(tables), Ok(Some(_))) {
        register_repository(registry, tables, now);
    }
}

fn register_repository(registry: &mut Registry, tables: &Tables, now: i64) {
    let [succeeded, failing, overdue, size, damaged, ok, restore] = [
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
        ("skep_repository_damaged", "1 if damage was found, until a check succeeds"),
        ("skep_repository_ok", "1 if the verdict is ok, or the first run is not overdue yet"),
        ("skep_repository_restore_seconds", "How long the last drill that has passed took"),
    ]
    .map(|(name, help)| {
        let family = Family::<ByStatus, Gauge>::default();
        registry.register(name, help, family.clone());
        family
    });

    let mut statuses = backups::statuses(tables);
    judge(&mut statuses, now);
    statuses.retain(|status| !status.schedule.is_empty() || status.kind() == Kind::Drill);
    for status in statuses {
        let kind = status.kind().word().to_owned();
        let is_drill = status.kind() == Kind::Drill;
        let volume = if is_drill { &status.service_name } else { &status.volume }.clone();
        let labels = ByStatus { kind, volume, slot: status.slot };

        let is_ok = matches!(status.verdict(), Verdict::Ok | Verdict::Scheduled);
        ok.get_or_create(&labels).set(is_ok.into());
        if is_drill && status.last.is_some() {
            restore.get_or_create(&labels).set(status.restore_millis.div_ceil(1000).cast_signed());
        }
        succeeded.get_or_create(&labels).set(status.succeeded_at);
        failing.get_or_create(&labels).set((!status.error.is_empty()).into());
        if status.overdue_at > 0 {
            overdue.get_or_create(&labels).set(status.overdue_at);
        }
        if let Some(last) = status.last.as_ref().filter(|_| !is_drill) {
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
