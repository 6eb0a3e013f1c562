use skep_diagnosis::Severity;
use skep_objects::labels::{BACKUP, LOCAL_DATA, VOLUME_BACKUP};
use skep_proto::{
    prost_types::{self, Timestamp},
    skep::{
        Backup, BackupRepository, BackupRun, LocalVolume, PinnedData, RunVolume, VolumeLock,
        VolumeOperation, VolumePin, backup_run::Phase, pinned_data::State, volume_operation,
    },
    swarmkit::{
        ContainerSpec, Mount, ReplicatedService, ServiceSpec, Task, TaskSpec, TaskState,
        TaskStatus, mount::Type, service_spec::Mode, task_spec::Runtime,
    },
};
use skep_records::{Typed, save};
use skep_resource_usage::Reports;
use skep_store::{
    Store,
    solo::{Solo, lead_alone},
};

use super::*;
use crate::samples::{self, brief, engine, facts, id, named};

const NOW: i64 = samples::NOW as i64;
const HOUR: i64 = 3600;

struct Swarm {
    store: Store,
    _leader: Solo,
}

impl Swarm {
    /// The node `n1`, and no repository.
    async fn new() -> Swarm {
        let store = Store::system();
        let swarm = Swarm { _leader: lead_alone(&store), store };
        swarm.store.update(|tx| tx.create(engine("n1"))).await.unwrap();
        swarm
    }

    /// With a repository, and a service with backups for each name.
    async fn with_backups(names: &[&str]) -> Swarm {
        let swarm = Swarm::new().await;
        swarm.save(BackupRepository::default()).await;
        for name in names {
            swarm.create(name, (VOLUME_BACKUP, "stop")).await;
        }
        swarm
    }

    async fn save(&self, record: impl Typed) {
        self.store.update(|tx| save(tx, &record)).await.unwrap();
    }

