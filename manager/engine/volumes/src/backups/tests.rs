//! Backups and restores of the volume `data`, which has one file, with the real restic.

use std::{
    fs::{self, File},
    future::poll_fn,
    path::{Path, PathBuf},
    pin::pin,
    time::{Duration, UNIX_EPOCH},
};

use futures::TryStreamExt as _;
use skep_proto::skep::{DataMark, ResticAccess, ResticCommand, VolumeCommand};
use skep_restic::{Progress, Restic};
use skep_testkit::{
    restic::{damage_largest_pack, repository},
    small_disk::{FailingDisk, SmallDisk},
};
use tempfile::TempDir;
use tokio::{sync::watch, time::timeout};
use tonic::Code;

use super::{Done, local_folder};
use crate::{Volumes, marks, testing, transfers::Incoming};

const VOLUME: &str = "data";
const LIVE: u64 = 0;
const TRANSFER: u64 = 1;

struct Node {
    root: TempDir,
    access: ResticAccess,
    volumes: Volumes,
}

fn mark(generation: u64) -> DataMark {
    DataMark { id: "a".into(), generation, is_old: false }
}

/// Writes the file of a folder, always with the same modification time.
fn write(folder: &Path, text: &str) {
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join("file"), text).unwrap();
    let file = File::open(folder.join("file")).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_secs(1000)).unwrap();
}

fn remove(folder: &Path) {
    fs::rename(folder, folder.with_file_name("removed")).unwrap();
}

fn replace(folder: &Path) {
    remove(folder);
    fs::create_dir_all(folder).unwrap();
}

/// Injects the fault as soon as it is due. The engine runs on this thread, so it answers no
/// request in between.
async fn with_fault<T>(
    work: impl Future<Output = T>,
    is_due: impl Fn() -> bool,
    fault: impl FnOnce(),
) -> T {
    let mut work = pin!(work);
    let mut fault = Some(fault);
    poll_fn(|context| {
        let polled = work.as_mut().poll(context);
        assert!(polled.is_pending() || fault.is_none(), "the fault has missed the command");
        if let Some(fault) = fault.take_if(|_| is_due()) {
            fault();
        }
        polled
    })
    .await
}

impl Node {
    fn with_data(text: &str) -> Option<Node> {
        let root = tempfile::tempdir().unwrap();
        let access = repository(&root.path().join("repository"))?;
        let engine = testing::start(root.path());
        let volumes = Volumes::new(
            engine,
            |_| Box::pin(async { false }),
            root.path().to_owned(),
            watch::Sender::default(),
        );
        let node = Node { root, access, volumes };
        write(&node.folder(), text);
        marks::before_commit(&node.folder(), Some(&mark(2))).unwrap();
        Some(node)
    }

    fn folder(&self) -> PathBuf {
        testing::folder(self.root.path(), VOLUME)
    }

    fn temporary_folder(&self) -> PathBuf {
        let transfer = self.volumes.transfers.lock().get(VOLUME, TRANSFER).unwrap();
        testing::folder(self.root.path(), &transfer.temporary_name)
    }

    fn data(&self) -> String {
        fs::read_to_string(self.folder().join("file")).unwrap()
    }

    fn has_snapshot(&self) -> bool {
        Path::new(&self.access.url).join("snapshots").read_dir().unwrap().next().is_some()
    }

    fn command(&self, transfer_id: u64, snapshot_id: &str) -> VolumeCommand {
        let restic = ResticCommand {
            access: Some(self.access.clone()),
            host: "host".into(),
            snapshot_id: snapshot_id.into(),
            ..Default::default()
        };
        VolumeCommand {
            name: VOLUME.into(),
            transfer_id,
            expected_mark: Some(mark(2)),
            may_replace: true,
            restic: Some(restic),
            ..Default::default()
        }
    }

    async fn begin_copy(&self, text: &str) {
        self.volumes.begin(VOLUME, TRANSFER).await.unwrap();
        write(&self.temporary_folder(), text);
    }

    async fn set_incoming(&self, incoming: Incoming) {
        let transfer = self.volumes.transfers.lock().get(VOLUME, TRANSFER).unwrap();
        *transfer.incoming.lock().await = incoming;
    }

    async fn begin_dump(&self, text: &str) {
        self.begin_copy(text).await;
        self.set_incoming(Incoming::Dump(self.temporary_folder().join("file"))).await;
    }

    async fn save_with(&self, command: &VolumeCommand) -> Done<String> {
        Ok(self.volumes.save(command, &Progress::default()).await?.snapshot_id)
    }

    async fn save(&self, transfer_id: u64) -> Done<String> {
        self.save_with(&self.command(transfer_id, "")).await
    }

