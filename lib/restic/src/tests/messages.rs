//! The lines are those of restic 0.14 and 0.18, with shorter IDs and paths.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus, sync::Arc};

use crate::{ResticError, error::Done, messages::Messages};

fn result(code: i32, stderr: &str, is_live: bool) -> Done {
    let mut messages = Messages::new(Arc::default(), is_live.then(|| "/nonexistent".into()));
    stderr.lines().try_for_each(|line| messages.add(line))?;
    messages.result(ExitStatus::from_raw(code << 8))
}

#[test]
fn each_failure_gets_its_cause() {
    for (stderr, expected) in [
        ("Fatal: unable to open config file: Lstat: file does not exist", "there is no restic"),
        (
            "Stat(<config/>) returned error, retrying after 1s: Stat: The specified bucket does not exist",
            "there is no restic",
        ),
        (
            "Fatal: unable to open config file: Stat: The Access Key Id you provided does not exist in our records.\nIs there a repository at the following location?",
            "access to the repository is denied (The Access Key Id",
        ),
        (
            "Fatal: unable to open config file: Stat: dial tcp 10.0.0.1:9000: connect: connection refused",
            "cannot reach the repository (dial tcp",
        ),
        (
            "subprocess ssh: me@host: Permission denied (publickey).\nFatal: unable to open repository at sftp:host:r: unable to start the sftp session, error: EOF",
            "access to the repository is denied (me@host",
        ),
        (
            r#"{"message_type":"exit_error","code":11,"message":"unable to create lock in backend: repository is already locked by PID 7 on n1\nlock was created"}"#,
            "the repository is locked (by PID 7 on n1)",
        ),
        (
            "Fatal: unable to save snapshot: write /r/data/fc: no space left on device",
            "the repository is full",
        ),
        (
            "ignoring error for /_data/a: write _data/a: no space left on device\nFatal: There were 1 errors",
            "restic has failed: /_data/a: write",
        ),
        ("pack 8f: does not exist\nFatal: repository contains errors", "the repository is damaged"),
        (
            "Load(<data/8f>, 0, 0) returned error, retrying after 1s: 503\nFatal: repository contains errors",
            "restic has failed: 503",
        ),
        (
            "Fatal: failed to find snapshot: failed to load snapshot 11: The specified key does not exist.",
            "the repository does not have this snapshot",
        ),
    ] {
        let error = result(1, stderr, false).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{stderr}: {error}");
    }
}

#[test]
fn a_repository_that_is_down_is_not_retried_for_long() {
    let line = "Stat(<config/>) returned error, retrying after 1.2s: Stat: connection refused\n";
    assert_eq!(result(0, &line.repeat(3), false), Ok(()));
    let error = ResticError::Unreachable("connection refused".into());
    assert_eq!(result(0, &line.repeat(4), false), Err(error));
}

