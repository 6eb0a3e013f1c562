//! With the real restic, and a repository that opens quickly.

use std::{
    fs::{self, File},
    path::PathBuf,
    time::UNIX_EPOCH,
};

use aws_lc_rs::digest::{SHA256, digest};
use futures::TryStreamExt as _;
use serde_json::Value;
use skep_proto::skep::ResticAccess;
use skep_testkit::{
    restic::{damage_largest_pack, repository},
    small_disk::SmallDisk,
};
use tempfile::TempDir;

use crate::{Progress, Restic, ResticError, Save, Source, catalog::TAG, error::Done};

struct Repository {
    root: TempDir,
    restic: Restic,
}

impl Repository {
    fn new() -> Option<Repository> {
        let root = tempfile::tempdir().unwrap();
        Some(Repository { restic: Restic::new(repository(root.path())?), root })
    }

    fn folder(&self, name: &str) -> PathBuf {
        let path = self.root.path().join(name);
        fs::create_dir_all(&path).unwrap();
        path
    }

    /// Saves a folder `_data` with a new file, whose modification time is always the same.
    async fn save(&self, text: &str, source: Source, parent: Option<&str>) -> String {
        let path = self.folder("original/_data");
        fs::write(path.join("new"), text).unwrap();
        File::open(path.join("new")).unwrap().set_modified(UNIX_EPOCH).unwrap();
        fs::rename(path.join("new"), path.join("file")).unwrap();
        let save = Save { path: &path, source, host: "host", tags: &[TAG.into()], parent };
        self.restic.save_folder(&save, &Progress::default()).await.unwrap().snapshot_id
    }

    async fn read(&self, id: &str) -> Done<Vec<u8>> {
        Ok(self.restic.read(id, "_data/file").try_collect::<Vec<_>>().await?.concat())
    }

    async fn restore(&self, id: &str, folder: &str) -> Done {
        self.restic.restore(id, &self.folder(folder), &Progress::default()).await
    }

    fn key_ids(&self) -> Vec<String> {
        let entries = self.folder("keys").read_dir().unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    /// Adds a copy of a key for another owner, and returns its ID.
    fn add_key(&self, user: &str, host: &str) -> String {
        let ids = self.key_ids();
        let original = fs::read(self.folder("keys").join(&ids[0])).unwrap();
        let mut key: Value = serde_json::from_slice(&original).unwrap();
        key["username"] = user.into();
        key["hostname"] = host.into();
        key["created"] = format!("202{}-01-01T00:00:00Z", ids.len()).into();
        let hash = digest(&SHA256, key.to_string().as_bytes());
        let id = String::from_iter(hash.as_ref().iter().map(|byte| format!("{byte:02x}")));
        fs::write(self.folder("keys").join(&id), key.to_string()).unwrap();
        id
    }
}

#[tokio::test]
async fn a_file_of_the_same_size_and_time_is_read_again_after_a_change() {
    let Some(repository) = Repository::new() else { return };
    let old = repository.save("old", Source::Live, None).await;
    for (text, source, parent, expected) in [
        ("one", Source::Live, Some(&*old), b"one"),
        ("two", Source::Copy, None, b"two"),
        ("six", Source::Copy, Some("11111111"), b"six"),
        ("ten", Source::Copy, Some(&old), b"ten"),
    ] {
        let id = repository.save(text, source, parent).await;
        assert_eq!(repository.read(&id).await.unwrap(), expected, "{text}");
    }
}

#[tokio::test]
async fn a_restore_needs_its_folder_in_the_snapshot_and_writes_no_other() {
    let Some(repository) = Repository::new() else { return };
    let id = repository.save("data", Source::Live, None).await;
    repository.restore(&id, "copy/other").await.unwrap_err();
    assert!(!repository.folder("copy").join("_data").exists());
    repository.restore(&id, "copy/_data").await.unwrap();
    assert_eq!(fs::read(repository.folder("copy").join("_data/file")).unwrap(), b"data");
}

#[tokio::test]
async fn damaged_data_is_an_error_of_each_command_that_reads_it() {
    let Some(repository) = Repository::new() else { return };
    let id = repository.save(&"data".repeat(10_000), Source::Live, None).await;
    repository.restic.check(None).await.unwrap();
    damage_largest_pack(repository.root.path());
    for result in [
        repository.restore(&id, "copy/_data").await,
        repository.read(&id).await.map(drop),
        repository.restic.check(None).await,
    ] {
        assert!(matches!(result, Err(ResticError::Damaged(_))), "{result:?}");
    }
}

#[tokio::test]
async fn only_the_named_snapshot_is_forgotten() {
    let Some(repository) = Repository::new() else { return };
    let kept = repository.save("kept", Source::Live, None).await;
    let other = repository.save("other", Source::Live, None).await;
    repository.restic.forget(&["--keep-last=1".into()]).await.unwrap_err();
    repository.restic.forget(&[other]).await.unwrap();
    let listed = repository.restic.snapshots().await.unwrap();
    assert_eq!(Vec::from_iter(listed.into_iter().map(|snapshot| snapshot.id)), [kept]);
}

#[tokio::test]
async fn only_the_keys_that_all_nodes_got_are_removed() {
    let Some(repository) = Repository::new() else { return };
    let key_id = repository.key_ids().remove(0);
    let mut kept = [key_id.clone(), repository.add_key("zoe", "laptop")];
    repository.add_key("skep", "nodes");
    repository.add_key("skep", "nodes");
    let restic = Restic::new(ResticAccess { key_id, ..repository.restic.access().clone() });
    assert!(restic.prepare().await.unwrap().has_shared_key);

    restic.remove_shared_keys().await.unwrap();

    let mut left = repository.key_ids();
    left.sort();
    kept.sort();
    assert_eq!(left, kept);
    assert!(!restic.prepare().await.unwrap().has_shared_key);
}

#[tokio::test]
async fn a_key_that_could_not_be_removed_is_an_error() {
    let Some(repository) = Repository::new() else { return };
    let old = repository.add_key("skep", "nodes");
    // restic does not remove the key with which it has opened the repository.
    let access = ResticAccess { key_id: old, ..repository.restic.access().clone() };
    let error = Restic::new(access).remove_shared_keys().await.unwrap_err();
    assert!(error.to_string().contains("refusing to remove"), "{error}");
}

#[tokio::test]
async fn no_repository_of_a_worker_is_made_on_a_share_that_is_not_mounted() {
    let Some(repository) = Repository::new() else { return };
    repository.restic.of_worker("a").await.unwrap();
    fs::remove_dir_all(repository.root.path()).unwrap();
    assert_eq!(repository.restic.prepare_worker("a").await, Err(ResticError::NoRepository));
    assert!(!repository.root.path().exists());
}

#[tokio::test]
async fn the_id_of_a_worker_cannot_name_another_folder() {
    let Some(repository) = Repository::new() else { return };
    assert!(repository.restic.of_worker("a/../b").await.is_err());
}

#[tokio::test]
async fn a_cleanup_fails_if_a_snapshot_cannot_be_removed() {
    let Some(repository) = Repository::new() else { return };
    let Some(disk) = SmallDisk::mount(&repository.folder("snapshots")) else { return };
    let id = repository.save("data", Source::Live, None).await;
    disk.make_read_only();
    repository.restic.forget(&[]).await.unwrap();
    repository.restic.forget(&[id]).await.unwrap_err();
}
