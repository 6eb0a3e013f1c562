//! Pushes and pulls, and their refusals.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use skep_proto::skep::{
    PullBlobRequest, PutSwarmImageRequest, SwarmImage, image_files_server::ImageFiles as _,
};
use skep_testkit::{small_disk::SmallDisk, wait::until_blocking};
use tonic::{Code, Request};

use super::world::{World, messages};
use crate::ImageError;

fn request(image: &SwarmImage, name: &str, tag: &str) -> PutSwarmImageRequest {
    PutSwarmImageRequest {
        stack: image.stack.clone(),
        name: name.into(),
        tag: tag.into(),
        configs: image.configs.clone(),
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_or_a_tag_cannot_stand_for_another_image() {
    let world = World::new().await;
    let image = world.push(0, "shop", &["layer"]).await.unwrap();
    let long = "a".repeat(129);
    let put = |request| world.managers[0].put(request, |_| Ok(()));
    put(request(&image, "db", "_1.0-a")).await.unwrap();
    for wrong in [
        request(&image, "../blog/web", "1"),
        request(&image, &long, "1"),
        request(&image, "db", "1@sha256:0"),
        request(&image, "db", ""),
        request(&image, "db", &long),
        PutSwarmImageRequest { configs: Vec::new(), ..request(&image, "web", "1") },
    ] {
        assert!(matches!(put(wrong.clone()).await, Err(ImageError::Invalid(_))), "{wrong:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_who_has_lost_the_right_stores_nothing() {
    let world = World::new().await;
    let request = request(&world.push(0, "shop", &["layer"]).await.unwrap(), "db", "1");
    let put = world.managers[0].put(request, |_| Err(ImageError::Refused("denied".into())));
    assert_eq!(put.await.unwrap_err().to_string(), "denied");
    assert_eq!(world.records().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_push_moves_its_tag_and_keeps_tokens_and_other_tags() {
    let world = World::new().await;
    let first = world.push(0, "shop", &["first"]).await.unwrap();
    let stored = |image: &SwarmImage| {
        world.records().into_iter().find(|record| record.digest == image.digest).unwrap()
    };
    let token = stored(&first).token;
    world.managers[0].put(request(&first, "web", "2"), |_| Ok(())).await.unwrap();
    assert_eq!(stored(&first).tags, ["2", "1"]);
    let second = world.push(0, "shop", &["second"]).await.unwrap();
    assert_eq!([stored(&first).tags, stored(&second).tags], [["2"], ["1"]]);
    world.push(0, "shop", &["first"]).await.unwrap();
    assert!(stored(&second).tags.is_empty());
    assert_eq!(stored(&first).token, token);
}

#[tokio::test(start_paused = true)]
async fn a_pull_needs_a_token_and_gets_exactly_what_it_names() {
    let world = World::new().await;
    let image = world.push(0, "shop", &["layer"]).await.unwrap();
    for (token, reference, refusal) in [
        ("a", "1", None),
        ("a", "2", Some(Code::NotFound)),
        ("", "1", Some(Code::PermissionDenied)),
    ] {
        world.save(&SwarmImage { token: token.into(), ..image.clone() }).await;
        let request = Request::new(PullBlobRequest {
            repository: image.repository.clone(),
            token: token.into(),
            reference: reference.into(),
            is_manifest: true,
            ..Default::default()
        });
        let pulled = world.managers[0].pull_blob(request).await;
        assert_eq!(pulled.err().map(|status| status.code()), refusal, "{token} {reference}");
    }
}

#[tokio::test(start_paused = true)]
async fn images_leave_room_for_the_raft_log() {
    let world = World::new().await;
    let manager = &world.managers[0];
    let Some(_disk) = SmallDisk::mount(&manager.files().folder) else { return };
    let upload = |kib: usize| {
        manager.upload(stream::iter(messages("shop", &vec![1; kib << 10])).map(Ok), true)
    };
    let refused = upload(240).await.unwrap_err().to_string();
    assert!(refused.contains("images leave"), "{refused}");

    // A process that another test is starting may still have the removed file open.
    let has_room = || crate::room::check(manager.files(), None);
    until_blocking("the room of the refused upload", Duration::from_secs(30), has_room).unwrap();
    upload(100).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_long_upload_is_refused_before_its_end_and_names_no_other_stack() {
    let world = World::new().await;
    world.push(0, "blog", &["layer"]).await.unwrap();
    world.push(0, "wiki", &["layer"]).await.unwrap();
    world.set_quota("2M").await;
    let parts = messages("shop", &[0; 1 << 17]);
    let pieces = stream::repeat(parts[1].clone()).take(200);
    let unfinished = stream::iter([parts[0].clone()]).chain(pieces).map(Ok);
    let refused = world.managers[0].upload(unfinished, false).await.unwrap_err().to_string();
    assert!(refused.contains("quota") && !refused.contains("largest"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_fails_ends_the_upload() {
    let world = World::new().await;
    let manager = &world.managers[0];
    let Some(_disk) = SmallDisk::mount(&manager.files().temporary()) else { return };
    let upload = manager.upload(stream::iter(messages("shop", &vec![1; 1 << 20])).map(Ok), true);
    assert!(matches!(upload.await, Err(ImageError::NoRoom(_))));
}

#[tokio::test(start_paused = true)]
async fn an_image_that_is_pushed_by_hand_stays_for_a_week() {
    let world = World::new().await;
    let request = request(&world.push(0, "shop", &["layer"]).await.unwrap(), "web", "1");
    world.managers[0].put(request, |_| Ok(())).await.unwrap();
    let image = world.push(0, "shop", &["layer"]).await.unwrap();
    assert_eq!(image.kept_until - image.pushed_at, 7 * 24 * 3600);
}
