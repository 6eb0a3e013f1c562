//! Images in a repository, with the real restic.

use std::fs;

use skep_proto::{
    skep::{BackupRepository, ImageBackup, ResticAccess},
    swarmkit::Task,
};
use skep_restic::Snapshot;
use skep_testkit::{restic::repository, small_disk::SmallDisk};

use super::world::{World, spec};
use crate::backup::obsolete;

/// A swarm with a repository, and a service whose image is on the first two managers.
async fn world_with_service() -> Option<(World, ResticAccess)> {
    let world = World::new().await;
    let access = repository(&world.managers[0].files().folder.with_file_name("repository"))?;
    world.save(&BackupRepository { access: Some(access.clone()), ..Default::default() }).await;
    world.set_down(&["c"]);
    world.create_service(&world.push(0, "shop", &["layer"]).await.unwrap()).await;
    Some((world, access))
}

#[tokio::test]
async fn a_lost_layer_comes_back_from_any_snapshot_that_has_it() {
    let Some((world, access)) = world_with_service().await else { return };
    let leader = &world.managers[0];
    leader.back_up(access.clone(), "host").await.unwrap();
    world.set_down(&["b", "c"]);
    // The further snapshots lack the layer.
    for hosts in [&[][..], &["second", "third"]] {
        fs::remove_file(world.path(0, "layer")).unwrap();
        for host in hosts {
            leader.back_up(access.clone(), host).await.unwrap();
        }
        leader.catch_up().await.unwrap();
        assert_eq!(fs::read(world.path(0, "layer")).unwrap(), b"layer");
    }
}

#[tokio::test]
async fn a_layer_in_use_that_no_snapshot_has_is_an_error() {
    let Some((world, _)) = world_with_service().await else { return };
    let mut image = world.records().remove(0);
    image.keepers.clear();
    world.save(&image).await;
    world.set_down(&["b", "c"]);
    world.managers[0].catch_up().await.unwrap();
    fs::remove_file(world.path(0, "layer")).unwrap();
    world.managers[0].catch_up().await.unwrap_err();
}

#[tokio::test]
async fn a_snapshot_is_reused_only_if_this_swarm_still_has_it_with_the_same_images() {
    let Some((world, access)) = world_with_service().await else { return };
    let back_up =
        async |host| world.managers[0].back_up(access.clone(), host).await.unwrap().unwrap();
    let first = back_up("b").await;
    assert_eq!(back_up("b").await, first);
    let of_other_host = back_up("a").await;
    assert_ne!(of_other_host, first);

    let image = world.push(0, "shop", &["other"]).await.unwrap();
    let task = Task { id: "t1".into(), spec: spec(&image).task, ..Default::default() };
    world.store.update(|tx| tx.create(task)).await.unwrap();
    assert_ne!(back_up("a").await, of_other_host);

    let last: ImageBackup = skep_records::get(&world.store.view(), &["newest"]).unwrap().unwrap();
    for record in [
        ImageBackup { snapshot_id: "0".repeat(64), ..last.clone() },
        ImageBackup { content_digest: "x".into(), ..last },
    ] {
        world.save(&record).await;
        assert!(!back_up("a").await.ends_with(&record.snapshot_id));
    }
}

#[tokio::test]
async fn only_snapshots_of_images_that_this_swarm_no_longer_names_are_obsolete() {
    let snapshots = [
        ("newest", "b", "images"),
        ("named", "b", "images"),
        ("unnamed", "b", "images"),
        ("of a", "a", "images"),
        ("of c", "c", "images"),
        ("state", "b", "images=named"),
        ("old state", "b", "images=unnamed"),
    ]
    .map(|(id, host, tag)| Snapshot {
        id: id.into(),
        hostname: host.into(),
        tags: vec![tag.into()],
        ..Default::default()
    });
    let world = World::new().await;
    let found = || obsolete(&world.store.view(), &snapshots, "b", &["old state".into()]);
    let record = ImageBackup { snapshot_id: "newest".into(), ..Default::default() };
    world.save(&record).await;
    assert_eq!(found(), ["unnamed"]);
    world.save_unreadable(&record).await;
    assert!(found().is_empty());
}

#[tokio::test]
async fn a_backup_fails_if_it_cannot_link_a_file() {
    let Some((world, access)) = world_with_service().await else { return };
    let Some(_disk) = SmallDisk::mount(&world.managers[0].files().temporary()) else { return };
    let saved = world.managers[0].back_up(access, "host").await;
    assert!(matches!(saved, Err(crate::ImageError::Disk(_))), "{saved:?}");
}
