//! Revisions.

use skep_proto::skep::{RestoreRevisionRequest, workloads_server::Workloads as _};
use tonic::Request;

use super::*;

/// The numbers, the newest first; those that have worked with a `+`.
fn history(world: &World) -> String {
    let revisions = skep_orchestrator::revisions::list(
        &world.store.view(),
        &world.service("web"),
        world.clock.now().into(),
    )
    .unwrap();
    let word = |revision: &skep_proto::skep::ServiceRevision| {
        format!("{}{}", revision.number, if revision.has_worked { "+" } else { "" })
    };
    revisions.iter().map(word).collect::<Vec<_>>().join(" ")
}

async fn restore(world: &World, number: u64) -> Result<(), String> {
    let request = RestoreRevisionRequest { service_id: "web".into(), number };
    let restored = world.workloads().restore_revision(Request::new(request)).await;
    pass(30).await;
    restored.map(drop).map_err(|status| status.message().to_owned())
}

#[tokio::test(start_paused = true)]
async fn ten_are_kept_and_always_the_last_that_worked() {
    let world = World::new().await;
    world.create("web", labelled("web", "a", 2, &[])).await;
    world.hotfix("web", "b").await;
    for attempt in 0..12 {
        world
            .change("web", |spec| {
                set_image(spec, world::CRASHES);
                label(spec, &format!("attempt={attempt}"));
            })
            .await;
    }
    assert_eq!(history(&world), "14 13 12 11 10 9 8 7 6 2+");
    assert!(restore(&world, 1).await.unwrap_err().contains("is not in the history"));
    restore(&world, 2).await.unwrap();
    assert_eq!(world.running_images("web"), "b b");
    world.remove("web").await;
    pass(5).await;
    assert_eq!(skep_records::revision::list(&world.store.view(), "web").unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn scaling_and_restarts_are_no_revisions_and_a_rollback_keeps_them_and_has_no_canaries() {
    let world = World::new().await;
    world.create("web", labelled("web", "a", 0, &["skep.canary=1"])).await;
    world.hotfix("web", "b").await;
    world
        .change("web", |spec| {
            scale(spec, 3);
            spec.task.as_mut().unwrap().force_update += 1;
        })
        .await;
    assert_eq!(history(&world), "2+ 1");
    restore(&world, 1).await.unwrap();
    assert_eq!((world.running_images("web"), history(&world)), ("a a a".into(), "3+ 2+ 1".into()));
}

#[tokio::test(start_paused = true)]
async fn credentials_are_not_stored_and_the_current_ones_stay() {
    let log_in = |spec: &mut ServiceSpec, token: &str| {
        container(spec.task.as_mut().unwrap()).unwrap().pull_options =
            Some(container_spec::PullOptions { registry_auth: token.into() });
    };
    let world = World::new().await;
    world
        .create("web", labelled("web", "a", 1, &[]).with(|spec| log_in(spec, "first-token")))
        .await;
    world
        .change("web", |spec| {
            set_image(spec, "b");
            log_in(spec, "second-token");
        })
        .await;
    restore(&world, 1).await.unwrap();
    let has = |bytes: &[u8], text: &str| String::from_utf8_lossy(bytes).contains(text);
    assert!(has(&prost::Message::encode_to_vec(&*world.running("web")[0]), "second-token"));
    assert!(
        !world
            .store
            .view()
            .all::<Resource>()
            .any(|stored| has(&stored.payload.as_ref().unwrap().value, "-token"))
    );
}
