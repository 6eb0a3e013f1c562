//! Which managers count as keepers of an image.

use std::fs;

use skep_oci::digest;
use skep_proto::skep::{Blob, SwarmImage};
use skep_testkit::small_disk::{FailingDisk, SmallDisk};

use super::world::World;
use crate::{
    fetch::is_intact,
    files::{Files, Key},
    upload::EARLY_COPY_BYTES_MIN,
};

#[tokio::test(start_paused = true)]
async fn a_manager_that_cannot_keep_the_files_is_no_part_of_the_majority() {
    for fault in ["none", "learner", "disk", "rename", "store is behind", "not the leader"] {
        let world = World::new().await;
        world.set_down(&["c"]);
        match fault {
            "learner" => world.groups[0].set_learner(2),
            "disk" => fs::write(&world.managers[1].files().folder, "").unwrap(),
            "rename" => {
                fs::create_dir(&world.managers[1].files().folder).unwrap();
                fs::write(world.managers[1].files().folder.join("blobs"), "").unwrap();
            }
            "store is behind" => world.groups[1].set_leads(false),
            "not the leader" => {
                world.set_down(&[]);
                world.groups[0].set_leads(false);
            }
            _ => {}
        }
        assert_eq!(world.push(0, "shop", &["layer"]).await.is_ok(), fault == "none", "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_of_another_size_is_removed_only_if_it_is_damaged() {
    for (content, size_bytes, is_lacking, stays) in [
        ("layer", 5, false, true),
        ("layer", 4, true, true),
        ("layers", 5, true, false),
        ("lay", 5, true, false),
    ] {
        let world = World::new().await;
        world.upload(0, "shop", b"layer").await;
        fs::write(world.path(0, "layer"), content).unwrap();
        let blobs = vec![Blob { digest: digest::of(b"layer"), size_bytes }];
        let lacking = world.managers[0].lacking("shop", blobs).await.unwrap();
        assert_eq!((!lacking.is_empty(), world.path(0, "layer").exists()), (is_lacking, stays));
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_layer_is_copied_before_its_image_is_complete() {
    let world = World::new().await;
    world.upload(1, "shop", b"small").await;
    world.upload(1, "shop", &vec![7; EARLY_COPY_BYTES_MIN as usize]).await;
    world.until(|| world.file_counts() == [1, 2, 1]).await;
}

#[tokio::test(start_paused = true)]
async fn damage_is_found_by_the_process_that_wrote_the_file_and_by_a_later_one() {
    let world = World::new().await;
    world.upload(0, "shop", b"layer").await;
    let key = Key::new("shop", &digest::of(b"layer")).unwrap();
    let writer = world.managers[0].files();
    let later = Files::open(writer.folder.clone());
    assert!(is_intact(writer, &key) && is_intact(&later, &key));
    fs::write(writer.path(&key), "lAyer").unwrap();
    assert!(!is_intact(writer, &key) && !is_intact(&later, &key));
}

#[tokio::test(start_paused = true)]
async fn a_scrub_removes_only_damaged_files() {
    let world = World::new().await;
    let good = "a".repeat(skep_oci::piece::PIECE_BYTES + 1);
    world.upload(0, "shop", good.as_bytes()).await;
    world.upload(0, "shop", b"bad").await;
    fs::write(world.path(0, "bad"), "bAd").unwrap();
    world.managers[0].scrub().await.unwrap();
    assert!(world.path(0, &good).exists() && !world.path(0, "bad").exists());
}

#[tokio::test(start_paused = true)]
async fn a_silent_manager_counts_as_a_keeper_only_if_it_was_one() {
    let world = World::new().await;
    world.set_down(&["c"]);
    world.push(0, "shop", &["layer"]).await.unwrap();
    world.set_down(&["b", "c"]);
    fs::remove_file(world.path(0, "layer")).unwrap();
    tokio::spawn(world.managers[0].clone().lead());
    world.until(|| world.records()[0].keepers != ["a", "b"]).await;
    assert_eq!(world.records()[0].keepers, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_check_of_the_keepers_does_not_undo_a_later_push() {
    let world = World::new().await;
    world.set_down(&["c"]);
    let image = world.push(0, "shop", &["layer"]).await.unwrap();
    fs::remove_file(world.path(0, "layer")).unwrap();
    // The leader has read the record, and waits for the other managers.
    let mut lead = Box::pin(world.managers[0].clone().lead());
    assert!(futures::poll!(&mut lead).is_pending());
    world.save(&SwarmImage { tags: vec!["2".into()], ..image }).await;
    tokio::spawn(lead);
    world.until(|| world.records()[0].keepers == ["b"]).await;
    assert_eq!(world.records()[0].tags, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_or_rename_is_an_error() {
    let world = World::new().await;
    let files = world.managers[0].files();
    let Some(disk) = SmallDisk::mount(&files.temporary()) else { return };
    let mut writer = files.create().unwrap();
    writer.write(b"layer").unwrap();
    // No rename leads to another disk.
    files.finish(writer, "shop", "", tokio::time::Instant::now()).unwrap_err();
    disk.fill();
    files.create().unwrap().write(b"layer").unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_folder_that_cannot_be_listed_is_not_an_empty_one() {
    let world = World::new().await;
    let files = world.managers[0].files();
    fs::create_dir(&files.folder).unwrap();
    assert_eq!(files.list().unwrap(), []);
    std::os::unix::fs::symlink("blobs", files.folder.join("blobs")).unwrap();
    files.list().unwrap_err();
}

/// Stores a blob of the stack `shop`, and after the disk's failure this one, which must be refused.
/// Returns how many blobs have a name.
fn blobs_after_failure(stack: &str, content: &[u8]) -> Option<usize> {
    let root = tempfile::tempdir().unwrap();
    let disk = FailingDisk::mount(&root.path().join("state"))?;
    let files = Files::open(root.path().join("state/images"));
    let store = |stack, content| {
        let mut writer = files.create().unwrap();
        writer.write(content).unwrap();
        files.finish(writer, stack, "", tokio::time::Instant::now())
    };
    store("shop", b"first").unwrap();
    disk.fail();
    store(stack, content).unwrap_err();
    Some(files.list().unwrap_or_default().len())
}

#[test]
fn content_that_does_not_reach_the_disk_gets_no_name() {
    assert!(blobs_after_failure("shop", b"second").is_none_or(|count| count == 1));
}

#[test]
fn a_blob_is_refused_if_its_folder_does_not_reach_the_disk() {
    // Only the new folder needs a block.
    blobs_after_failure("blog", b"");
}
