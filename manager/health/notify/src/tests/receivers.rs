//! Adding and removing receivers.

use skep_proto::skep::{
    AddReceiverRequest, NotificationReceiver, ReceiverRequest,
    notifications_server::Notifications as _,
};
use skep_records::testing::{Flaw, store_unreadable};
use tonic::{Code, Request, Status};

use super::world::World;

const URL: &str = "http://other.test";

async fn add(world: &World, name: &str, url: &str) -> Result<(), Status> {
    let (name, url, title) = (name.into(), url.into(), "Skep".into());
    let request = AddReceiverRequest { name, url, title, ..Default::default() };
    world.notifier.add_receiver(Request::new(request)).await.map(drop)
}

async fn remove(world: &World, name: &str) -> Result<(), Code> {
    let request = Request::new(ReceiverRequest { name: name.into() });
    world.notifier.remove_receiver(request).await.map(drop).map_err(|status| status.code())
}

async fn count(world: &World) -> usize {
    let listed = world.notifier.list_receivers(Request::new(Default::default())).await;
    listed.unwrap().into_inner().receivers.len()
}

#[tokio::test(start_paused = true)]
async fn a_receiver_is_not_replaced_by_another_of_the_same_name() {
    let world = World::new().await;

    let refusal = add(&world, "chat", URL).await.unwrap_err();

    assert_eq!(refusal.code(), Code::AlreadyExists);
    assert_eq!(world.summary("chat").await.host, "receiver.test");
}

#[tokio::test(start_paused = true)]
async fn a_receiver_needs_a_plain_name_and_a_url_of_a_known_kind() {
    let world = World::new().await;
    let (long_name, long_url) = ("n".repeat(65), format!("{URL}/{}", "p".repeat(2048)));
    for (name, url, expected) in [
        ("", URL, "the name needs"),
        ("on call", URL, "the name needs"),
        (&long_name, URL, "the name needs"),
        ("ops", &long_url, "the URL has over 2048 bytes"),
        ("ops", "other.test", "write a URL with"),
        ("ops", "ftp://other.test", "write a URL with"),
    ] {
        let refusal = add(&world, name, url).await.unwrap_err();
        assert!(refusal.message().starts_with(expected), "{name}: {refusal}");
    }
    assert_eq!(count(&world).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_swarm_has_at_most_twenty_receivers() {
    let world = World::new().await;
    for number in 2..=20 {
        add(&world, &format!("r{number}"), URL).await.unwrap();
    }

    let refusal = add(&world, "r21", URL).await.unwrap_err();

    assert_eq!(refusal.message(), "the limit is 20 receivers; remove one");
    remove(&world, "chat").await.unwrap();
    add(&world, "r21", URL).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_damaged_receiver_can_be_removed_but_not_one_of_a_newer_release() {
    for (flaw, expected, left) in [
        (None, Err(Code::NotFound), 1),
        (Some(Flaw::Damaged), Ok(()), 1),
        (Some(Flaw::Newer), Err(Code::FailedPrecondition), 2),
    ] {
        let world = World::new().await;
        if let Some(flaw) = flaw {
            let receiver = NotificationReceiver { name: "ops".into(), ..Default::default() };
            world.notifier.store.update(|tx| store_unreadable(tx, &receiver, flaw)).await.unwrap();
        }

        let removed = remove(&world, "ops").await;

        assert_eq!((removed, count(&world).await), (expected, left), "{flaw:?}");
    }
}
