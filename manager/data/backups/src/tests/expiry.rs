//! Which backups a cleanup removes.

use skep_objects::backups::Retention;

use super::*;
use crate::{expiry::obsolete, retention};

/// Reads `VOLUME:RUN`, which may be followed by `:foreign` or `:unconfirmed`.
fn catalog_of(text: &str) -> catalog::Catalog {
    let mut catalog = catalog::Catalog::default();
    for id in text.split(' ') {
        let parts: Vec<_> = id.split(':').collect();
        let all = if parts.contains(&"unconfirmed") {
            &mut catalog.unconfirmed
        } else {
            &mut catalog.backups
        };
        all.push(Backup {
            id: id.into(),
            swarm: "cluster".into(),
            volume: parts[0].into(),
            slot: 1,
            number: parts[1].parse().unwrap(),
            is_foreign: parts.contains(&"foreign"),
            ..Default::default()
        });
    }
    catalog
}

#[tokio::test(start_paused = true)]
async fn only_a_whole_run_of_this_swarm_goes_and_only_after_a_newer_one() {
    let spec = labelled("files").volume("wal").label("skep.volume-backup.keep=last=1");
    let swarm = Swarm::with_repository(spec).await;
    for (stored, expected) in [
        ("data:9 wal:9 data:8 wal:8", "data:8 wal:8"),
        ("data:9 data:8 wal:8", ""),
        ("data:9 data:8 unlabelled:8", ""),
        ("data:9 data:8:foreign", ""),
        ("data:9:foreign data:8", ""),
        ("data:9 data:8:unconfirmed", "data:8:unconfirmed"),
        ("data:9 data:8:unconfirmed:foreign", ""),
        ("data:9 wal:8:unconfirmed", ""),
        ("data:9:unconfirmed data:8", ""),
    ] {
        let catalog = catalog_of(stored);
        let found = obsolete(&swarm.store.view(), &catalog, 0).unwrap();
        let removed = found.expired.iter().chain(&found.incomplete).map(|backup| &*backup.id);
        assert_eq!(removed.collect::<Vec<_>>().join(" "), expected, "{stored}");
    }
}

#[test]
fn of_several_small_backups_only_the_first_is_kept_with_the_good_one_before_it() {
    let series = [(4, 0), (3, 9000), (2, 9000), (1, 0)].map(|(number, shrunk_from_bytes)| Backup {
        number,
        shrunk_from_bytes,
        ..Default::default()
    });
    let keep = Retention::parse("last=1").unwrap();
    assert_eq!(retention::not_kept(&series.each_ref(), keep, 0), [&series[1]]);
}

#[test]
fn a_dump_has_not_shrunk_from_the_files_before_it() {
    let files = Backup { size_bytes: 9000, ..Default::default() };
    let dump = Backup { kind: backup::Kind::Dump.into(), size_bytes: 20, ..Default::default() };
    assert_eq!(retention::shrunk_from(&files, &dump), None);
}

#[tokio::test(start_paused = true)]
async fn a_cleanup_gives_up_when_a_backup_has_waited_for_half_an_hour() {
    for (kind, phase, expected) in [
        (Kind::Volumes, RunPhase::Waiting, 30),
        (Kind::Swarm, RunPhase::Waiting, 30),
        (Kind::Volumes, RunPhase::Copying, 60),
        (Kind::Check, RunPhase::Waiting, 60),
    ] {
        let mut swarm = testing::Swarm::new().await;
        swarm.loops.shutdown().await;
        let run = BackupRun { kind: kind.into(), phase: phase.into(), ..Default::default() };
        swarm.store.update(|tx| skep_records::save(tx, &run)).await.unwrap();
        let started = tokio::time::Instant::now();
        let limit = crate::maintenance::until_backups_are_held_up(swarm.store.clone());
        let _ = tokio::time::timeout(Duration::from_secs(3600), limit).await;
        assert_eq!(started.elapsed().as_secs() / 60, expected, "{kind:?}, {phase:?}");
    }
}
