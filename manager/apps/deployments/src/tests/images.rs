//! The digests that deployments keep, and the deployments of image updates.

use skep_deployer::names::IMAGE_LABEL;
use skep_proto::{
    skep::{DeploymentRequest, ImageUpdate, SwarmImage, UpdatedService},
    swarmkit::{ReplicatedService, service_spec::Mode},
};

use super::world::*;

/// An update of one service of the stack `shop`.
pub(super) fn update(name: &str, old_image: &str, image: &str) -> ImageUpdate {
    let updated =
        UpdatedService { name: name.into(), old_image: old_image.into(), ..Default::default() };
    ImageUpdate {
        stack: "shop".into(),
        image: image.into(),
        services: vec![updated],
        ..Default::default()
    }
}

#[tokio::test(start_paused = true)]
async fn an_image_update_is_refused_while_its_stack_is_being_deployed() {
    let world = World::new().await;
    world.succeed(&shop([service("a", "app:1")])).await;
    world.submit(&shop([service("a", "app:1"), service("b", "other:1")])).await;
    let refusal = world.deployer.submit_images(&update("a", "app:1", "app:2")).await.unwrap_err();
    assert_eq!(refusal.message(), "stack shop is being deployed");
}

#[tokio::test(start_paused = true)]
async fn a_running_digest_is_not_kept_in_place_of_a_built_or_a_written_one() {
    let pinned = |tag: &str, digit: &str| format!("{tag}@sha256:{}", digit.repeat(64));
    // No node of this swarm can pull a built image.
    let idle = |image: &str| {
        let mode = Mode::Replicated(ReplicatedService { replicas: 0 });
        service("a", image).with(|spec| spec.mode = Some(mode))
    };
    let built = "127.0.0.1:377/shop/app:latest";
    for (tag, written, expected) in
        [("app:1", "app:1", "1"), ("app:1", &pinned("app:1", "2"), "2"), (built, "app", "2")]
    {
        let world = World::new().await;
        for digit in ["1", "2"] {
            let (repository, digest) = ("shop/app".into(), format!("sha256:{}", digit.repeat(64)));
            let image = SwarmImage {
                repository,
                digest,
                keepers: vec!["manager".into()],
                ..Default::default()
            };
            world.store.update(|tx| skep_records::save(tx, &image)).await.unwrap();
        }
        world.succeed(&shop([idle(&pinned(tag, "1"))])).await;
        let wanted = idle(&pinned(tag, "2")).with(|spec| {
            spec.annotations.as_mut().unwrap().labels.insert(IMAGE_LABEL.into(), written.into());
        });
        world.succeed(&DeploymentRequest { kept_images: vec!["a".into()], ..shop([wanted]) }).await;
        assert_eq!(world.images(), [pinned(tag, expected)], "{written}");
    }
}
