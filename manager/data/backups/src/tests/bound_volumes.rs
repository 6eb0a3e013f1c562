//! Volumes with driver options: those that bind a host path, and those that cannot be saved.

use skep_proto::skep::local_data::Coverage;

use super::*;
use crate::sources;

const PATH: &str = "db:/srv/media";

fn with_media(spec: Spec) -> Spec {
    spec.volume_with("media", &[("type", "none"), ("o", "bind"), ("device", "/srv/media/")])
}

fn planned(swarm: &Swarm) -> Vec<String> {
    sources::all(&swarm.store.view()).iter().flat_map(|source| source.run.names()).collect()
}

fn with_status(swarm: &Swarm) -> Vec<String> {
    let all = statuses(&swarm.store.view()).into_iter();
    all.filter(|status| status.kind() == Kind::Volumes).map(|status| status.volume).collect()
}

async fn add_status(swarm: &Swarm, volume: &str, last: Option<Backup>) {
    let status = BackupStatus {
        kind: Kind::Volumes.into(),
        volume: volume.into(),
        slot: 1,
        service_name: "db".into(),
        schedule: "@hourly".into(),
        last,
        ..Default::default()
    };
    swarm.store.update(|tx| skep_records::save(tx, &status)).await.unwrap();
    pass(20).await;
}

#[tokio::test(start_paused = true)]
async fn a_run_has_the_bound_path_and_the_other_options_are_listed_as_not_saved() {
    let spec = with_media(labelled("files"))
        .volume_with("disk", &[("type", "ext4"), ("device", "/dev/sdb1")])
        .volume_with("share", &[("type", "nfs"), ("device", ":/share")])
        .volume_with("memory", &[("type", "tmpfs"), ("device", "tmpfs")]);
    let swarm = Swarm::with_repository(spec).await;
    assert_eq!(planned(&swarm), ["data", PATH]);

    let mut listed = swarm.backups.local_data().await.unwrap();
    listed.retain(|data| data.coverage() == Coverage::NotSaved);
    assert_eq!(Vec::from_iter(listed.iter().map(|data| &data.name)), ["disk", "share"]);
}

#[tokio::test(start_paused = true)]
async fn the_status_of_failed_backups_under_the_name_of_the_volume_ends() {
    let swarm = Swarm::with_repository(with_media(labelled("files"))).await;
    add_status(&swarm, "media", None).await;
    assert_eq!(with_status(&swarm), ["data", PATH]);
}

#[tokio::test(start_paused = true)]
async fn a_dump_keeps_the_name_of_the_volume_and_a_stopped_service_gets_a_backup_of_the_path() {
    let dumped = || {
        let spec = with_media(service("db")).label("skep.volume-backup.command=dump");
        spec.label("skep.volume-backup.dump-of=/mnt/media")
    };
    let swarm = Swarm::with_repository(dumped()).await;
    assert_eq!(planned(&swarm), ["media", "data"]);

    swarm.create(dumped().replicas(0)).await;
    add_status(&swarm, "media", Some(Backup::default())).await;
    assert_eq!(planned(&swarm), [PATH, "data"]);
    assert_eq!(with_status(&swarm), ["data", PATH]);
}

#[tokio::test(start_paused = true)]
async fn the_volume_of_a_lost_node_follows_its_path_and_awaits_no_data() {
    let swarm = Swarm::with_repository(with_media(labelled("files"))).await;
    for (volume, number) in [("data", 1), (PATH, 2)] {
        let (swarm_name, service_name) = ("cluster".into(), "db".into());
        let backup = Backup { swarm: swarm_name, service_name, slot: 1, ..Default::default() };
        swarm.add_backup(&Backup { volume: volume.into(), ..backup }, "", number);
    }
    swarm.lose("node1").await;
    pass(20).await;

    let plan = swarm.backups.restore(&RestoreBackupsRequest::default(), None).await.unwrap();
    assert_eq!(plan.skipped_volumes, [""; 0]);
    assert!(!plan.warnings.concat().contains("volume media"), "{:?}", plan.warnings);
    let run = swarm.until_run(plan.runs[0].number, RunPhase::Replacing).await;
    assert_eq!(run.names(), ["data", PATH]);
    assert_eq!(pins::get(&swarm.store.view(), "media", &run.node_id).unwrap().unwrap().data, None);
}
