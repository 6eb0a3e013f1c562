//! Three managers with real folders and one store.

mod backups;
mod copies;
mod following;
mod removal;
mod requests;
mod world;

use std::{fs, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use skep_oci::digest;
use skep_proto::skep::{
    ListMissingBlobsRequest, PullBlobRequest, SwarmImageRequest, UploadBlobRequest,
    image_files_server::ImageFiles as _,
};
use skep_records::swarm_images::{self, Unavailable};
use tonic::{Code, Request};

use self::world::{World, messages, spec};
use crate::files::{Key, LEASE};

#[tokio::test(start_paused = true)]
async fn an_image_is_stored_once_a_majority_has_it_and_the_rest_catches_up() {
    let world = World::new().await;
    world.set_down(&["b", "c"]);
    let refused = world.push(0, "shop", &["base", "one"]).await.unwrap_err().to_string();
    assert!(refused.contains("2 managers must have the image"), "{refused}");
    assert!(world.records().is_empty());

    world.set_down(&["c"]);
    let image = world.push(1, "shop", &["base", "one"]).await.unwrap();
    assert_eq!((image.keepers.join(" "), &*image.token), ("a b".into(), ""));
    assert_eq!(world.push(0, "shop", &["base", "one"]).await.unwrap().digest, image.digest);

    world.set_down(&[]);
    let _loops = world.run();
    world.until(|| world.records()[0].keepers.len() == 3).await;
    assert_eq!(world.file_counts(), [4, 4, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_digest_gives_no_layer_of_another_stack() {
    let world = World::new().await;
    let image = world.push(0, "shop", &["private"]).await.unwrap();
    let digests = vec![digest::of(b"private")];
    let request = ListMissingBlobsRequest { stack: "blog".into(), digests: digests.clone() };
    assert_eq!(world.managers[0].missing(request).await.unwrap(), digests);
    let stolen = world.put(0, "blog", &["private"]).await.unwrap_err();
    assert_eq!(tonic::Status::from(stolen).code(), Code::NotFound);

    world.push(0, "blog", &["other"]).await.unwrap();
    let [of_blog, of_shop] = [0, 1].map(|index| world.records()[index].token.clone());
    for (repository, token, expected) in [
        ("shop/web", &*of_shop, Ok(b"private".to_vec())),
        ("shop/web", &of_blog, Err(Code::PermissionDenied)),
        ("shop/web", "", Err(Code::PermissionDenied)),
        ("blog/web", &of_blog, Err(Code::NotFound)),
    ] {
        let request = Request::new(PullBlobRequest {
            repository: repository.into(),
            token: token.into(),
            reference: image.blobs[0].digest.clone(),
            ..Default::default()
        });
        let content = match world.managers[0].pull_blob(request).await {
            Ok(pieces) => {
                Ok(pieces.into_inner().map(|it| it.unwrap().data.to_vec()).concat().await)
            }
            Err(status) => Err(status.code()),
        };
        assert_eq!(content, expected, "{repository}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_is_cut_wrong_or_over_the_quota_leaves_nothing() {
    let world = World::new().await;
    let (manager, whole) = (&world.managers[0], messages("shop", b"layer"));
    let upload = |all: Vec<UploadBlobRequest>| manager.upload(stream::iter(all).map(Ok), false);
    let mut wrong = whole.clone();
    wrong[0].digest = digest::of(b"other");
    assert!(upload(wrong).await.unwrap_err().to_string().contains("damaged"));
    assert!(upload(whole[..2].to_vec()).await.unwrap_err().to_string().contains("broken off"));
    let stalled = stream::iter(whole[..2].to_vec()).map(Ok).chain(stream::pending());
    assert!(manager.upload(stalled, false).await.is_err());
    assert_eq!(world.file_counts(), [0, 0, 0]);
    assert!(manager.files().unfinished().unwrap().is_empty());

    let (first, second) = tokio::join!(upload(whole.clone()), upload(whole.clone()));
    assert_eq!((first.unwrap(), world.file_counts()[0]), (second.unwrap(), 1));

    world.push(0, "shop", &["layer"]).await.unwrap();
    world.push(0, "blog", &["layer"]).await.unwrap();
    world.set_quota("1M").await;
    let refused = upload(messages("shop", &[1; 1 << 20])).await.unwrap_err().to_string();
    assert!(refused.contains("quota of 1MiB") && refused.contains("shop/web:1"), "{refused}");
    assert!(!refused.contains("blog"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_noticed_and_fetched_again() {
    let world = World::new().await;
    world.create_service(&world.push(0, "shop", &["layer"]).await.unwrap()).await;
    let _loops = world.run();
    world.until(|| world.file_counts() == [3, 3, 3]).await;
    let key = Key::new("shop", &digest::of(b"layer")).unwrap();
    let (manager, path) = (&world.managers[1], world.managers[1].files().path(&key));
    let is_repaired = || fs::read(&path).is_ok_and(|content| content == b"layer");

    fs::write(&path, "lAyer").unwrap();
    let read = manager.read(key.clone(), 0, false).await.unwrap().try_collect::<Vec<_>>().await;
    assert_eq!(read.unwrap_err().code(), Code::DataLoss);
    world.until(is_repaired).await;

    // Nobody reads it this time.
    for damage in ["lAyer", "cut"] {
        fs::write(&path, damage).unwrap();
        world.until(is_repaired).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_image_stays_while_it_is_named_and_no_spec_gets_one_that_is_gone() {
    let world = World::new().await;
    let old = world.push(0, "shop", &["base", "old"]).await.unwrap();
    let used = world.push(0, "shop", &["base", "used"]).await.unwrap();
    world.create_service(&used).await;
    world.upload(0, "shop", b"never named").await;
    let request =
        SwarmImageRequest { repository: used.repository.clone(), digest: used.digest.clone() };
    let refused = world.managers[0].remove(&request, |_| Ok(())).await.unwrap_err();
    assert_eq!(refused.to_string(), "service shop_web uses it");

    let _loops = world.run();
    tokio::time::sleep(Duration::from_secs(3000)).await;
    assert_eq!(world.records().len(), 2);
    tokio::time::sleep(LEASE + Duration::from_secs(3600)).await;
    assert_eq!(world.file_counts(), [4, 4, 4]);
    let check = |image| swarm_images::check(&world.store.view(), None, &spec(image));
    assert!(check(&used).is_ok() && matches!(check(&old), Err(Unavailable::Unknown(_))));

    let key = Key::new("shop", &digest::of(b"used")).unwrap();
    world.managers.iter().for_each(|manager| manager.files().remove(&key).unwrap());
    world.until(|| matches!(check(&used), Err(Unavailable::Lost(_)))).await;
    world.push(2, "shop", &["base", "used"]).await.unwrap();
    assert!(check(&used).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_removal_during_a_push_takes_no_layer_that_both_images_have() {
    for yields in 0..40 {
        let world = World::new().await;
        let _loops = world.run();
        let old = world.push(0, "shop", &["base", "old"]).await.unwrap();
        let request = SwarmImageRequest { repository: old.repository, digest: old.digest };
        world.upload(1, "shop", b"new").await;
        let remove = async {
            for _ in 0..yields * 20 {
                tokio::task::yield_now().await;
            }
            world.managers[0].remove(&request, |_| Ok(())).await.unwrap();
        };
        let (put, ()) = tokio::join!(world.put(1, "shop", &["base", "new"]), remove);
        // The client of a refused push sends the layer again.
        let Ok(image) = put else { continue };
        for manager in &world.managers {
            manager.sweep().await.unwrap();
        }
        let mut keepers = 0;
        for manager in &world.managers {
            keepers +=
                usize::from(manager.lacking("shop", image.blobs.clone()).await.unwrap().is_empty());
        }
        assert!(keepers >= 2, "after {yields}");
    }
}
