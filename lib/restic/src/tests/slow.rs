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
    assert!(first.is_new && !again.is_new && first.access == again.access);
    assert_eq!(entries(&root.path().join("repository/keys")).len(), 1);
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
async fn each_worker_opens_only_its_repository_and_a_new_main_password_opens_all() {
    let Some((root, prepared)) = repository().await else { return };
    let main = Restic::new(prepared.access.clone());
    for (id, is_new) in [("a", true), ("b", true), ("a", false)] {
        assert_eq!(main.prepare_worker(id).await, Ok(is_new));
    }
    let (a, b) = (main.of_worker("a").await.unwrap(), main.of_worker("b").await.unwrap());
    for other in [&main, &b] {
        let access = ResticAccess { url: other.access().url.clone(), ..a.access().clone() };
        assert_eq!(Restic::new(access).probe().await, Err(ResticError::WrongPassword));
    }

    // A copy gives the other worker one snapshot, and is made once.
    let save = async |text: &str| {
        let tags = [TAG.to_owned(), text.to_owned()];
        a.save_bytes("host", &tags, "file", text.to_owned().into()).await.unwrap()
    };
    let (_, id) = (save("kept").await, save("moved").await);
    let copy = b.copy_from(&a, &id).await.unwrap();
    assert_eq!(b.copy_from(&a, &id).await.unwrap(), copy);
    assert_eq!(b.read(&copy, "file").try_collect::<Vec<_>>().await.unwrap().concat(), b"moved");

    let change = crate::call::Call::new(&["key", "passwd"], Duration::from_secs(120));
    main.run(&crate::call::Call { input: "another".into(), ..change }).await.unwrap();
    let main = Restic::new(ResticAccess { password: "another".into(), ..prepared.access });
    let listed = async || {
        let snapshots = main.all_snapshots(&["a", "b", "gone"].map(Into::into)).await.unwrap();
        Vec::from_iter(snapshots.into_iter().map(|snapshot| snapshot.worker_id))
    };
    assert_eq!(listed().await, ["a", "a", "b"]);

    // A worker's repository that no longer opens does not hide the others.
    fs::remove_file(&entries(&root.path().join("repository/worker-a/keys"))[0]).unwrap();
    assert_eq!(listed().await, ["b"]);
    assert!(matches!(main.prepare_worker("a").await, Err(ResticError::Damaged(_))));
}

#[tokio::test]
async fn a_folder_comes_back_unless_the_repository_is_damaged() {
    let Some((root, prepared)) = repository().await else { return };
    let restic = Restic::new(prepared.access).with_cache(root.path().join("cache"));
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
