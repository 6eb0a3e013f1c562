//! Recipients that a mail server refuses, and receivers that are slow.

use std::time::Duration;

use skep_proto::skep::{ReceiverRequest, notifications_server::Notifications as _};

use super::{
    problem,
    world::{World, pass},
};
use crate::http::Request;

async fn refusing_bob(code: &'static str) -> World {
    let world = World::new().await;
    world.add_mail().await;
    world.outside().mail_codes.insert("bob@a.test", code);
    world
}

/// Causes one message for each number, a minute apart.
async fn lose_nodes(world: &World, count: usize) {
    let mut lost = Vec::new();
    for number in 0..count {
        lost.push(problem("node-down", &[&number.to_string()]));
        world.show(&lost, 60).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_recipient_is_shown_and_the_other_gets_each_mail_once() {
    let mut world = refusing_bob("550 5.1.1").await;
    lose_nodes(&world, 2).await;
    world.elect();
    pass(3600).await;
    assert_eq!(world.mails("ann"), ["Problem: node-down 0", "Problem: node-down 1"]);
    let summary = world.summary("mail").await;
    assert_eq!(
        (&*summary.error, summary.queued),
        ("the mail server refused bob@a.test (550 5.1.1)", 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_deferred_recipient_gets_the_mails_later_in_order_and_the_other_no_copies() {
    let mut world = refusing_bob("451 4.7.1").await;
    lose_nodes(&world, 2).await;
    world.elect();
    pass(100).await;
    world.outside().mail_codes.clear();
    world.show(&[], 3600).await;
    assert_eq!(world.mails("ann").len(), 3);
    assert_eq!(world.mails("bob"), world.mails("ann"));
    assert_eq!(world.summary("mail").await.error, "");
}

#[tokio::test(start_paused = true)]
async fn a_long_deferral_that_has_ended_does_not_delay_the_retry_of_the_next_mail() {
    let world = refusing_bob("451").await;
    lose_nodes(&world, 1).await;
    pass(3600).await;
    world.outside().mail_codes.clear();
    for _ in 0..360 {
        if world.mails("bob").is_empty() {
            pass(10).await;
        }
    }
    world.outside().mail_codes.insert("bob@a.test", "451");
    lose_nodes(&world, 2).await;
    world.outside().mail_codes.clear();
    pass(300).await;
    assert_eq!(world.mails("bob"), ["Problem: node-down 0", "Problem: node-down 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_mail_has_one_id_in_all_attempts_and_the_next_mail_another() {
    let world = refusing_bob("451").await;
    lose_nodes(&world, 2).await;
    world.outside().mail_codes.clear();
    pass(3600).await;
    let ids = Vec::from_iter(world.outside().mails.iter().map(|[_, id, _]| id.clone()));
    assert_eq!(ids[..2], ids[2..]);
    assert_ne!(ids[0], ids[1]);
}

#[tokio::test(start_paused = true)]
async fn a_recipient_that_stays_deferred_does_not_fill_the_outbox() {
    let world = refusing_bob("452 4.2.2").await;
    lose_nodes(&world, 15).await;
    assert_eq!((world.mails("ann").len(), world.summary("mail").await.queued), (15, 5));
}

#[tokio::test(start_paused = true)]
async fn a_mail_waits_while_all_recipients_are_refused() {
    let world = refusing_bob("550").await;
    world.outside().mail_codes.insert("ann@a.test", "550");
    lose_nodes(&world, 1).await;
    world.outside().mail_codes.clear();
    pass(120).await;
    assert_eq!(world.outside().mails.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_test_fails_while_a_recipient_is_refused_and_ends_the_refusal_afterwards() {
    let world = refusing_bob("550 5.1.1").await;
    let test = || {
        world.notifier.test_receiver(tonic::Request::new(ReceiverRequest { name: "mail".into() }))
    };
    let error = test().await.unwrap_err();
    assert!(
        error.message().contains("bob@a.test (550 5.1.1); the other recipients got"),
        "{error}"
    );
    assert_ne!(world.summary("mail").await.error, "");
    world.outside().mail_codes.clear();
    test().await.unwrap();
    assert_eq!(world.summary("mail").await.error, "");
}

#[tokio::test(start_paused = true)]
async fn a_slow_mail_server_delays_no_other_receiver() {
    let world = World::new().await;
    world.add_mail().await;
    world.outside().mail_seconds = 500;
    lose_nodes(&world, 3).await;
    assert_eq!((world.counts().len(), world.mails("ann").len()), (3, 1));
    pass(3600).await;
    assert_eq!(world.mails("ann").len(), 3);
}

#[test]
fn a_message_may_take_much_longer_than_a_heartbeat() {
    let timeout = |body| Request::new(String::new(), Vec::new(), body).timeout();
    assert_eq!(timeout(None), Duration::from_secs(10));
    assert_eq!(timeout(Some(String::new())), Duration::from_secs(180));
}