    /// A service that writes to the volume `NAME_data`.
    async fn create(&self, name: &str, (key, value): (&str, &str)) {
        let mut annotations = named(name);
        annotations.labels.insert(key.into(), value.into());
        let spec = Some(ServiceSpec {
            annotations: Some(annotations),
            task: Some(task_spec(name).into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
            ..Default::default()
        });
        let service = Service { id: id(name), spec, ..Default::default() };
        self.store.update(|tx| tx.create(service)).await.unwrap();
    }

    fn check(&self, check: crate::Check) -> Vec<Finding> {
        let (view, samples) = (self.store.view(), Reports::default().samples());
        check(&Facts { tables: Some(&view), samples: Some(&samples), ..facts(&[]) })
    }
}

fn task_spec(name: &str) -> TaskSpec {
    let source = format!("{name}_data");
    let mount = Mount { r#type: Type::Volume.into(), source, ..Default::default() };
    let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
    TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() }
}

/// A status with a success an hour ago.
fn good(kind: Kind) -> BackupStatus {
    BackupStatus {
        kind: kind.into(),
        schedule: "@daily".into(),
        succeeded_at: NOW - HOUR,
        overdue_at: NOW + HOUR,
        last: (kind == Kind::Swarm).then(Backup::default),
        ..Default::default()
    }
}

fn saved(name: &str) -> BackupStatus {
    BackupStatus {
        volume: format!("{name}_data"),
        slot: 1,
        service_name: name.into(),
        last: Some(Backup { created_at: NOW - HOUR, size_bytes: 1024, ..Default::default() }),
        ..good(Kind::Volumes)
    }
}

fn run(kind: Kind, phase: Phase) -> BackupRun {
    BackupRun {
        number: 1,
        kind: kind.into(),
        phase: phase.into(),
        volumes: vec![RunVolume { name: "db_data".into(), slot: 1, backup: None }],
        ..Default::default()
    }
}

fn pin() -> VolumePin {
    VolumePin { name: "db_data".into(), node_id: id("n1"), ..Default::default() }
}

#[tokio::test]
async fn good_results_are_shown_with_their_age() {
    let swarm = Swarm::with_backups(&["db"]).await;
    for status in [saved("db"), good(Kind::Swarm), good(Kind::Check), good(Kind::Cleanup)] {
        swarm.save(status).await;
    }
    let found = swarm.check(backups);
    assert!(found.iter().all(|finding| finding.detail.contains("1h0m0s ago")), "{found:?}");
    let mut found = brief(found);
    found.sort();
    assert_eq!(found, ["backup-check Fine", "swarm-backup Fine", "volume-backup Fine"]);
}

#[tokio::test]
async fn failures_with_one_cause_are_one_finding_that_has_the_cause_only_in_its_advice() {
    let swarm = Swarm::with_backups(&["db", "web"]).await;
    for status in [saved("db"), saved("web"), good(Kind::Swarm)] {
        swarm.save(BackupStatus { error: "s3:x is down".into(), overdue_at: 1, ..status }).await;
    }
    let found = swarm.check(backups);
    for finding in &found {
        assert!(Id::QUOTING_REPOSITORY.contains(&finding.id));
        assert!(finding.remedy.text.contains("s3:x") && !finding.detail.contains("s3:x"));
    }
    assert_eq!(found[1].object_ids(), [id("db"), id("web")]);
    assert_eq!(brief(found), ["swarm-backup Problem", "backup-failed Problem"]);
}

#[tokio::test]
async fn a_backup_is_overdue_whatever_runs_but_not_without_its_label() {
    for (late_seconds, schedule, phase, expected) in [
        (60, "@daily", Phase::Done, &["volume-backup Fine"][..]),
        (HOUR, "@daily", Phase::Done, &["volume-backup Problem"]),
        (HOUR, "@daily", Phase::Uploading, &["volume-backup Problem"]),
        (HOUR, "", Phase::Done, &[]),
    ] {
        let swarm = Swarm::with_backups(&["db"]).await;
        let (overdue_at, schedule) = (NOW - late_seconds, schedule.to_owned());
        swarm.save(BackupStatus { overdue_at, schedule, ..saved("db") }).await;
        swarm.save(run(Kind::Volumes, phase)).await;
        assert_eq!(brief(swarm.check(backups)), expected, "{late_seconds} {phase:?}");
    }
}

#[tokio::test]
async fn damage_is_the_only_finding_about_the_check_and_the_cleanup() {
    let swarm = Swarm::with_backups(&[]).await;
    swarm
        .save(BackupStatus { is_damaged: true, error: "pack 1".into(), ..good(Kind::Check) })
        .await;
    swarm.save(BackupStatus { overdue_at: 1, ..good(Kind::Cleanup) }).await;
    assert_eq!(brief(swarm.check(backups)), ["backup-damage Problem"]);
}

#[tokio::test]
async fn a_much_smaller_backup_is_reported() {
    let (swarm, mut status) = (Swarm::with_backups(&["db"]).await, saved("db"));
    status.last.as_mut().unwrap().shrunk_from_bytes = 1 << 30;
    swarm.save(status).await;
    let found = swarm.check(backups);
    assert!(found[0].detail.ends_with("has 1KiB, and the last good one had 1GiB"), "{found:?}");
    assert_eq!(brief(found), ["backup-shrunk Problem"]);
}

#[tokio::test]
async fn a_failed_drill_is_a_problem_also_without_a_schedule_and_its_volume_is_not_fine() {
    let swarm = Swarm::with_backups(&["db"]).await;
    swarm.save(saved("db")).await;
    let mut drill = BackupStatus {
        kind: Kind::Drill.into(),
        schedule: String::new(),
        overdue_at: 0,
        drilled_volumes: vec!["db_data".into()],
        volume: String::new(),
        ..saved("db")
    };
    swarm.save(drill.clone()).await;
    assert_eq!(brief(swarm.check(backups)), ["backup-drill Fine", "volume-backup Fine"]);
    drill.error = "no rows".into();
    drill.set_failure(BackupFailure::Unusable);
    swarm.save(drill).await;
    assert_eq!(brief(swarm.check(backups)), ["backup-drill Problem"]);
}

#[tokio::test]
async fn foreign_backups_a_shared_disk_and_a_refused_deletion_are_reported() {
    let swarm = Swarm::with_backups(&["db"]).await;
    let mut cleanup = BackupStatus { error: "403".into(), ..good(Kind::Cleanup) };
    cleanup.set_failure(BackupFailure::AppendOnly);
    swarm.save(cleanup).await;
    assert_eq!(brief(swarm.check(backups)), ["backup-cleanup Warning"]);
    swarm.save(BackupStatus { foreign_backups: 2, ..good(Kind::Swarm) }).await;
    swarm.save(BackupStatus { is_on_same_disk: true, ..saved("db") }).await;
    let expected = ["backup-foreign Problem", "backup-same-disk Warning", "volume-backup Fine"];
    assert_eq!(brief(swarm.check(backups)), expected);
}

#[tokio::test]
async fn a_label_without_a_repository_is_reported_once() {
    let swarm = Swarm::new().await;
    assert_eq!(brief(swarm.check(backups)), [""; 0]);
    swarm.create("db", (VOLUME_BACKUP, "files")).await;
    assert_eq!(brief(swarm.check(backups)), ["backup-repository Problem"]);
    assert_eq!(brief(swarm.check(crate::workloads::specs)), [""; 0]);
}

#[tokio::test]
async fn volumes_with_data_are_named_unless_a_label_has_decided() {
    let with_data = || LocalVolume {
        name: "db_data".into(),
        size_bytes: Some(1),
        service_names: vec!["db".into()],
        ..Default::default()
    };
    let unused = || LocalVolume { service_names: Vec::new(), ..with_data() };
    let plain = ("team", "a");
    for (label, volume, is_named) in [
        (plain, with_data(), true),
        (plain, LocalVolume { size_bytes: Some(0), ..with_data() }, false),
        (plain, LocalVolume { is_old: true, ..with_data() }, false),
        (plain, LocalVolume { backup_names: vec!["job".into()], ..with_data() }, false),
        (plain, unused(), false),
        (plain, LocalVolume { pin: Some(pin()), ..unused() }, true),
        ((VOLUME_BACKUP, "off"), with_data(), false),
        ((LOCAL_DATA, "disposable"), with_data(), false),
        ((BACKUP, "true"), with_data(), false),
    ] {
        let (swarm, listed) = (Swarm::new().await, [volume]);
        swarm.create("db", label).await;

        let severity = || {
            missing::without_backup(&swarm.store.view(), &Reports::default().samples(), &listed)
                .pop()
                .map(|found| found.severity)
        };
        assert_eq!(severity(), is_named.then_some(Severity::Note), "{label:?} {listed:?}");
        swarm.save(BackupRepository::default()).await;
        assert_eq!(severity(), is_named.then_some(Severity::Warning), "{label:?} {listed:?}");
    }
}

#[tokio::test]
async fn a_lost_label_is_a_problem_until_it_is_set_again_or_turned_off() {
    for (label, expected) in [
        (("team", "a"), &["backup-missing Problem"][..]),
        ((VOLUME_BACKUP, "off"), &[]),
        ((VOLUME_BACKUP, "files"), &[]),
    ] {
        let swarm = Swarm::with_backups(&[]).await;
        swarm.create("db", label).await;
        let data = Some(PinnedData { state: State::Matching.into(), ..Default::default() });
        swarm.save(VolumePin { data, ..pin() }).await;
        swarm.save(BackupStatus { schedule: String::new(), ..saved("db") }).await;
        let view = swarm.store.view();
        let listed = skep_volumes::listing::all(&view, &Reports::default().samples());
        assert_eq!(
            brief(missing::without_backup(&view, &Reports::default().samples(), &listed)),
            expected,
            "{label:?}"
        );
    }
}

#[tokio::test]
async fn a_backup_by_label_is_listed_and_not_judged_as_a_job() {
    let swarm = Swarm::with_backups(&["db"]).await;
    swarm.save(pin()).await;
    swarm.save(saved("db")).await;
    let listed = skep_volumes::listing::all(&swarm.store.view(), &Reports::default().samples());
    assert_eq!(listed[0].backup_names, ["db"]);
    assert_eq!(listed[0].last_backup_at.map(|time| time.seconds), Some(NOW - HOUR));
    assert_eq!(brief(swarm.check(crate::volumes::volumes)), [""; 0]);
}

#[tokio::test]
async fn lost_data_leads_to_its_backup_and_then_to_the_restore() {
    let swarm = Swarm::with_backups(&["db"]).await;
    let data = Some(PinnedData { state: State::Awaited.into(), ..Default::default() });
    swarm.save(VolumePin { data, ..pin() }).await;
    swarm.save(saved("db")).await;
    let found = swarm.check(crate::volumes::volumes);
    assert!(found[0].remedy.text.contains("1h0m0s old, run `skep volume restore db_data`"));
    assert_eq!(brief(found), ["volume-data Problem"]);

    swarm.save(run(Kind::Restore, Phase::Downloading)).await;
    let found = swarm.check(crate::volumes::volumes);
    assert_eq!(found[0].command_lines(), ["skep backup status"]);
    assert_eq!(brief(found), ["volume-data Note"]);
}

#[tokio::test]
async fn tasks_that_a_backup_has_stopped_are_reported_only_after_the_allowed_time() {
    use volume_operation::Kind::{Job, Snapshot};
    for (kind, is_for_backup, stopped_seconds, is_reported) in [
        (Job, false, HOUR, false),
        (Snapshot, true, HOUR, false),
        (Job, false, 3 * HOUR, true),
        (Snapshot, false, HOUR, true),
    ] {
        let swarm = Swarm::with_backups(&["db"]).await;
        let task = Task {
            id: "task".into(),
            service_id: id("db"),
            node_id: id("n1"),
            slot: 1,
            spec: Some(task_spec("db").into()),
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus { state: TaskState::Pending.into(), ..Default::default() }),
            ..Default::default()
        };
        swarm.store.update(|tx| tx.create(task)).await.unwrap();

        swarm.save(VolumePin { lock: Some(VolumeLock::default()), ..pin() }).await;
        let operation = VolumeOperation {
            number: 1,
            kind: kind.into(),
            phase: volume_operation::Phase::Stopped.into(),
            volumes: vec!["db_data".into()],
            node_id: id("n1"),
            is_for_backup,
            max_downtime: Some(prost_types::Duration { seconds: 2 * HOUR, nanos: 0 }),
            stopped_at: Some(Timestamp { seconds: NOW - stopped_seconds, nanos: 0 }),
            ..Default::default()
        };
        swarm.save(operation).await;

        let found = [swarm.check(crate::services::replicas), swarm.check(crate::volumes::volumes)];
        let expected = if is_reported {
            ["service-replicas Problem", "volume-operation Warning"]
        } else {
            ["service-replicas Fine", "volume-operation Fine"]
        };
        assert_eq!(brief(found.concat()), expected, "{kind:?} {stopped_seconds}");
    }
}
