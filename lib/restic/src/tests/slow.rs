//! With the real restic. Each of its commands takes half a second.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use bytes::Bytes;
use futures::TryStreamExt as _;
use skep_proto::skep::{ResticAccess, ResticProgress};
use skep_testkit::requirements::{missing_programs, skipped};
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    time::{sleep, timeout},
};

use crate::{
    Prepared, Progress, Restic, ResticError, Save, Source, catalog::TAG, host_name::HostName,
};

async fn repository() -> Option<(TempDir, Prepared)> {
    if skipped(missing_programs("tests of repositories", &["restic"])) {
        return None;
    }
    let root = tempfile::tempdir().unwrap();
    let url = root.path().join("repository").display().to_string();
    let restic = Restic::new(ResticAccess { url, password: "secret".into(), ..Default::default() });
    assert_eq!(restic.probe().await, Err(ResticError::NoRepository));
    Some((root, restic.prepare().await.unwrap()))
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    folder.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect()
}

async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap();
}

#[tokio::test]
async fn a_repository_is_prepared_once_and_keeps_a_file_until_it_is_forgotten() {
    let Some((root, first)) = repository().await else { return };
    let restic = Restic::new(first.access.clone());
    let again = restic.prepare().await.unwrap();
    assert!(first.is_new && !again.is_new && first.node_access == again.node_access);
    assert_ne!(first.access.key_id, first.node_access.key_id);
    assert_eq!(entries(&root.path().join("repository/keys")).len(), 2);
    let wrong = Restic::new(ResticAccess { password: "wrong".into(), ..first.access });
    assert_eq!(wrong.prepare().await.unwrap_err(), ResticError::WrongPassword);

    // The content is larger than a pipe's buffer.
    let (tags, content) = ([TAG.to_owned(), "a=1".to_owned()], Bytes::from(vec![7_u8; 1 << 20]));
    let id = restic.save_bytes("host", &tags, "file", content.clone()).await.unwrap();
    let listed = restic.snapshots().await.unwrap();
    assert!(listed[0].id == id && listed[0].hostname == "host" && listed[0].tags == tags);
    let read = || restic.read(&id, "file").try_collect::<Vec<Bytes>>();
    assert!(read().await.unwrap().concat() == content);
    restic.forget(std::slice::from_ref(&id)).await.unwrap();
    assert_eq!(read().await, Err(ResticError::NoSnapshot));
}

#[tokio::test]
async fn a_new_password_ends_the_key_of_the_nodes() {
    let Some((_root, old)) = repository().await else { return };
    let change = crate::call::Call::new(&["key", "passwd"], Duration::from_secs(120));
    let input = "another".to_owned().into();
    Restic::new(old.access.clone()).run(&crate::call::Call { input, ..change }).await.unwrap();
    let access = ResticAccess { password: "another".into(), key_id: String::new(), ..old.access };
    let new = Restic::new(access).prepare().await.unwrap();
    let old_nodes = Restic::new(old.node_access.clone());
    assert_eq!(old_nodes.probe().await, Ok(()));
    let (current_id, old_id) = (&new.node_access.key_id, &old.node_access.key_id);
    Restic::new(new.access).remove_node_keys(current_id, old_id).await.unwrap();
    assert_eq!(old_nodes.probe().await, Err(ResticError::WrongPassword));
    assert_eq!(Restic::new(new.node_access).probe().await, Ok(()));
}

