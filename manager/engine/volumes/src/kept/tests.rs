//! Replacements, removals and restores of the volume `data`, whose content is one text.

mod commands;
mod refusals;

use std::{
    fs,
    path::{Path, PathBuf},
};

use skep_docker_client::Engine;
use skep_proto::skep::{NodeReport, VolumeCommand, VolumeReport, volume_command::Action};
use tempfile::TempDir;
use tokio::sync::watch;
use tonic::Status;

use super::{Description, description::now_millis, folders};
use crate::{Volumes, testing};

const VOLUME: &str = "data";
const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;

struct Node {
    root: TempDir,
    engine: Engine,
    volumes: Volumes,
}

fn start_daemon(engine: &Engine, root: &Path) -> Volumes {
    Volumes::new(
        engine.clone(),
        |_| Box::pin(async { false }),
        root.to_owned(),
        watch::Sender::new(NodeReport::default()),
    )
}

fn content(folder: &Path) -> String {
    fs::read_to_string(folder.join("file")).unwrap_or_default()
}

impl Node {
    fn with_data(text: &str) -> Node {
        let root = tempfile::tempdir().unwrap();
        let engine = testing::start(root.path());
        let node = Node { volumes: start_daemon(&engine, root.path()), engine, root };
        node.write(VOLUME, text);
        node
    }

    fn restart(&mut self) {
        self.volumes = start_daemon(&self.engine, self.root.path());
    }

    fn folder(&self, name: &str) -> PathBuf {
        testing::folder(self.root.path(), name)
    }

    fn names(&self) -> Vec<String> {
        testing::names(self.root.path())
    }

    fn data(&self) -> String {
        content(&self.folder(VOLUME))
    }

    /// Creates the volume if it is missing. An empty text gives it no file.
    fn write(&self, name: &str, text: &str) -> PathBuf {
        let folder = self.folder(name);
        fs::create_dir_all(&folder).unwrap();
        if !text.is_empty() {
            fs::write(folder.join("file"), text).unwrap();
        }
        folder
    }

    /// Adds data that was kept this many days ago. Its ID is its text.
    fn keep(&self, text: &str, days: i64) {
        let kept = self.write(&format!("skep-kept-{days:016x}"), "");
        let description = Description {
            id: text.into(),
            volume: VOLUME.into(),
            kept_at_millis: now_millis() - days * DAY_MILLIS,
            ..Description::default()
        };
        folders::announce(&kept, None, description).unwrap();
        let source = self.write("source", text);
        fs::rename(&source, kept).unwrap();
        fs::remove_dir(source.parent().unwrap()).unwrap();
    }

    /// Returns the folder of the temporary volume.
    async fn upload(&self, text: &str) -> PathBuf {
        self.volumes.begin(VOLUME, 1).await.unwrap();
        let transfer = self.volumes.transfers.lock().get(VOLUME, 1).unwrap();
        self.write(&transfer.temporary_name, text)
    }

    async fn commit(&self, transfer_id: u64, may_replace: bool) -> Result<(), Status> {
        let command = VolumeCommand {
            may_replace,
            ..VolumeCommand::new(Action::Commit, VOLUME, transfer_id)
        };
        self.volumes.commit(&command).await
    }

    /// Cleans up, and returns the report.
    async fn report(&self) -> VolumeReport {
        self.volumes.refresh().await.unwrap();
        self.volumes.report.borrow().volumes.clone().unwrap()
    }

    /// The content of all kept data, the newest first.
    async fn kept(&self) -> Vec<String> {
        let all = self.report().await.kept;
        all.iter().map(|kept| content(&self.folder(&kept.docker_volume))).collect()
    }
}

#[tokio::test]
async fn replaced_data_survives_a_restart_and_a_restore_keeps_what_it_replaces() {
    let mut node = Node::with_data("old");
    node.upload("new").await;
    node.commit(1, true).await.unwrap();
    node.commit(1, true).await.unwrap();
    node.restart();
    assert_eq!(node.kept().await, ["old"]);
    let report = node.report().await;
    assert_eq!((node.data().as_str(), report.volumes.len(), node.names().len()), ("new", 1, 2));
    assert_eq!(report.kept[0].transfer_id, 1);

    node.volumes.begin_restore(VOLUME, 2, &report.kept[0].id).await.unwrap();
    node.commit(2, true).await.unwrap();
    node.commit(2, true).await.unwrap();
    assert_eq!(node.data(), "old");
    assert_eq!(node.kept().await, ["new"]);
    assert!(node.volumes.begin_restore(VOLUME, 3, &report.kept[0].id).await.is_err());
}

#[tokio::test]
async fn data_is_replaced_only_on_request_and_empty_data_is_not_kept() {
    let node = Node::with_data("old");
    node.upload("new").await;
    assert!(node.commit(1, false).await.is_err());
    assert_eq!(node.data(), "old");

    let mut node = Node::with_data("");
    node.upload("new").await;
    node.commit(1, true).await.unwrap();
    node.restart();
    assert!(node.kept().await.is_empty());
    assert_eq!((node.data(), node.names()), ("new".to_owned(), vec![VOLUME.to_owned()]));
}

