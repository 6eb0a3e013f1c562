//! Metrics of the volumes that are pinned or have a backup job.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use skep_store::Tables;
use skep_usage::Samples;
use skep_volumes::listing;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ByVolume {
    volume: String,
    node_id: String,
}

/// Adds the metrics.
pub fn register(registry: &mut Registry, tables: &Tables, samples: &Samples) {
    let [size, locked, backup] = [
        ("skep_volume_size_bytes", "The disk space that a pinned volume takes"),
        ("skep_volume_locked", "1 while the tasks of a pinned volume are stopped for an operation"),
        (
            "skep_volume_last_backup_seconds",
            "When a backup job of the volume last succeeded, in seconds since 1970",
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
