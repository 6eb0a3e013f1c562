//! Runs `skep-long-life` with the programs beside it, which a test run of the workspace builds.

mod slow {
    use std::{path::Path, process::Command};

    use skep_testkit::{
        docker_hosts::{self, Disk, DockerHosts},
        packages,
        requirements::{missing_programs, skipped},
    };

    fn is_skipped(programs: &[&str]) -> bool {
        docker_hosts::skipped()
            || skipped(missing_programs("disks of hosts", &["mkfs.ext4", "perl"]))
            || skipped(missing_programs("long runs", programs))
    }

    /// A revision with a new secret, and a start-first update that pauses. The seed adds a power
    /// cut.
    #[test]
    fn a_short_run_has_no_violation() {
        let clients = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
        if is_skipped(&["restic", "pg_lsclusters", "docker-compose"])
            || packages::traefik(&clients).is_none()
        {
            return;
        }
        let mut command = Command::new(env!("CARGO_BIN_EXE_skep-long-life"));
        command.args(["--machines", "1", "--seed", "3", "--duration", "0s"]);
        command.args(["--begin-with", "revisions"]);
        skep_testkit::command::run(&mut command).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Otherwise a run would pass without testing anything.
    #[test]
    fn a_power_cut_drops_what_was_not_synced_and_a_full_disk_takes_nothing() {
        if is_skipped(&[]) {
            return;
        }
        let hosts = DockerHosts::start(1).unwrap();
        let host = &hosts.hosts()[0];
        let works = |script: &str| {
            let script = format!("cd /var/lib/disk && {script}");
            host.command("sh").args(["-c", &script]).output().unwrap().status.success()
        };
        let disk = Disk::create(host, "/var/lib/disk", 1).unwrap();
        disk.mount().unwrap();
        assert!(works("echo a > synced && sync synced . && echo b > unsynced"));
        host.cut_power(&[&disk]).unwrap();
        host.boot().unwrap();
        assert!(disk.fill().is_err(), "the folder is on the real disk");
        disk.mount().unwrap();
        assert!(works("grep a synced && ! grep b unsynced"));

        let write = "head -c 100000 /dev/zero > more";
        disk.fill().unwrap();
        assert!(!works(write));
        disk.make_room().unwrap();
        assert!(works(&format!("sync -f . && {write}")));
    }
}