#[tokio::test]
async fn a_folder_comes_back_unless_the_repository_is_damaged() {
    let Some((root, prepared)) = repository().await else { return };
    let restic = Restic::new(prepared.node_access).with_cache(root.path().join("cache"));
    let [original, copy, other] = ["a/_data", "b/_data", "c/other"].map(|it| root.path().join(it));
    for folder in [&original.join("empty"), &copy, &other] {
        fs::create_dir_all(folder).unwrap();
    }
    fs::write(original.join("file"), "content").unwrap();
    fs::set_permissions(&original, Permissions::from_mode(0o710)).unwrap();
    let (progress, gone) = (Progress::new(ResticProgress::default()), "1".repeat(64));
    let parent = Some(gone.as_str());
    let save = Save { path: &original, source: Source::Live, host: "host", tags: &[], parent };
    let saved = restic.save_folder(&save, &progress).await.unwrap();
    assert_eq!((saved.snapshot_id.len(), saved.files, saved.total_bytes), (64, 1, 7));

    assert!(restic.stored_size(&saved.snapshot_id).await.unwrap() > 0);
    assert_eq!(restic.full_size(&saved.snapshot_id).await.unwrap(), 7);
    restic.restore(&saved.snapshot_id, &copy, &progress).await.unwrap();
    assert_eq!(fs::read_to_string(copy.join("file")).unwrap(), "content");
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o710);
    assert!(copy.join("empty").is_dir());
    assert!(restic.restore(&saved.snapshot_id, &other, &progress).await.is_err());
    assert_eq!(entries(&root.path().join("c")), [other]);

    for pack in entries(&root.path().join("repository/data")).iter().flat_map(|it| entries(it)) {
        let mut content = fs::read(&pack).unwrap();
        content[20] ^= 1;
        fs::remove_file(&pack).unwrap();
        fs::write(&pack, content).unwrap();
    }
    let checked = restic.check(None).await;
    assert!(matches!(checked, Err(ResticError::Damaged(_))), "{checked:?}");
}

#[tokio::test]
async fn a_command_that_is_dropped_removes_its_lock() {
    let Some((root, prepared)) = repository().await else { return };
    let (restic, path) = (Restic::new(prepared.access), root.path().join("zeros"));
    fs::File::create(&path).unwrap().set_len(1 << 40).unwrap();
    let save = Save { path: &path, source: Source::Copy, host: "host", tags: &[], parent: None };
    let progress = Progress::new(ResticProgress::default());
    let checking = async {
        until(|| progress.borrow().done_bytes > 0).await;
        assert_eq!(restic.check(Some((1, 4))).await, Ok(()));
        restic.forget(&[]).await
    };
    tokio::select! {
        saved = restic.save_folder(&save, &progress) => panic!("{saved:?}"),
        checked = checking => assert!(matches!(checked, Err(ResticError::Locked(_))), "{checked:?}"),
    }
    until(|| entries(&root.path().join("repository/locks")).is_empty()).await;
}

#[tokio::test]
async fn of_two_dead_processes_on_this_machine_only_ours_loses_its_lock() {
    let Some((root, prepared)) = repository().await else { return };
    if skipped(crate::host_name::boot().is_none().then(|| "own host names need root".to_owned())) {
        return;
    }
    let path = root.path().join("zeros");
    fs::File::create(&path).unwrap().set_len(1 << 40).unwrap();
    let locks = || entries(&root.path().join("repository/locks")).len();
    let restic = Restic::new(prepared.access);
    for host_name in [restic.host_name(), HostName::OfMachine] {
        let (mut command, _files) = restic.command().unwrap();
        command.args(["backup", "--json"]).arg(&path).stdout(Stdio::piped());
        let mut child = crate::host_name::spawn(&mut command, &host_name).unwrap();
        // restic reports progress only once it holds its lock.
        child.stdout.as_mut().unwrap().read_u8().await.unwrap();
        child.kill().await.unwrap();
        let result = restic.forget(&[]).await;
        let is_ours = host_name != HostName::OfMachine;
        assert_eq!((result.is_ok(), locks()), (is_ours, usize::from(!is_ours)), "{result:?}");
    }
}

#[tokio::test]
async fn unlock_under_the_name_of_a_dead_machine_sees_none_of_our_processes() {
    if skipped(crate::host_name::boot().is_none().then(|| "own host names need root".to_owned())) {
        return;
    }
    let mut command = tokio::process::Command::new("sh");
    command.args(["-c", "echo $(uname -n) $$"]).stdout(Stdio::piped());
    let child = crate::host_name::spawn(&mut command, &HostName::OfDeadMachine("skep-a".into()));
    assert_eq!(child.unwrap().wait_with_output().await.unwrap().stdout, b"skep-a 1\n");
    assert_ne!(crate::host_name::of_machine(), "skep-a");
}
