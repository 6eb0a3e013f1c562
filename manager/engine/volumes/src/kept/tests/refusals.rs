//! Tests the cases in which a node refuses to replace or delete data.

use std::time::Duration;

use serde_json::json;
use skep_proto::skep::{DataMark, found_paths};
use skep_testkit::small_disk::SmallDisk;
use tonic::Code;

use super::*;
use crate::transfers::{Incoming, TEMPORARY_LABEL, Transfers, is_temporary};

/// The volume with the data that was kept a day ago.
const KEPT: &str = "skep-kept-0000000000000001";

impl Node {
    fn add_user(&self, description: &str, volume: &str) {
        testing::add_container(self.root.path(), description, json!({ "Name": volume }));
    }
}

#[tokio::test]
async fn no_data_is_exchanged_under_a_running_container() {
    for (user, volume, expected) in [
        ("running task", VOLUME, "live"),
        ("paused container", VOLUME, "live"),
        ("restarting container", VOLUME, "live"),
        ("running container", KEPT, "live"),
        ("exited container", VOLUME, "old"),
        ("running task", "other", "old"),
    ] {
        let node = Node::with_data("live");
        node.keep("old", 1);
        node.volumes.begin_restore(VOLUME, 1, "old").await.unwrap();
        node.add_user(user, volume);
        let result = node.commit(1, true).await;
        assert_eq!(node.data(), expected, "{user} on {volume}: {result:?}");
    }
}

#[tokio::test]
async fn no_host_path_is_replaced_while_a_container_can_write_into_it() {
    for (source, is_writable, expected) in [
        ("media", true, "live"),
        ("media/photos", true, "live"),
        ("media", false, "old"),
        ("media2", true, "old"),
    ] {
        let node = Node::with_data("live");
        let root = node.root.path().canonicalize().unwrap();
        let path = root.join("media");
        fs::rename(node.folder(VOLUME), &path).unwrap();
        let name = format!("web:{}", path.display());
        let mut staged = node.volumes.stage(&path).await.unwrap();
        staged.data = Some(node.write("download", "old"));
        let transfer = node.volumes.transfers.lock().get_or_begin(&name, 1);
        *transfer.incoming.lock().await = Incoming::Staged(staged.into());
        let mount = json!({ "Source": root.join(source), "RW": is_writable });
        testing::add_container(&root, "running task", mount);
        for attempt in ["first", "repeated"] {
            let result = node.volumes.commit(&VolumeCommand::new(Action::Commit, &name, 1)).await;
            let found = (result.is_ok(), content(&path));
            assert_eq!(found, (expected == "old", expected.into()), "{source}, {attempt}");
        }
    }
}

#[tokio::test]
async fn a_removal_takes_only_the_containers_of_ended_tasks_along() {
    for (user, stays) in
        [("exited task", false), ("running task", true), ("exited container", true)]
    {
        let node = Node::with_data("live");
        node.add_user(user, VOLUME);
        let is_refused = node.volumes.remove(VOLUME, true).await.is_err();
        let has_container = node.root.path().join(testing::CONTAINER).exists();
        assert_eq!([is_refused, has_container, node.data() == "live"], [stays; 3], "{user}");
    }
}

#[tokio::test]
async fn kept_data_that_a_container_mounts_is_not_deleted() {
    let node = Node::with_data("live");
    node.keep("old", 1);
    node.add_user("exited container", KEPT);
    node.volumes.kept.purge(VOLUME).await.unwrap_err();
    assert_eq!(node.kept().await, ["old"]);
}

#[tokio::test]
async fn a_kept_volume_that_was_listed_before_it_got_its_data_is_not_deleted() {
    let node = Node::with_data("live");
    node.write(KEPT, "");
    let leftovers = node.volumes.kept.list().await.unwrap();
    node.keep("old", 1);
    node.volumes.kept.delete_expired(leftovers).await;
    assert_eq!(node.kept().await, ["old"]);
}

