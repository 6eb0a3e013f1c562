//! The command line of restic. None is run.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

use skep_proto::skep::ResticAccess;

use crate::{Restic, call::checked_id};

fn access(url: &str) -> ResticAccess {
    ResticAccess { url: url.into(), password: "hunter2".into(), ..Default::default() }
}

#[test]
fn a_node_checks_the_access_that_it_is_sent() {
    let with_value = |value: &str| ResticAccess {
        environment: [("AWS_REGION".into(), value.into())].into(),
        ..access("/srv")
    };
    assert!(Restic::new(with_value("a")).command().is_ok());
    for wrong in [
        access("rclone:remote:path"),
        access("s3:key:hunter2@host/bucket"),
        ResticAccess { password: String::new(), ..access("/srv") },
        ResticAccess { password: "a\nb".into(), ..access("/srv") },
        with_value("a\nb"),
    ] {
        assert!(Restic::new(wrong).command().is_err());
    }
}

#[test]
fn keys_and_certificates_are_in_private_files_until_restic_ends() {
    let access = ResticAccess {
        ssh_key: "key".into(),
        ssh_known_hosts: "hosts".into(),
        ca_certificates: "ca".into(),
        ..access("sftp:host:path")
    };
    let (command, files) = Restic::new(access).command().unwrap();
    let line =
        Vec::from_iter(command.as_std().get_args().map(|word| word.to_str().unwrap())).join(" ");
    assert!(line.contains("StrictHostKeyChecking=yes") && !line.contains("hunter2"), "{line}");
    let path = |option| Path::new(line.split_once(option).unwrap().1.split(' ').next().unwrap());
    for (option, content) in [(" -i ", "key\n"), ("HostsFile=", "hosts\n"), ("--cacert ", "ca\n")] {
        assert_eq!(fs::read_to_string(path(option)).unwrap(), content);
        assert_eq!(path(option).metadata().unwrap().mode() & 0o777, 0o600);
    }
    drop(files);
    assert!(!path(" -i ").exists());
}

#[test]
fn an_id_is_no_option_and_selects_no_other_snapshot() {
    assert!(checked_id("0123abcd").is_ok());
    for wrong in ["", "0", "latest", "--keep-last=1"] {
        assert!(checked_id(wrong).is_err(), "{wrong}");
    }
}
