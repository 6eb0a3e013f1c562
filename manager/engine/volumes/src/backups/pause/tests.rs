//! The steps of a copy of the volume `data`, which has one file.

use std::fs;

use serde_json::json;
use tempfile::TempDir;
use tokio::{sync::watch, time::sleep};
use tonic::Code;

use super::*;
use crate::testing;

const VOLUME: &str = "data";

struct Node {
    root: TempDir,
    volumes: Volumes,
    parts: [Part; 1],
}

impl Node {
    async fn new() -> Node {
        let root = tempfile::tempdir().unwrap();
        let engine = testing::start(root.path());
        let folder = testing::folder(root.path(), VOLUME);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("file"), "data").unwrap();
        let volumes = Volumes::new(
            engine,
            |_| Box::pin(async { false }),
            root.path().to_owned(),
            watch::Sender::default(),
        );
        let parts = [volumes.part(VOLUME, 1, &Progress::default()).await.unwrap()];
        Node { root, volumes, parts }
    }

    fn add_container(&self, description: &str, is_writable: bool) {
        let mount = json!({ "Name": VOLUME, "RW": is_writable });
        testing::add_container(self.root.path(), description, mount);
    }
}

#[tokio::test]
async fn only_a_running_task_that_can_write_is_paused() {
    let node = Node::new().await;
    for (container, is_writable, is_paused) in [
        ("running task", true, true),
        ("running task", false, false),
        ("exited task", true, false),
        ("paused task", true, false),
        ("running container", false, false),
    ] {
        node.add_container(container, is_writable);
        let writers = node.volumes.writers(&node.parts).await.unwrap();
        assert_eq!(writers.contains("user"), is_paused, "{container} {is_writable}");
    }
}

#[tokio::test]
async fn a_writer_that_is_not_a_task_prevents_the_copy() {
    let node = Node::new().await;
    node.add_container("running container", true);
    let status = node.volumes.writers(&node.parts).await.unwrap_err();
    assert_eq!(status.message(), "container user can write to data, and is not a task; stop it");
    assert_eq!(node.parts[0].progress.borrow().failed_name, VOLUME);
}

#[tokio::test]
async fn the_copy_fails_if_a_task_has_started_during_the_pause() {
    for (container, expected) in [("paused task", None), ("running task", Some(Code::Unavailable))]
    {
        let node = Node::new().await;
        node.add_container(container, true);
        let read =
            node.volumes.read_last_changes(&node.parts, |_| false, &CancellationToken::new()).await;
        assert_eq!(read.err().map(|status| status.code()), expected, "{container}");
    }
}

#[tokio::test]
async fn nothing_is_copied_for_a_command_that_has_ended() {
    let (node, cancelled) = (Node::new().await, CancellationToken::new());
    cancelled.cancel();
    copy_live(&node.parts, &cancelled).await.unwrap_err();
    assert!(!node.parts[0].copy.join("file").exists());
}

/// Slows the rounds down, by holding the lock that each takes at its start and at its end.
async fn count_rounds(part: &Part, length: Duration, rounds: &mut usize) {
    let mut was_sending = false;
    loop {
        let sender = part.transfer.sender.lock().await;
        *rounds += usize::from(sender.is_none() && !was_sending);
        was_sending = sender.is_none();
        sleep(length / 2).await;
    }
}

#[tokio::test]
async fn the_pause_begins_when_a_round_is_short_or_no_quicker_than_the_last() {
    let nodes = [Node::new().await, Node::new().await];
    tokio::time::pause();
    for (node, (length, expected)) in
        nodes.iter().zip([(SHORT_ROUND / 10, 1), (SHORT_ROUND * 10, 2)])
    {
        let (cancelled, mut rounds) = (CancellationToken::new(), 0);
        tokio::select! {
            biased;
            () = count_rounds(&node.parts[0], length, &mut rounds) => {}
            copied = copy_live(&node.parts, &cancelled) => copied.unwrap(),
        }
        assert_eq!(rounds, expected, "{length:?}");
    }
}