#[tokio::test]
async fn kept_data_makes_room_only_on_a_full_disk() {
    let node = Node::with_data("");
    let Some(disk) = SmallDisk::mount(&node.root.path().join("volumes")) else { return };
    node.keep("old", 1);
    node.volumes.kept.make_room().await;
    assert_eq!(content(&node.folder(KEPT)), "old");
    disk.fill();
    node.volumes.kept.make_room().await;
    assert!(!node.folder(KEPT).exists());
}

#[tokio::test]
async fn kept_data_replaces_other_data_only_on_request() {
    let node = Node::with_data("live");
    node.keep("old", 1);
    node.volumes.begin_restore(VOLUME, 1, "old").await.unwrap();
    node.commit(1, false).await.unwrap_err();
    assert_eq!(node.data(), "live");
}

#[tokio::test]
async fn a_volume_whose_folder_is_a_link_is_not_replaced() {
    let node = Node::with_data("live");
    let moved = node.root.path().join("moved");
    fs::rename(node.folder(VOLUME), &moved).unwrap();
    std::os::unix::fs::symlink(moved, node.folder(VOLUME)).unwrap();
    node.upload("new").await;
    node.commit(1, true).await.unwrap_err();
    assert_eq!(node.data(), "live");
}

#[tokio::test]
async fn a_transfer_that_was_replaced_or_has_no_data_is_not_committed() {
    let (replaced, without_data) = (1, 2);
    for (id, refuse_if_lost, code) in [
        (replaced, false, Code::Unavailable),
        (replaced, true, Code::FailedPrecondition),
        (without_data, false, Code::Unavailable),
        (without_data, true, Code::FailedPrecondition),
    ] {
        let node = Node::with_data("live");
        node.upload("new").await;
        node.volumes.transfers.lock().get_or_begin(VOLUME, without_data);
        let commit = VolumeCommand::new(Action::Commit, VOLUME, id);
        let commit = VolumeCommand { refuse_if_lost, may_replace: true, ..commit };
        let status = node.volumes.commit(&commit).await.unwrap_err();
        assert_eq!((status.code(), node.data().as_str()), (code, "live"), "{commit:?}");
    }
}

#[tokio::test]
async fn the_cleanup_leaves_an_empty_volume() {
    let node = Node::with_data("");
    node.report().await;
    assert_eq!(node.names(), [VOLUME]);
}

#[tokio::test]
async fn an_empty_volume_is_filled_without_a_request_to_replace_it() {
    let node = Node::with_data("");
    node.upload("new").await;
    node.commit(1, false).await.unwrap();
    assert_eq!(node.data(), "new");
}

#[tokio::test]
async fn a_removal_keeps_nothing_of_an_empty_volume_or_on_a_full_disk() {
    let node = Node::with_data("");
    assert_eq!(node.volumes.remove(VOLUME, false).await.unwrap(), None);
    let Some(disk) = SmallDisk::mount(&node.root.path().join("volumes")) else { return };
    node.write(VOLUME, "live");
    disk.fill();
    assert_eq!(node.volumes.remove(VOLUME, false).await.unwrap(), None);
}

#[tokio::test]
async fn the_managers_learn_which_containers_are_in_the_way() {
    for (user, running_others, stopped_others, uses_old_copy) in [
        ("running task", 0, 0, true),
        ("exited task", 0, 0, false),
        ("running container", 1, 0, true),
        ("exited container", 0, 1, false),
    ] {
        let node = Node::with_data("live");
        node.add_user(user, VOLUME);
        let mark = Some(DataMark { is_old: true, ..Default::default() });
        let command = VolumeCommand { mark, ..VolumeCommand::new(Action::Mark, VOLUME, 0) };
        node.volumes.mark(&command).await.unwrap();
        let facts = node.volumes.inspect(VOLUME).await.unwrap();
        let is_in_use = node.volumes.identify(VOLUME).await.unwrap().is_in_use;
        let found = (facts.other_containers.len(), facts.stopped_containers.len(), is_in_use);
        assert_eq!(found, (running_others, stopped_others, uses_old_copy), "{user}");
    }
}

