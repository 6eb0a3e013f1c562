//! Tests which references keep a record or a file from being removed.

use skep_objects::images::swarm_images::HOST;
use skep_proto::{
    skep::{Deployment, DeploymentPart, ServiceRevision, SwarmImage, SwarmImageRequest},
    swarmkit::{Service, Task},
};
use tokio::time::advance;

use super::world::{World, spec};
use crate::{ImageError, files::LEASE, named};

fn request(image: &SwarmImage) -> SwarmImageRequest {
    SwarmImageRequest { repository: image.repository.clone(), digest: image.digest.clone() }
}

#[tokio::test(start_paused = true)]
async fn an_image_stays_while_anything_may_need_it() {
    for user in [
        "none",
        "task",
        "rollback",
        "revision",
        "newer revision",
        "newer deployment",
        "newer part",
        "push",
    ] {
        let world = World::new().await;
        let leader = &world.managers[0];
        let image = world.push(0, "shop", &["layer"]).await.unwrap();

        let task = Task { id: "t1".into(), spec: spec(&image).task, ..Default::default() };
        let previous_spec = Some(spec(&image));
        let service = Service { id: "s1".into(), previous_spec, ..Default::default() };
        let revision = ServiceRevision { spec: Some(spec(&image)), ..Default::default() };
        match user {
            "task" => world.store.update(|tx| tx.create(task).map(drop)).await.unwrap(),
            "rollback" => world.store.update(|tx| tx.create(service).map(drop)).await.unwrap(),
            "revision" => world.save(&revision).await,
            "newer revision" => world.save_unreadable(&revision).await,
            "newer deployment" => world.save_unreadable(&Deployment::default()).await,
            "newer part" => {
                world.save(&Deployment::default()).await;
                world.save_unreadable(&DeploymentPart::default()).await;
            }
            _ => {}
        }
        let _push = (user == "push").then(|| leader.0.removals.try_read().unwrap());

        advance(LEASE).await;
        assert_eq!(leader.remove_expired().await.is_err(), user.starts_with("newer"), "{user}");
        assert_eq!(world.records().is_empty(), user == "none", "{user}");
        assert_eq!(
            leader.remove(&request(&image), |_| Ok(())).await.is_ok(),
            user == "none",
            "{user}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_who_has_lost_the_right_removes_nothing() {
    let world = World::new().await;
    let request = request(&world.push(0, "shop", &["layer"]).await.unwrap());
    world.managers[0]
        .remove(&request, |_| Err(ImageError::Refused("denied".into())))
        .await
        .unwrap_err();
    assert_eq!(world.records().len(), 1);
    world.managers[0].remove(&request, |_| Ok(())).await.unwrap();
    assert!(world.records().is_empty());
}

#[test]
fn a_name_without_a_digest_means_the_image_with_its_tag() {
    let image =
        SwarmImage { repository: "shop/web".into(), tags: vec!["2".into()], ..Default::default() };
    for (name, is_meant) in [("shop/web:2", true), ("shop/web:1", false), ("shop/www:2", false)] {
        assert_eq!(named::includes(&[format!("{HOST}/{name}")].into(), &image), is_meant, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_stays_while_a_record_may_still_name_it() {
    for doubt in ["none", "lease", "restart", "store is behind", "unreadable record"] {
        let world = World::new().await;
        let mut manager = world.managers[0].clone();
        world.upload(0, "shop", b"layer").await;
        advance(if doubt == "lease" { LEASE / 2 } else { LEASE }).await;
        match doubt {
            "restart" => manager = world.restarted(0),
            "store is behind" => world.groups[0].set_leads(false),
            "unreadable record" => world.save_unreadable(&SwarmImage::default()).await,
            _ => {}
        }
        assert_eq!(manager.sweep().await.is_err(), doubt == "unreadable record");
        assert_eq!(world.path(0, "layer").exists(), doubt != "none", "{doubt}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_date_expires_no_image_at_once() {
    let world = World::new().await;
    world.push(0, "shop", &["layer"]).await.unwrap();
    let _loops = world.run();
    world.until(|| world.records()[0].keepers.len() == 3).await;
    tokio::time::sleep(LEASE / 100).await;
    *world.date_offset.lock() = LEASE * 100;
    // This wakes the leader.
    world.groups[0].set_reachable(1, true);
    tokio::time::sleep(LEASE / 1000).await;
    assert_eq!(world.records().len(), 1);
    world.until(|| world.records().is_empty()).await;
}
