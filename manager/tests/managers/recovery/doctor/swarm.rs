//! Three managers with simulated workers, and the steps that break and heal them.

use std::{fs, ops::Range, path::PathBuf, process::Command, time::Duration};

use skep_agent::fleet::{Fleet, FleetOptions};
use skep_proto::skep::DaemonState;
use skep_testkit::{
    command::run,
    skepd_process::{Limited, SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions},
    wait,
};
use tempfile::TempDir;

use super::super::{mounts::Mount, start_through, unlock, wait_for_group, wait_for_state};
use crate::managers::support::{create_surely, skep, skepd};

/// Managers are numbered from 0. The first one is asked, and leads at the start.
#[derive(Debug)]
pub enum Step {
    /// Runs `skep` until it succeeds.
    Skep(&'static str),
    Kill(usize),
    Start(usize),
    Freeze(usize),
    Thaw(usize),
    /// Waits until the managers have sealed their keys.
    KeysSealed,
    /// Starts a manager of a locked swarm.
    StartLocked(usize),
    Unlock(usize),
    /// Deletes the state of a stopped manager, and joins it as a new one at the same address.
    Reinstall(usize),
    /// Demotes and removes the managers that are unreachable.
    RemoveUnreachable,
    /// Limits the open files of a manager to what it has open, and a few more.
    LimitFiles(usize),
    AllowFiles(usize),
    CopyState(usize),
    /// Replaces the state of a stopped manager by its copy.
    RestoreCopy(usize),
    /// Deletes the log of a stopped manager.
    DeleteLog(usize),
    /// Creates so many configs through a manager.
    Write(usize, usize),
    /// Waits until the disk of the last manager shows that the raft group is quiet.
    Rest,
    /// Waits until the leader says that so many managers may fail.
    MayFail(u32),
    /// Replaces the backup folder by a file.
    BreakBackups,
    RepairBackups,
    /// Runs a command on the raft folder of the last manager, which has a file system of its own.
    OnDisk(&'static str),
    Disconnect(Range<usize>),
    Connect(Range<usize>),
}

pub struct Swarm {
    // Dropped first, because a process on a frozen file system cannot be killed.
    disk: Option<Disk>,
    managers: Vec<Skepd>,
    fleet: Option<Fleet>,
    folder: TempDir,
    unlock_key: String,
    written: usize,
}

struct Disk {
    mount: Mount,
    state_dir: PathBuf,
}

impl Disk {
    /// A member of a group that is awake writes its log every 10 s. Asking it would wake the group.
    async fn wait_until_quiet(&self) {
        let log = self.mount.path(&self.state_dir).join("raft/log");
        let is_unwritten = async || {
            let age = log.metadata().unwrap().modified().unwrap().elapsed().unwrap_or_default();
            if age > Duration::from_secs(13) { Ok(()) } else { Err(format!("written {age:?} ago")) }
        };
        wait::until("the group to become quiet", 2 * SETTLE_LIMIT, is_unwritten).await.unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(words.next().unwrap());
        command.args(words).arg(self.mount.path(&self.state_dir).join("raft"));
        command
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The command fails unless the file system is frozen.
        let _ = self.command("fsfreeze --unfreeze").output();
    }
}

impl Swarm {
    pub async fn start(workers: usize) -> Swarm {
        let folder = tempfile::tempdir().unwrap();
        let options = |number| {
            let options = SkepdOptions::new(skepd(), format!("manager-{number}"));
            options
                .argument("--backup-every=2s")
                .argument("--backup-dir")
                .argument(folder.path().join("backups"))
        };
        let managers = SkepdCluster::form_with((0..3).map(options)).await.unwrap().managers;
        let mut swarm = Swarm {
            disk: None,
            managers,
            fleet: None,
            folder,
            unlock_key: String::new(),
            written: 0,
        };
        swarm.run(&[Step::Skep("swarm update --dispatcher-heartbeat=2s")]).await;
        if workers > 0 {
            let token = swarm.asked().keys().await.unwrap().worker_join_token.parse().unwrap();
            let options = FleetOptions::new(vec![swarm.asked().addr().to_string()], token);
            let fleet = Fleet::join(options, workers).await.unwrap();
            fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
            swarm.fleet = Some(fleet);
        }
        swarm
    }

    /// Moves the state of the last manager to a file system of its own. False if the test is
    /// skipped.
    pub async fn add_disk(&mut self) -> bool {
        let (manager, image) = (&mut self.managers[2], self.folder.path().join("disk"));
        manager.kill();
        let (state_dir, image) = (manager.state_dir(), image.display());
        let commands = format!(
            r#"mkfs.ext4 -q -d "$2" {image} 256M >&2; mount -o loop {image} "$2"; chmod 700 "$2""#
        );
        let Some(mount) = Mount::new(&commands, &state_dir) else { return false };
        start_through(manager.options(), &mount.enter());
        manager.restart().await.unwrap();
        self.disk = Some(Disk { mount, state_dir });
        true
    }

    /// The manager that `skep` talks to.
    pub fn asked(&self) -> &Skepd {
        &self.managers[0]
    }

    pub async fn run(&mut self, steps: &[Step]) {
        for step in steps {
            self.step(step).await;
        }
    }

    async fn skep(&self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let succeeds = async |manager: &Skepd| match skep(manager, &words) {
            output if output.status.success() => Ok(String::from_utf8(output.stdout).unwrap()),
            output => Err(format!("{output:?}")),
        };
        self.asked().wait_for(line, SETTLE_LIMIT, succeeds).await.unwrap()
    }

    async fn step(&mut self, step: &Step) {
        let (backups, copy) = (self.folder.path().join("backups"), self.folder.path().join("copy"));
        let workers = self.fleet.as_ref().map_or(&[][..], Fleet::workers);
        match *step {
            Step::Skep(line) => {
                if let Some(key) =
                    skep_input::find_key(&self.skep(line).await, skep_input::UNLOCK_KEY_PREFIX)
                {
                    self.unlock_key = key.to_owned();
                }
            }
            Step::Kill(at) => self.managers[at].kill(),
            Step::Start(at) => self.managers[at].restart().await.unwrap(),
            Step::Freeze(at) => self.managers[at].freeze(),
            Step::Thaw(at) => self.managers[at].thaw(),
            Step::KeysSealed => super::wait_for_none_of(self.asked(), "autolock").await,
            Step::StartLocked(at) => {
                self.managers[at].restart().await.unwrap();
                wait_for_state(&self.managers[at], DaemonState::Locked).await;
            }
            Step::Unlock(at) => unlock(&self.managers[at], &self.unlock_key).await.unwrap(),
            Step::Reinstall(at) => {
                fs::remove_dir_all(self.managers[at].state_dir()).unwrap();
                self.managers[at].restart().await.unwrap();
                let token = self.asked().keys().await.unwrap().manager_join_token;
                self.managers[at].join(self.asked(), &token).await.unwrap();
            }
            Step::RemoveUnreachable => {
                let listed = self.skep("node ls --format={{.ID}},{{.ManagerStatus}}").await;
                for id in listed.lines().filter_map(|line| line.strip_suffix(",Unreachable")) {
                    self.skep(&format!("node demote {id}")).await;
                    self.skep(&format!("node rm --force {id}")).await;
                }
            }
            Step::LimitFiles(at) => {
                let open = self.managers[at].open_files().unwrap();
                self.managers[at].limit(Limited::Files, Some(open + open / 3)).unwrap();
            }
            Step::AllowFiles(at) => {
                self.managers[at].limit(Limited::Files, Some(1024)).unwrap();
            }
            Step::CopyState(at) => drop(
                run(Command::new("cp").arg("-a").arg(self.managers[at].state_dir()).arg(copy))
                    .unwrap(),
            ),
            Step::RestoreCopy(at) => {
                fs::remove_dir_all(self.managers[at].state_dir()).unwrap();
                fs::rename(copy, self.managers[at].state_dir()).unwrap();
            }
            Step::DeleteLog(at) => {
                fs::remove_dir_all(self.managers[at].state_dir().join("raft")).unwrap()
            }
            Step::Write(at, count) => {
                for _ in 0..count {
                    self.written += 1;
                    create_surely(&self.managers[at], &format!("config-{}", self.written)).await;
                }
            }
            Step::Rest => self.disk.as_ref().unwrap().wait_until_quiet().await,
            Step::MayFail(count) => {
                wait_for_group(self.asked(), "the margin", |group| {
                    group.tolerated_failures == Some(count)
                })
                .await;
            }
            Step::BreakBackups => {
                fs::rename(&backups, copy).unwrap();
                fs::write(backups, "").unwrap();
            }
            Step::RepairBackups => {
                fs::remove_file(&backups).unwrap();
                fs::rename(copy, backups).unwrap();
            }
            Step::OnDisk(line) => {
                run(&mut self.disk.as_ref().unwrap().command(line)).unwrap();
            }
            Step::Disconnect(ref range) => {
                workers[range.clone()].iter().for_each(|worker| worker.disconnect())
            }
            Step::Connect(ref range) => {
                workers[range.clone()].iter().for_each(|worker| worker.start())
            }
        }
    }
}