#[test]
fn only_a_live_folder_may_lose_files_and_only_deleted_ones() {
    let line = |error: &str| {
        format!(r#"{{"message_type":"error","error":{error},"during":"archival","item":"a"}}"#)
    };
    for error in ["{}", r#"{"Err":2}"#, r#"{"message":"lstat a: no such file or directory"}"#] {
        assert_eq!(result(3, &line(error), true), Ok(()));
        assert!(result(3, &line(error), false).is_err());
    }
    let stderr = [line("{}"), line(r#"{"Err":5}"#)].join("\n");
    assert!(result(3, &stderr, true).unwrap_err().to_string().contains("a: Input/output error"));
    assert!(result(3, "", true).is_err());
}

#[test]
fn a_list_fails_if_a_snapshot_could_not_be_downloaded() {
    let list = |cause: &str| result(0, &format!("could not load snapshot 58: {cause}"), false);
    assert!(list("connection reset by peer").is_err());
    assert_eq!(list("load <snapshot/58>: invalid data returned"), Ok(()));
    assert_eq!(list("open /r/snapshots/58: no such file or directory"), Ok(()));
}

#[test]
fn a_lock_that_another_machine_has_removed_is_no_cause() {
    let retry = "Load(<lock/7a>, 0, 0) returned error, retrying after 1s: The specified key does not exist.";
    let mut messages = Messages::new(Arc::default(), None);
    messages.add(retry).unwrap();
    assert!(messages.awaits_removed_lock());
    let check = result(1, &format!("{retry}\nFatal: repository contains errors"), false);
    assert!(matches!(check, Err(ResticError::Damaged(_))), "{check:?}");
}

#[test]
fn what_restic_has_left_out_is_an_error_despite_its_exit_code() {
    let vanished = r#"{"message_type":"error","error":{"Err":2},"item":"a"}"#;
    let unread = |item: &str| format!(r#"{{"message_type":"error","error":{{}},"item":"{item}"}}"#);
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    assert_eq!(result(0, "a remark", true), Ok(()));
    for (code, stderr) in [
        (0, "ignoring error for /_data/a: operation not permitted"),
        (0, "Ignoring \"58\": connection reset by peer"),
        (0, "unable to remove <snapshot/58> from the repository"),
        (1, vanished),
        (3, &unread(path)),
        (3, &unread(&format!("{path}/a"))),
    ] {
        assert!(result(code, stderr, true).is_err(), "{stderr}");
    }
}

#[test]
fn an_unknown_failure_does_not_mean_that_something_is_missing() {
    for stderr in [
        "Fatal: unable to open config file: Stat: 500",
        "Fatal: failed to load snapshot 11: 500",
        "Fatal: open /cache: no such file or directory",
    ] {
        assert!(matches!(result(1, stderr, false), Err(ResticError::Failed(_))), "{stderr}");
    }
}

#[test]
fn a_cause_has_no_secret() {
    let url = "rest:https://me:hunter2@host/";
    let access = skep_proto::skep::ResticAccess { url: url.into(), ..Default::default() };
    let mut messages = Messages::new(Arc::new(access), None);
    messages.add(&format!("Fatal: \x1b{url}")).unwrap();
    let error = messages.result(ExitStatus::from_raw(1 << 8)).unwrap_err();
    assert_eq!(error.to_string(), "restic has failed: rest:https://me:***@host/");
}

#[test]
fn old_versions_have_the_words_of_each_storage_for_a_missing_repository() {
    for cause in ["conn.Object: Object Not Found", "Stat: b2_download_file_by_name: 404: "] {
        let stderr = format!("Fatal: unable to open config file: {cause}");
        assert_eq!(result(1, &stderr, false), Err(ResticError::NoRepository));
    }
}

#[test]
fn only_the_labels_of_selinux_may_fail_in_a_restore() {
    let label =
        "ignoring error for /_data/a: xattr.LRemove /_data/a security.selinux: permission denied";
    let other = "ignoring error for /_data/b: xattr.LSet /_data/b user.a: permission denied";
    let with = |lines: &[&str]| {
        result(1, &format!("{}\nFatal: There were 2 errors", lines.join("\n")), false)
    };
    assert_eq!(with(&[label, label]), Ok(()));
    with(&[label, other]).unwrap_err();
}

#[test]
fn a_refused_deletion_and_a_missing_pack_have_their_own_causes() {
    for stderr in [
        "Remove(<snapshot/8f>) returned error, retrying after 1s: blob not removed, server response: 403 Forbidden (403)",
        "unable to remove snapshot/8f from the repository",
    ] {
        assert!(matches!(result(0, stderr, false), Err(ResticError::AppendOnly(_))), "{stderr}");
    }
    let stderr = "ignoring error for /_data/a: ReadFull(<data/8f>): open /r/data/8f: no such file or directory\nFatal: There were 1 errors";
    assert!(matches!(result(1, stderr, false), Err(ResticError::Damaged(_))));
}
