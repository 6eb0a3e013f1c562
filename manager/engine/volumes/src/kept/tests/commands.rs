//! Commands as they arrive from a manager.

use axum::body::Body;
use futures::StreamExt as _;
use skep_client::containers::FrameSender;
use skep_proto::{
    codec::SmallBufferCodec,
    skep::{ContainerFrame, container_frame::Kind},
};
use tonic::{Code, Streaming};

use super::*;
use crate::transfers::Incoming;

impl Node {
    /// The command gets no input, and its output is dropped.
    async fn answer(&self, command: VolumeCommand) -> Result<(), Status> {
        let codec = SmallBufferCodec::<ContainerFrame, ContainerFrame>::default();
        let input = Streaming::new_request(codec, Body::empty(), None, None);
        let (output, frames) = FrameSender::new(Kind::End(false));
        tokio::spawn(frames.count());
        self.volumes.answer(&command, &output, input.into()).await
    }

    async fn step(&self, action: Action, name: &str) -> Result<(), Status> {
        self.answer(VolumeCommand::new(action, name, 1)).await
    }

    /// The name of a host path in the folder of the volume.
    fn path_name(&self, path: &str) -> String {
        format!("web:{}", self.folder(VOLUME).canonicalize().unwrap().join(path).display())
    }
}

#[tokio::test]
async fn a_removal_keeps_the_data_unless_it_purges() {
    for (purge, kept) in [(false, "live"), (true, "")] {
        let node = Node::with_data("live");
        let command = VolumeCommand { purge, ..VolumeCommand::new(Action::Remove, VOLUME, 0) };
        node.answer(command).await.unwrap();
        assert_eq!([node.data(), node.kept().await.concat()], ["", kept]);
    }
}

#[tokio::test]
async fn a_name_that_only_begins_like_a_volume_removes_nothing() {
    let node = Node::with_data("live");
    let status = node.step(Action::Remove, "data?").await.unwrap_err();
    assert_eq!((status.code(), node.data().as_str()), (Code::InvalidArgument, "live"));
}

#[tokio::test]
async fn an_upload_that_was_discarded_or_cut_off_replaces_nothing() {
    for (action, expected) in
        [(Action::Inspect, "new"), (Action::Discard, "live"), (Action::Receive, "live")]
    {
        let node = Node::with_data("live");
        node.upload("new").await;
        let results = (node.step(action, VOLUME).await, node.commit(1, true).await);
        assert_eq!(node.data(), expected, "{}: {results:?}", action.as_str_name());
    }
}

#[tokio::test]
async fn the_last_round_is_not_sent_under_a_running_container() {
    let node = Node::with_data("live");
    let mount = serde_json::json!({ "Name": VOLUME });
    testing::add_container(node.root.path(), "running task", mount);
    node.step(Action::Send, VOLUME).await.unwrap();
    let status = node.step(Action::SendLast, VOLUME).await.unwrap_err();
    assert!(status.message().contains("still uses"), "{status}");
}

#[tokio::test]
async fn a_transfer_that_only_sends_survives_the_cleanup() {
    let node = Node::with_data("live");
    node.step(Action::Send, VOLUME).await.unwrap();
    node.volumes.transfers.lock().expire();
    node.step(Action::SendLast, VOLUME).await.unwrap();
}

#[tokio::test]
async fn a_single_file_is_copied_only_in_the_last_round() {
    let node = Node::with_data("live");
    let name = node.path_name("file");
    for (action, expected) in [
        (Action::Begin, None),
        (Action::Send, None),
        (Action::Receive, None),
        (Action::SendLast, Some("live")),
    ] {
        node.step(action, &name).await.unwrap();
        let transfer = node.volumes.transfers.lock().get(&name, 1).unwrap();
        let copy = match &*transfer.incoming.lock().await {
            Incoming::Dump(file) => fs::read_to_string(file).ok(),
            _ => None,
        };
        assert_eq!(copy.as_deref(), expected, "{}", action.as_str_name());
    }
}

#[tokio::test]
async fn an_inspection_tells_whether_there_is_data_to_replace() {
    let node = Node::with_data("live");
    for (name, exists) in
        [(VOLUME.into(), true), (node.path_name("file"), true), (node.path_name("missing"), false)]
    {
        let facts = node.volumes.inspect(&name).await.unwrap();
        assert_eq!([facts.exists, facts.size_bytes > 0], [exists; 2], "{name}");
    }
}

#[tokio::test]
async fn nothing_is_downloaded_for_a_host_path_that_is_a_link() {
    let node = Node::with_data("live");
    std::os::unix::fs::symlink("file", node.folder(VOLUME).join("link")).unwrap();
    let fetch = VolumeCommand::new(Action::Fetch, &node.path_name("link"), 1);
    let fetch = VolumeCommand { restic: Some(Default::default()), ..fetch };
    let status = node.answer(fetch).await.unwrap_err();
    assert!(status.message().contains("behind a symbolic link"), "{status}");
}