    /// Saves the transfer after a previous snapshot, and reads a file of the new one.
    async fn save_after(&self, previous: &str, path: &str) -> String {
        let command = self.command(TRANSFER, previous);
        let id = self.save_with(&command).await.unwrap();
        let parts = Restic::new(self.access.clone()).read(&id, path).try_collect::<Vec<_>>();
        String::from_utf8(parts.await.unwrap().concat()).unwrap()
    }

    async fn fetch(&self, id: &str) -> Done {
        self.volumes.fetch(&self.command(TRANSFER, id), &Progress::default()).await.map(drop)
    }

    async fn commit(&self) -> Done {
        self.volumes.commit(&self.command(TRANSFER, "")).await
    }
}

#[tokio::test]
async fn a_download_replaces_the_data_only_at_the_commit() {
    let Some(node) = Node::with_data("old") else { return };
    let id = node.save(LIVE).await.unwrap();
    write(&node.folder(), "new");
    node.fetch(&id).await.unwrap();
    assert_eq!(node.data(), "new");
    node.commit().await.unwrap();
    assert_eq!(node.data(), "old");
}

#[tokio::test]
async fn a_failed_download_cannot_replace_the_data() {
    let Some(node) = Node::with_data(&"old".repeat(10_000)) else { return };
    let id = node.save(LIVE).await.unwrap();
    write(&node.folder(), "new");
    node.fetch(&id).await.unwrap();

    damage_largest_pack(node.access.url.as_ref());
    let status = node.fetch(&id).await.unwrap_err();
    assert!(status.message().contains("damaged"), "{status}");
    node.commit().await.unwrap_err();
    assert_eq!(node.data(), "new");
}

#[tokio::test]
async fn a_snapshot_without_the_folder_cannot_empty_the_volume() {
    let Some(node) = Node::with_data("data") else { return };
    node.begin_dump("dump").await;
    let status = node.fetch(&node.save(TRANSFER).await.unwrap()).await.unwrap_err();
    assert_eq!(status.message(), "the snapshot has no folder _data");
    node.commit().await.unwrap_err();
    assert_eq!(node.data(), "data");
}

#[tokio::test]
async fn a_download_whose_volume_was_pruned_cannot_replace_the_data() {
    let Some(node) = Node::with_data("data") else { return };
    let id = node.save(LIVE).await.unwrap();
    let has_file = || node.temporary_folder().join("file").exists();
    let fetched = with_fault(node.fetch(&id), has_file, || replace(&node.temporary_folder())).await;
    assert_eq!(fetched.unwrap_err().code(), Code::Unavailable);
    node.commit().await.unwrap_err();
    assert_eq!(node.data(), "data");
}

#[tokio::test]
async fn a_snapshot_that_cannot_fit_is_not_downloaded() {
    let Some(node) = Node::with_data("data") else { return };
    let small = node.save(LIVE).await.unwrap();
    write(&node.folder(), &"data".repeat(100_000));
    let large = node.save(LIVE).await.unwrap();
    let Some(_disk) = SmallDisk::mount(&node.root.path().join("volumes")) else { return };
    for size_bytes in [0, 400_000] {
        let mut command = node.command(TRANSFER, &large);
        command.restic.as_mut().unwrap().size_bytes = size_bytes;
        let status = node.volumes.fetch(&command, &Progress::default()).await.unwrap_err();
        assert!(status.message().contains("the backup needs at least"), "{status}");
    }
    node.fetch(&small).await.unwrap();
}

