//! Volumes with data that get no backups.

use std::collections::BTreeSet;

use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_objects::{
    backups::{BackupPolicy, is_turned_off},
    containers::service,
    service::is_global,
    settings::ServiceSettings,
    volumes::{Mounted, of_slot, slots},
};
use skep_placement::pinned_data;
use skep_proto::{
    local_data::is_disposable,
    skep::{LocalVolume, pinned_data::State},
    swarmkit::Service,
};
use skep_resources::backups::repository;
use skep_store::Tables;

use crate::objects;

/// Only so many slots of a service are searched for a volume.
const SLOTS_MAX: usize = 100;

/// One finding for the volumes whose backups have ended, and one for those that never had any.
pub fn without_backup(tables: &Tables, listed: &[LocalVolume]) -> Vec<Finding> {
    let volumes = listed.iter().filter(|volume| lacks_backup(tables, volume));
    let (ended, others): (Vec<&LocalVolume>, Vec<&LocalVolume>) =
        volumes.partition(|volume| volume.last_backup_at.is_some());
    no_longer_saved(tables, &ended).into_iter().chain(never_saved(tables, &others)).collect()
}

/// Somebody relies on these backups, so their end is as bad as a failure.
fn no_longer_saved(tables: &Tables, volumes: &[&LocalVolume]) -> Option<Finding> {
    if volumes.is_empty() {
        return None;
    }
    let title = title!("the backups have ended");
    let what =
        format!("these volumes had backups, but no longer get any: {}", listed_names(volumes));
    let finding = Finding::problem(Id::BackupMissing, title, what).advice(
        Risk::None,
        "An update may have removed the label skep.volume-backup from their services. Set it \
         again, with the value off if they need no backups.",
    );
    Some(with_objects(tables, finding, volumes))
}

/// It is only a note in a swarm that does not use a repository.
fn never_saved(tables: &Tables, volumes: &[&LocalVolume]) -> Option<Finding> {
    if volumes.is_empty() {
        return None;
    }
    let what = format!("these volumes have data, but get no backups: {}", listed_names(volumes));
    let title = title!("volumes get no backups");
    let finding = match repository(tables) {
        Ok(None) => Finding::new(Id::BackupMissing, Severity::Note, title, what).advice(
            Risk::None,
            "Add a repository with 'skep backup repository add', and give their services the label \
             skep.volume-backup.",
        ),
        _ => Finding::warning(Id::BackupMissing, title, what)
            .advice(
                Risk::None,
                "Give their services the label skep.volume-backup, with the value off if they need \
                 none.",
            )
            .advice(Risk::LosesData, "'skep volume prune' removes the volumes of former services."),
    };
    Some(with_objects(tables, finding, volumes))
}

fn names<'v>(volumes: &[&'v LocalVolume]) -> BTreeSet<&'v str> {
    volumes.iter().map(|&volume| volume.name.as_str()).collect()
}

fn listed_names(volumes: &[&LocalVolume]) -> String {
    shortened(&Vec::from_iter(names(volumes)))
}

fn with_objects(tables: &Tables, finding: Finding, volumes: &[&LocalVolume]) -> Finding {
    let services = volumes.iter().flat_map(|volume| users(tables, volume));
    finding.objects(objects::volumes_and_services(names(volumes), services))
}

fn lacks_backup(tables: &Tables, volume: &LocalVolume) -> bool {
    if volume.is_old || !has_data(volume) || !volume.backup_names.is_empty() {
        return false;
    }
    let users = users(tables, volume);
    let writers = Vec::from_iter(users.iter().copied().filter(|user| writes(user, &volume.name)));
    if writers.is_empty() {
        // Data that nothing changes needs only one backup.
        return volume.pin.is_some()
            && volume.last_backup_at.is_none()
            && !users.into_iter().any(needs_no_backup);
    }
    // A writer that has the label, but does not save this volume, has left it out on purpose.
    let has_decided = |user: &&Service| needs_no_backup(user) || BackupPolicy::of(user).is_some();
    !writers.iter().any(has_decided)
        && (volume.pin.is_some() || writers.iter().any(|user| !is_global(user)))
}

/// While the node does not report, the pin tells whether the volume had data.
fn has_data(volume: &LocalVolume) -> bool {
    match volume.size_bytes {
        Some(bytes) => bytes > 0,
        None => volume.pin.as_ref().and_then(pinned_data::state) == Some(State::Matching),
    }
}

fn users<'t>(tables: &'t Tables, volume: &LocalVolume) -> Vec<&'t Service> {
    volume.service_names.iter().filter_map(|name| service(tables, name)).collect()
}

fn writes(user: &Service, name: &str) -> bool {
    let written = Mounted { name: name.to_owned(), is_read_only: false };
    user.spec.as_ref().is_some_and(|spec| {
        slots(spec).take(SLOTS_MAX).any(|slot| of_slot(spec, slot).contains(&written))
    })
}

/// A job with `skep.backup` writes only to its cache, or to its own copies.
fn needs_no_backup(user: &Service) -> bool {
    user.spec.as_ref().is_some_and(|spec| {
        is_turned_off(spec)
            || is_disposable(spec.annotations.as_ref())
            || ServiceSettings::of(spec).backup.get() == Some(true)
    })
}
