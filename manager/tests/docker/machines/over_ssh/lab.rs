//! Machines with Docker and `sshd`, a laptop that reaches them, and releases for them.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use skep_proto::version::CURRENT;
use skep_testkit::{
    released::Release,
    requirements::{missing_programs, skipped},
};
use tempfile::TempDir;

use crate::docker::machines::machine::Machine;

const SCRIPTS: [(&str, &str); 4] = [
    ("set_up", include_str!("set_up.sh")),
    ("replace_programs", include_str!("replace_programs.sh")),
    ("ssh", include_str!("ssh.sh")),
    ("systemctl", include_str!("systemctl.sh")),
];
/// An upper bound for the connections that one command loses.
const CUTS_MAX: usize = 100;

pub struct Lab<'m> {
    machines: &'m [Machine],
    folder: TempDir,
}

impl Lab<'_> {
    /// Starts `sshd` on the machines, and writes the release `new`. `None` if the test is skipped.
    pub fn new(machines: &[Machine]) -> Option<Lab<'_>> {
        if skipped(missing_programs("the tests of SSH", &["sshd", "ssh", "sudo", "openssl"])) {
            return None;
        }
        let lab = Lab { machines, folder: tempfile::tempdir().unwrap() };
        let open = || Permissions::from_mode(0o755);
        fs::set_permissions(&lab.folder, open()).unwrap();
        for (name, text) in SCRIPTS {
            fs::write(lab.folder.path().join(name), text).unwrap();
            fs::set_permissions(lab.folder.path().join(name), open()).unwrap();
        }

        lab.laptop(
            r#"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
            echo "* $(cat host.pub)" > known"#,
        );
        let folder = lab.folder();
        for machine in machines {
            machine.sh(&format!("bash {folder}/set_up {folder}"));
        }
        lab.release("new", CURRENT, Path::new(env!("CARGO_BIN_EXE_skepd")), "");
        Some(lab)
    }

    /// The laptop's folder, which the machines also see.
    pub fn folder(&self) -> &str {
        self.folder.path().to_str().unwrap()
    }

    /// Gives all machines the programs of `uutils` or `busybox` in place of GNU's.
    pub fn replace_programs(&self, by: &str) {
        for machine in self.machines {
            machine.sh(&format!("bash {}/replace_programs {by}", self.folder()));
        }
    }

    /// Writes the release `old`.
    pub fn add_old_release(&self, release: &Release) {
        let version = self.laptop(&format!("{} --version", release.skepd().display()));
        self.release("old", version.split(' ').nth(1).unwrap(), &release.skepd(), "");
    }

    /// Writes a release whose programs run `first`, and then those beside `skepd`.
    pub fn release(&self, name: &str, version: &str, skepd: &Path, first: &str) {
        let programs = skepd.parent().unwrap().display();
        self.laptop(&format!(
            r#"mkdir -p {name}/usr/local/bin; cd {name}
            for program in skep skepd; do
                printf '%s\n' '#!/bin/sh' '{first}' "exec {programs}/$program \"\$@\"" > usr/local/bin/$program
            done
            chmod +x usr/local/bin/*
            tar -czf skep-{version}-linux-$(uname -m)-glibc2.17.tar.gz usr/local/bin
            sha256sum *.gz > SHA256SUMS"#
        ));
    }

    /// Serves a release to the first machine, with the certificate `server.pem`. Returns its
    /// address.
    pub fn serve(&self, release: &str) -> String {
        self.laptop(
            "openssl req -x509 -newkey ed25519 -nodes -subj /CN=localhost -keyout server.key -out server.pem
            openssl s_server -WWW -accept 127.0.0.1:8443 -key server.key -cert server.pem > server.log 2>&1 &",
        );
        self.machines[0].sh_until("ss -ltn", ":8443");
        format!("https://localhost:8443/{release}")
    }

    /// Returns the SSH address of a machine.
    pub fn address(&self, user: &str, number: usize) -> String {
        format!("ssh://{user}@{}", self.machines[number].host().addr())
    }

    /// Returns the line that makes a shell of the first machine the laptop.
    pub fn laptop_variables(&self) -> String {
        format!("export PATH={0}:$PATH XDG_CONFIG_HOME={0}; ", self.folder())
    }

    fn on_laptop(&self, line: &str) -> String {
        format!("set -e; cd {}; {}{line}", self.folder(), self.laptop_variables())
    }

    /// Runs a line on the laptop, and returns its output.
    #[track_caller]
    pub fn laptop(&self, line: &str) -> String {
        self.machines[0].sh(&self.on_laptop(line))
    }

    /// Checks that a line on the laptop fails with all these texts.
    #[track_caller]
    pub fn refuses(&self, line: &str, texts: &[&str]) {
        let (code, printed) = self.machines[0].try_sh(&self.on_laptop(line));
        let has_all = texts.iter().all(|text| printed.contains(text));
        assert!(code != 0 && has_all, "{line}: {code}, {printed}");
    }

    /// Repeats a command whose connections are lost, until it succeeds.
    #[track_caller]
    pub fn repeat_with_cuts(&self, command: &str) {
        let cuts = self.laptop("mktemp -d -p $PWD");
        for failures in 0..CUTS_MAX {
            let line = self.on_laptop(&format!("CUTS={cuts} {command}"));
            let (code, printed) = self.machines[0].try_sh(&line);
            println!("{command}: {code}\n{printed}\n");
            if code == 0 {
                return assert!(failures > 5, "only {failures} connections were lost");
            }
            assert_eq!(code, 1, "{printed}");
        }
        panic!("{command} does not finish");
    }

    /// Returns the IDs of the containers, of which each machine has one.
    pub fn containers(&self) -> Vec<String> {
        let list = "docker -H unix:///var/run/docker.sock ps --all --quiet";
        let ids = Vec::from_iter(self.machines.iter().map(|machine| machine.sh(list)));
        assert!(ids.iter().all(|id| id.lines().count() == 1), "{ids:?}");
        ids
    }

    /// Returns the version that the `skepd` of each machine runs.
    pub fn versions(&self, count: usize) -> Vec<String> {
        let version = "skep status | awk '/^Version/ { print $2 }'";
        self.machines[..count].iter().map(|machine| machine.sh(version)).collect()
    }
}