#[tokio::test]
async fn a_snapshot_that_fits_only_compressed_deletes_no_kept_data() {
    let Some(node) = Node::with_data("data") else { return };
    let small = node.save(LIVE).await.unwrap();
    // The repository stores equal files once.
    for number in 0..50 {
        fs::write(node.folder().join(number.to_string()), "data".repeat(2500)).unwrap();
    }
    let large = node.save(LIVE).await.unwrap();
    let Some(_disk) = SmallDisk::mount(&node.root.path().join("volumes")) else { return };
    write(&node.folder(), "replaced");
    marks::before_commit(&node.folder(), Some(&mark(2))).unwrap();
    node.fetch(&small).await.unwrap();
    node.commit().await.unwrap();

    node.fetch(&large).await.unwrap_err();
    // The daemon does this each second.
    node.volumes.kept.make_room().await;
    assert_eq!(node.volumes.kept.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_download_fails_if_it_does_not_reach_the_disk() {
    let Some(node) = Node::with_data(&"data".repeat(10_000)) else { return };
    let id = node.save(LIVE).await.unwrap();
    let Some(disk) = FailingDisk::mount(&node.root.path().join("volumes")) else { return };
    disk.fail();
    let status = node.fetch(&id).await.unwrap_err();
    let downloaded = node.temporary_folder().join("file").metadata().map_or(0, |file| file.len());
    assert_eq!(downloaded, 40_000, "it has failed before the sync: {status}");
}

#[tokio::test(start_paused = true)]
async fn the_disk_watcher_returns_an_error_when_the_disk_is_full() {
    let Some(node) = Node::with_data("data") else { return };
    let folder = node.folder();
    let Some(disk) = SmallDisk::mount(&folder) else { return };
    let watch =
        |seconds| timeout(Duration::from_secs(seconds), node.volumes.until_disk_is_full(&folder));
    watch(1).await.unwrap_err();
    disk.fill();
    tokio::time::resume();
    assert_eq!(watch(60).await.unwrap().code(), Code::ResourceExhausted);
}

#[tokio::test]
async fn a_copied_file_of_the_same_size_and_time_is_read_again() {
    let Some(node) = Node::with_data("new") else { return };
    node.begin_copy("old").await;
    let previous = node.save(TRANSFER).await.unwrap();
    node.begin_copy("new").await;
    assert_eq!(node.save_after(&previous, "_data/file").await, "new");
}

#[tokio::test]
async fn a_dump_of_the_same_size_and_time_is_read_again() {
    let Some(node) = Node::with_data("data") else { return };
    node.begin_dump("old").await;
    let previous = node.save(TRANSFER).await.unwrap();
    node.begin_dump("new").await;
    assert_eq!(node.save_after(&previous, "file").await, "new");
}

#[tokio::test]
async fn only_the_pinned_data_is_uploaded() {
    let Some(node) = Node::with_data("data") else { return };
    write(&testing::folder(node.root.path(), "unmarked"), "data");
    for (name, generation) in
        [(VOLUME, Some(1)), (VOLUME, Some(3)), ("unmarked", Some(2)), ("unmarked", None)]
    {
        let expected_mark = generation.map(mark);
        let command = VolumeCommand { name: name.into(), expected_mark, ..node.command(LIVE, "") };
        let status = node.save_with(&command).await.unwrap_err();
        assert!(status.message().contains("its pinned data"), "{name} {generation:?}: {status}");
    }
    assert!(!node.has_snapshot());
    node.save(LIVE).await.unwrap();
}

#[tokio::test]
async fn a_copy_that_has_failed_is_not_uploaded() {
    let Some(node) = Node::with_data("data") else { return };
    node.begin_copy("da").await;
    node.set_incoming(Incoming::None).await;
    assert_eq!(node.save(TRANSFER).await.unwrap_err().code(), Code::Unavailable);
    assert!(!node.has_snapshot());
}

#[tokio::test]
async fn a_backup_fails_if_its_folder_was_exchanged_during_the_upload() {
    let mark_again: fn(&Path) = |folder| marks::before_commit(folder, Some(&mark(3))).unwrap();
    for (transfer_id, fault, cause) in [
        (LIVE, mark_again, "its pinned data"),
        (LIVE, remove, "removed or replaced"),
        (LIVE, replace, "removed or replaced"),
        (TRANSFER, remove, "interrupted"),
        (TRANSFER, replace, "interrupted"),
    ] {
        let Some(node) = Node::with_data("data") else { return };
        node.begin_copy("data").await;
        let folder = if transfer_id == LIVE { node.folder() } else { node.temporary_folder() };
        let saved = with_fault(node.save(transfer_id), || node.has_snapshot(), || fault(&folder));
        let status = saved.await.unwrap_err();
        assert!(status.message().contains(cause), "{status}");
    }
}

#[tokio::test]
async fn a_download_replaces_a_host_path_only_if_it_has_succeeded() {
    let Some(node) = Node::with_data("saved") else { return };
    let path = node.root.path().canonicalize().unwrap().join("media");
    write(&path, "live");
    let data = || fs::read_to_string(path.join("file")).unwrap();
    for (id, expected) in [("0".repeat(64), "live"), (node.save(LIVE).await.unwrap(), "saved")] {
        let command = VolumeCommand {
            name: format!("web:{}", path.display()),
            ..node.command(TRANSFER, &id)
        };
        let fetched = node.volumes.fetch(&command, &Progress::default()).await;
        assert_eq!(data(), "live");
        let committed = node.volumes.commit(&command).await;
        assert_eq!(data(), expected, "{fetched:?}, {committed:?}");
    }
}

#[test]
fn a_remote_repository_is_not_looked_for_on_the_disks_of_the_node() {
    for (url, folder) in [
        ("/mnt/backups", Some("/mnt/backups")),
        ("local:/mnt/backups", Some("/mnt/backups")),
        ("sftp:host:/backups", None),
    ] {
        assert_eq!(local_folder(url), folder.map(PathBuf::from), "{url}");
    }
}
