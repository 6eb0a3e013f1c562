//! Copies that begin during an upload.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, channel::mpsc};
use skep_oci::{digest, piece};
use skep_proto::skep::{Blob, UploadBlobRequest};
use tokio::{task::JoinHandle, time::Instant};

use super::world::{World, messages};
use crate::{error::Result, files::Key, following::STEP_TIMEOUT};

/// Longer than the recent pieces, and no two pieces are equal.
fn layer() -> String {
    let line = "x".repeat(10_000);
    String::from_iter((0..1_200).map(|number| format!("{number}{line}")))
}

/// An upload to the first manager, whose last piece has not been sent.
struct Unfinished {
    sender: mpsc::UnboundedSender<UploadBlobRequest>,
    rest: Vec<UploadBlobRequest>,
    upload: JoinHandle<Result<Blob>>,
}

impl Unfinished {
    /// Returns when each manager has written what was sent.
    async fn start(world: &World, layer: &str) -> Unfinished {
        let mut first = messages("shop", layer.as_bytes());
        let rest = first.split_off(first.len() - 2);
        let sent_bytes = ((first.len() - 1) * piece::PIECE_BYTES) as u64;
        let (sender, receiver) = mpsc::unbounded();
        first.into_iter().for_each(|message| sender.unbounded_send(message).unwrap());
        let manager = world.managers[0].clone();
        let upload = tokio::spawn(async move { manager.upload(receiver.map(Ok), true).await });
        world.until(|| unfinished(world) == [sent_bytes; 3]).await;
        Unfinished { sender, rest, upload }
    }

    async fn finish(self) -> Result<Blob> {
        self.rest.into_iter().for_each(|message| self.sender.unbounded_send(message).unwrap());
        self.upload.await.unwrap()
    }
}

fn unfinished(world: &World) -> Vec<u64> {
    Vec::from_iter(world.managers.iter().flat_map(|it| it.files().unfinished().unwrap()))
}

#[tokio::test(start_paused = true)]
async fn a_layer_is_copied_while_it_is_uploaded_and_only_once() {
    let (world, layer) = (World::new().await, layer());
    let upload = Unfinished::start(&world, &layer).await;
    let copies = world.copies();
    upload.finish().await.unwrap();
    world.until(|| world.file_counts() == [1; 3]).await;
    assert_eq!(world.copies(), copies);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_lags_gets_the_same_content() {
    let (world, layer) = (World::new().await, layer());
    let upload = Unfinished::start(&world, &layer).await;
    let key = Key::new("shop", &digest::of(layer.as_bytes())).unwrap();
    let pieces = world.managers[0].arriving(&key).unwrap();
    upload.finish().await.unwrap();
    let content = pieces.map_ok(|piece| piece::content(piece).unwrap()).try_collect::<Vec<_>>();
    assert!(content.await.unwrap().concat() == layer.as_bytes());
}

#[tokio::test(start_paused = true)]
async fn a_refused_upload_leaves_no_copy() {
    let world = World::new().await;
    let mut upload = Unfinished::start(&world, &layer()).await;
    upload.rest.remove(0);
    upload.finish().await.unwrap_err();
    world.until(|| unfinished(&world).is_empty()).await;
    assert_eq!(world.file_counts(), [0; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_delays_only_a_push_of_the_same_layer_and_not_for_long() {
    let (world, layer) = (World::new().await, layer());
    let _stalled = Unfinished::start(&world, &layer).await;
    let began = Instant::now();
    world.push(0, "blog", &["other"]).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    world.push(0, "shop", &[&layer]).await.unwrap();
    assert!(began.elapsed() <= STEP_TIMEOUT, "{:?}", began.elapsed());
}