#[tokio::test]
async fn a_crash_after_any_step_of_a_commit_loses_nothing_and_leaves_nothing_behind() {
    for steps in 0..3 {
        let mut node = Node::with_data("old");
        let new = node.upload("new").await;
        let spare = node.volumes.kept.create(VOLUME).await.unwrap().kept.folder;
        if steps >= 1 {
            let former = Description { kept_at_millis: now_millis(), ..Description::default() };
            folders::stage(&new, &spare, former).unwrap();
        }
        if steps == 2 {
            folders::exchange(&spare, &node.folder(VOLUME)).unwrap();
        }
        node.restart();
        let kept = node.kept().await;
        assert_eq!(node.names().len(), 1 + kept.len());
        let expected = if steps == 2 { ("new", "old") } else { ("old", "") };
        assert_eq!((node.data().as_str(), kept.concat().as_str()), expected);
    }
}

#[tokio::test]
async fn a_restore_that_crashes_before_the_exchange_leaves_the_data_kept() {
    let mut node = Node::with_data("live");
    node.keep("old", 1);
    let kept = node.volumes.kept.hold_for_restore(VOLUME, "old").await.unwrap().kept;
    folders::announce(&kept.folder, kept.description, Description::default()).unwrap();
    node.restart();
    assert_eq!(node.report().await.kept[0].id, "old");
    assert_eq!(node.kept().await, ["old"]);
}

#[tokio::test]
async fn a_removed_volume_can_be_restored_until_it_is_purged() {
    let node = Node::with_data("rows");
    let kept = node.volumes.remove(VOLUME, false).await.unwrap().unwrap();
    assert!(kept.is_removed && node.report().await.volumes.is_empty());
    assert_eq!(node.volumes.inspect(VOLUME).await.unwrap().kept[0].id, kept.id);
    assert!(node.volumes.begin_restore("other", 1, &kept.id).await.is_err());
    node.volumes.begin_restore(VOLUME, 1, &kept.id).await.unwrap();
    node.commit(1, true).await.unwrap();
    assert!(node.kept().await.is_empty());
    assert_eq!(node.data(), "rows");

    node.keep("earlier", 1);
    node.write("other", "text");
    node.volumes.remove("other", false).await.unwrap();
    assert_eq!(node.volumes.remove(VOLUME, true).await.unwrap(), None);
    assert_eq!(node.kept().await, ["text"]);
    assert_eq!(node.names().len(), 1);
}

#[tokio::test]
async fn a_removal_that_fails_leaves_the_data_in_the_volume() {
    let node = Node::with_data("rows");
    fs::write(node.root.path().join(testing::REFUSE_REMOVALS), "").unwrap();
    assert!(node.volumes.remove(VOLUME, false).await.is_err());
    assert_eq!(node.data(), "rows");
    assert!(node.kept().await.is_empty());
}

#[tokio::test]
async fn data_expires_after_seven_days() {
    let node = Node::with_data("live");
    node.keep("six", 6);
    node.keep("seven", 7);
    assert_eq!(node.kept().await, ["six"]);
    assert_eq!(node.names().len(), 3, "the time of day may be wrong");
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(6 * 60 * 60)).await;
    tokio::time::resume();
    assert_eq!(node.kept().await, ["six"]);
    assert_eq!(node.names().len(), 2);
}

#[tokio::test]
async fn a_full_disk_loses_the_oldest_data_that_is_not_being_restored() {
    let node = Node::with_data("live");
    for (text, days) in [("one", 1), ("two", 2), ("three", 3), ("four", 4)] {
        node.keep(text, days);
    }
    let all = node.volumes.kept.list().await.unwrap();
    assert_eq!(node.volumes.kept.measure(&all).await.files, 4);
    node.volumes.begin_restore(VOLUME, 1, "four").await.unwrap();
    assert_eq!(node.volumes.kept.measure(&all).await.files, 3);
    let has_more_than_three_volumes =
        |folder: &Path| folder.join("../..").read_dir().map(|volumes| volumes.count() > 3);
    node.volumes.kept.delete_oldest_while(has_more_than_three_volumes).await;
    assert_eq!(node.kept().await, ["one", "four"]);
}

#[tokio::test]
async fn partly_deleted_data_cannot_be_restored() {
    let node = Node::with_data("live");
    node.keep("old", 1);
    folders::mark_deleted(&node.volumes.kept.list().await.unwrap()[0].folder).unwrap();
    assert!(node.volumes.begin_restore(VOLUME, 1, "old").await.is_err());
    assert!(node.kept().await.is_empty());
    assert_eq!(node.names(), [VOLUME]);
}

#[tokio::test]
async fn a_leftover_without_labels_is_deleted_and_similar_volumes_are_not() {
    let node = Node::with_data("live");
    let others = [VOLUME, "skep-kept-0123456789abcdef", "skep-kept-x", "skep-transfer-0123"];
    for name in others.into_iter().chain(["skep-transfer-0123456789abcdef"]) {
        node.write(name, "text");
    }
    assert_eq!(node.report().await.volumes.len(), others.len());
    assert_eq!(node.names(), others);
}
