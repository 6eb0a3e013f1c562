//! The orchestrator does not treat a damaged or newer record as an absent one.

use skep_objects::labels::{CANARY, STICKY};
use skep_placement::sticky_slots;
use skep_proto::{
    skep::{Canary, ProvenSpec, ServiceRevision, StickySlot},
    sticky::pinned_node,
    swarmkit::TaskState,
};
use skep_records::{
    proven_spec, revision,
    testing::{Flaw, store_unreadable},
};

use super::world::{Image, World, image, replicated, seconds, set_image, set_label};
use crate::{canary, revisions};

#[tokio::test]
async fn a_canary_is_not_promoted_and_can_be_aborted() {
    for flaw in Flaw::ALL {
        let mut world = World::of(3).await;
        let mut spec = replicated(3);
        set_label(&mut spec, CANARY, "1");
        let web = world.add_service("web", spec).await;
        world.settle().await;
        world.update_with_canary(web, |spec| set_image(spec, "v2")).await;
        world.pass(seconds(30)).await;
        let record = Canary { service_id: "web".into(), ..Default::default() };
        world.write(|tx| store_unreadable(tx, &record, flaw)).await;
        world.change_leader();
        let stable = world.running(web).into_iter().find(|task| image(task) == "v1").unwrap();
        world.end(&stable.id, TaskState::Failed).await;
        world.pass(seconds(120)).await;
        let running = world.running(web);
        let canaries = running.iter().filter(|task| image(task) == "v2").count();
        assert_eq!((running.len(), canaries), (3, 1), "{flaw:?}");

        let service = world.service(web);
        assert!(world.store.update(|tx| canary::promote(tx, &service)).await.is_err());
        world.abort(web).await;
        world.pass(seconds(30)).await;
        assert_eq!(world.running_images(web), "v1");
    }
}

#[tokio::test]
async fn a_sticky_slot_keeps_its_record_until_a_damaged_one_is_freed() {
    for flaw in Flaw::ALL {
        let mut world = World::of(2).await;
        let record = StickySlot { service_name: "db".into(), slot: 4, ..Default::default() };
        world.write(|tx| store_unreadable(tx, &record, flaw)).await;
        let mut spec = replicated(1);
        set_label(&mut spec, STICKY, "true");
        let db = world.add_service("db", spec).await;
        world.orchestrator().pass().await.unwrap();
        assert_eq!((world.wanted(db)[0].slot, pinned_node(&world.wanted(db)[0])), (4, None));
        assert!(sticky_slots::get(&world.store.view(), "db", 4).is_err());

        let node = "n2".parse().ok();
        let freed =
            world.store.update(|tx| skep_placement::free_slots(tx, "db", Some(4), node)).await;
        assert_eq!(freed.is_ok(), flaw == Flaw::Damaged);
        assert_eq!(pinned_node(&world.wanted(db)[0]), node.filter(|_| freed.is_ok()));
    }
}

#[tokio::test]
async fn a_revision_keeps_its_number_and_a_newer_one_is_never_pruned() {
    for flaw in Flaw::ALL {
        let world = World::of(1).await;
        let web = world.add_service("web", replicated(1)).await;
        let record = ServiceRevision { service_id: "web".into(), number: 1, ..Default::default() };
        world.write(|tx| store_unreadable(tx, &record, flaw)).await;
        world.update_with_canary(web, |spec| set_image(spec, "v2")).await;
        let view = world.store.view();
        assert_eq!(revision::numbers(&view, "web"), [1, 2]);
        assert!(revisions::list(&view, &world.service(web), Default::default()).is_err());

        for number in 3..20 {
            world.update_with_canary(web, |spec| set_image(spec, &format!("v{number}"))).await;
        }
        let numbers = revision::numbers(&world.store.view(), "web");
        assert_eq!((numbers.len(), numbers.contains(&1)), (9, flaw == Flaw::Newer));
    }
}

#[tokio::test]
async fn no_old_revision_returns_without_a_readable_proof_and_an_update_repairs_a_damaged_one() {
    for flaw in Flaw::ALL {
        let mut world = World::of(1).await;
        world.images.insert("bad".into(), Image::Unhealthy);
        let web = world.add_service("web", replicated(1)).await;
        world.pass(seconds(30)).await;
        world.update_with_canary(web, |spec| set_image(spec, "bad")).await;
        let record = ProvenSpec { service_id: "web".into(), ..Default::default() };
        world.write(|tx| store_unreadable(tx, &record, flaw)).await;
        world.pass(seconds(30)).await;
        assert_eq!(world.running_images(web), "", "{flaw:?}");

        world.update_with_canary(web, |spec| set_image(spec, "v2")).await;
        world.pass(seconds(30)).await;
        assert_eq!(world.running_images(web), "v2");
        assert_eq!(proven_spec::get(&world.store.view(), "web").is_ok(), flaw == Flaw::Damaged);
    }
}