#[tokio::test]
async fn the_commit_of_a_host_path_fails_without_its_download() {
    let node = Node::with_data("live");
    let transfer = node.volumes.transfers.lock().get_or_begin(VOLUME, 1);
    node.volumes.commit_path(transfer, 1).await.unwrap_err();
}

#[tokio::test]
async fn a_mounted_disk_counts_as_missing_during_its_restore() {
    let node = Node::with_data("");
    let path = node.root.path().canonicalize().unwrap().join("media");
    let Some(_disk) = SmallDisk::mount(&path) else { return };
    let find = || node.volumes.find_paths(vec![path.display().to_string()]);
    assert_eq!(find().await.unwrap().states().next(), Some(found_paths::State::Empty));
    let _staged = node.volumes.stage(&path).await.unwrap();
    assert_eq!(find().await.unwrap().states().next(), Some(found_paths::State::Missing));
}

#[tokio::test]
async fn the_cleanup_leaves_an_upload_that_awaits_its_commit() {
    let node = Node::with_data("live");
    let upload = node.upload("new").await;
    node.report().await;
    assert_eq!(content(&upload), "new");
}

#[tokio::test(start_paused = true)]
async fn a_transfer_without_a_running_command_ends_if_it_is_empty_or_an_hour_old() {
    for (has_data, has_command, minutes, stays) in [
        (true, false, 59, true),
        (true, false, 60, false),
        (false, false, 0, false),
        (false, true, 60, true),
    ] {
        let mut transfers = Transfers::default();
        let transfer = transfers.get_or_begin(VOLUME, 1);
        if has_data {
            *transfer.incoming.lock().await = Incoming::Dump("dump".into());
        }
        let _command = has_command.then_some(transfer);
        tokio::time::advance(Duration::from_secs(60 * minutes)).await;
        transfers.expire();
        assert_eq!(transfers.get(VOLUME, 1).is_ok(), stays, "{has_data} {has_command} {minutes}");
    }
}

#[test]
fn only_a_volume_that_a_transfer_has_created_counts_as_temporary() {
    let folder = tempfile::tempdir().unwrap();
    for (field, value, expected) in [
        ("Labels", json!({ TEMPORARY_LABEL: "data" }), true),
        ("Labels", json!({}), true),
        ("Labels", json!({ "owner": "me" }), false),
        ("Name", json!("skep-transfer-of-my-own-photos"), false),
        ("Driver", json!("plugin"), false),
        ("Options", json!({ "type": "nfs" }), false),
        ("Mountpoint", json!(folder.path().join("missing")), false),
    ] {
        let name = "skep-transfer-0123456789abcdef";
        let mut volume = json!({ "Name": name, "Driver": "local", "Mountpoint": folder.path() });
        volume[field] = value;
        let found = is_temporary(&serde_json::from_str(&volume.to_string()).unwrap());
        assert_eq!(found, expected, "{volume}");
    }
}

#[tokio::test]
async fn kept_data_is_deleted_when_another_program_fills_the_disk() {
    let node = Node::with_data("");
    let Some(disk) = SmallDisk::mount(&node.root.path().join("volumes")) else { return };
    node.keep("old", 1);
    assert_eq!(node.kept().await, ["old"]);
    disk.fill();
    let deleted = async {
        while node.folder(KEPT).exists() {
            tokio::task::yield_now().await;
        }
    };
    let mut watch = std::pin::pin!(node.volumes.kept.watch_room(|_| Box::pin(async { false })));
    assert!(futures::FutureExt::now_or_never(&mut watch).is_none());
    // Only the interval is skipped. Requests to the engine need the real time.
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(1)).await;
    tokio::time::resume();
    tokio::select! {
        () = watch => unreachable!(),
        result = tokio::time::timeout(Duration::from_secs(5), deleted) => result.unwrap(),
    }
}
