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
async fn the_keys_of_operators_and_those_that_nodes_may_need_are_not_removed() {
    // Another version of restic may have listed the stored IDs, with another length.
    for (has_second_operator, digits) in [(false, 8), (false, 64), (true, 8), (true, 64)] {
        let Some(repository) = Repository::new() else { return };
        let key_id = repository.key_ids().remove(0);
        let mut keys = Vec::from_iter((0..4).map(|_| repository.add_key("skep", "nodes")));
        keys.sort();
        let old = keys.remove(1);
        if has_second_operator {
            keys.push(repository.add_key("zoe", "laptop"));
        } else {
            keys.truncate(1);
        }
        keys.push(key_id.clone());
        let access = ResticAccess { key_id, ..ResticAccess::clone(&repository.restic.access) };
        Restic::new(access).remove_node_keys(&keys[0][..digits], &old[..digits]).await.unwrap();
        let mut left = repository.key_ids();
        left.sort();
        keys.sort();
        assert_eq!(left, keys);
    }
}

#[tokio::test]
async fn a_key_that_could_not_be_removed_is_an_error() {
    let Some(repository) = Repository::new() else { return };
    let old = repository.add_key("skep", "nodes");
    // restic does not remove the key with which it has opened the repository.
    let access =
        ResticAccess { key_id: old.clone(), ..ResticAccess::clone(&repository.restic.access) };
    let error = Restic::new(access).remove_node_keys("", &old).await.unwrap_err();
    assert!(error.to_string().contains("refusing to remove"), "{error}");
}

#[tokio::test]
async fn the_nodes_get_neither_the_password_nor_the_key_of_the_operator() {
    let Some(repository) = Repository::new() else { return };
    let prepared = repository.restic.prepare().await.unwrap();
    assert!(!prepared.node_access.password.contains(&prepared.access.password));
    let again = repository.restic.prepare().await.unwrap();
    assert_ne!(again.node_access.key_id, again.access.key_id);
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
