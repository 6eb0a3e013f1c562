//! Volumes and host paths with data that get no backups.

use skep_backups::local_data;
use skep_diagnosis::{Finding, Id, Risk, Severity, finding::shortened, title};
use skep_docker_json::words::capitalized;
use skep_objects::{
    backups::{BackupPolicy, Unsaved},
    names::service as service_name,
    task::containers::service,
};
use skep_proto::{
    skep::{
        LocalData, LocalVolume,
        backup_run::Mode,
        local_data::{Coverage, Kind},
    },
    swarmkit::Service,
};
use skep_records::backups::repository;
use skep_resource_usage::Samples;
use skep_store::Tables;

use crate::objects;

/// Reports local data without a backup: one finding for data whose backups have ended, one for data
/// beside a dump, one for data that never had a backup, and one for each service with mounts that
/// cannot be saved. Anonymous volumes have findings of their own.
pub fn without_backup(tables: &Tables, samples: &Samples, listed: &[LocalVolume]) -> Vec<Finding> {
    let mut all = local_data::all(tables, samples, listed);
    all.retain(|data| data.kind() != Kind::Anonymous);
    let with = |coverage| all.iter().filter(move |data| data.coverage() == coverage);
    let has_dump = |data: &&LocalData| {
        users(tables, data).filter_map(BackupPolicy::of).any(|policy| policy.mode == Mode::Command)
    };
    let (unsupported, others): (Vec<_>, Vec<_>) = with(Coverage::NotSaved)
        .partition(|data| users(tables, data).any(|user| cannot_save(user, data)));
    let (beside_dumps, others): (Vec<_>, Vec<_>) = others.into_iter().partition(has_dump);
    let found = [
        no_longer_saved(tables, &Vec::from_iter(with(Coverage::Ended))),
        beside_dump(tables, &beside_dumps),
        never_saved(tables, &others),
    ];
    let of_services =
        tables.all::<Service>().map(|it| unsupported_mounts(tables, it, &unsupported));
    found.into_iter().chain(of_services).flatten().collect()
}

fn cannot_save(service: &Service, data: &LocalData) -> bool {
    service.spec.as_ref().is_some_and(|spec| {
        Unsaved::of(spec).data.iter().any(|it| it.name == data.name && it.obstacle().is_some())
    })
}

/// Reports those of `all` that this service mounts. Without a repository, nobody expects backups.
fn unsupported_mounts(tables: &Tables, service: &Service, all: &[&LocalData]) -> Option<Finding> {
    if all.is_empty() || !matches!(repository(tables), Ok(Some(_))) {
        return None;
    }
    let unsaved = Unsaved::of(service.spec.as_ref()?);
    let names = unsaved.data.iter().map(|data| &*data.name);
    let names = Vec::from_iter(names.filter(|name| all.iter().any(|data| data.name == *name)));
    if names.is_empty() {
        return None;
    }
    let what = format!("service {}: {}", service_name(service), unsaved.obstacles()?);
    let finding = Finding::warning(Id::BackupMissing, title!("a mount cannot be saved"), what)
        .quote(&capitalized(&unsaved.advice()));
    Some(finding.objects(objects::volumes_and_services(names, [service])))
}

/// Somebody relies on these backups, so their end is as bad as a failure.
fn no_longer_saved(tables: &Tables, all: &[&LocalData]) -> Option<Finding> {
    let title = title!("the backups have ended");
    let what = format!("these {} had backups, but no longer get any: {}", noun(all), names(all)?);
    let finding = Finding::problem(Id::BackupMissing, title, what).advice(
        Risk::None,
        "An update may have removed the label skep.volume-backup, or its .dump-of, from their \
         services. Set it again, with the value off if they need no backups.",
    );
    Some(with_objects(tables, finding, all))
}

fn beside_dump(tables: &Tables, all: &[&LocalData]) -> Option<Finding> {
    let title = title!("a dump may not have all data of its service");
    let what = format!(
        "these {} may get no backups, because no label says that the dump of their service has \
         their data: {}",
        noun(all),
        names(all)?
    );
    let finding = Finding::warning(Id::BackupMissing, title, what).advice(
        Risk::None,
        "Name the mounts that the dump has in the label skep.volume-backup.dump-of. The others are \
         then saved as files.",
    );
    Some(with_objects(tables, finding, all))
}

/// Returns a finding for the volumes that have data but get no backups. The finding is only a note
/// in a swarm that does not use a backup repository.
fn never_saved(tables: &Tables, all: &[&LocalData]) -> Option<Finding> {
    let what = format!("these {} have data, but get no backups: {}", noun(all), names(all)?);
    let title = title!("volumes get no backups");
    let finding = match repository(tables) {
        Ok(None) => Finding::new(Id::BackupMissing, Severity::Note, title, what)
            .advice(
                Risk::None,
                "With a repository, the volumes of projects are saved. Other services need the label \
                 skep.volume-backup. Add one:",
            )
            .actions([super::add_repository(&[])]),
        _ => Finding::warning(Id::BackupMissing, title, what)
            .advice(
                Risk::None,
                "Give their services the label skep.volume-backup, with the value off if they need \
                 none.",
            )
            .advice(Risk::LosesData, "'skep volume prune' removes the volumes of former services."),
    };
    Some(with_objects(tables, finding, all))
}

fn noun(all: &[&LocalData]) -> &'static str {
    match all.iter().filter(|data| data.kind() == Kind::HostPath).count() {
        0 => "volumes",
        paths if paths == all.len() => "host paths",
        _ => "volumes and host paths",
    }
}

/// `None` if there are none.
fn names(all: &[&LocalData]) -> Option<String> {
    (!all.is_empty()).then(|| shortened(&Vec::from_iter(all.iter().map(|data| &data.name))))
}

fn with_objects(tables: &Tables, finding: Finding, all: &[&LocalData]) -> Finding {
    let services = all.iter().flat_map(|data| users(tables, data));
    finding.objects(objects::volumes_and_services(all.iter().map(|data| &*data.name), services))
}

fn users<'t>(tables: &'t Tables, data: &'t LocalData) -> impl Iterator<Item = &'t Service> {
    data.service_names.iter().filter_map(|name| service(tables, name))
}
