//! State folders that a daemon cannot use. It names the file and the remedy, and works again after
//! that.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use skep_proto::{
    skep::{DaemonState, LeaveRequest},
    swarmkit::NodeRole,
};
use skep_testkit::skepd_process::{SETTLE_LIMIT, Skepd};

use super::{is_root, mounts::Mount, remove_node, start_through, wait_for_group, wait_for_state};
use crate::managers::support::{cluster, create_surely, names, start, update_node, wait_for_log};

/// Root without capabilities needs file permissions like any other user.
const WITHOUT_RIGHTS: &str = "setpriv --inh-caps=-all --bounding-set=-all";

/// A fault of a file.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Wrong owner or mode.
    NoRights,
    Missing,
    Empty,
    /// A folder with the file's name.
    Folder,
}

/// A file with a fault, and its original content.
struct Broken {
    path: PathBuf,
    saved: PathBuf,
    mode: Permissions,
}

impl Broken {
    fn new(state: &Path, name: &str, fault: Fault) -> Broken {
        let path = if name.is_empty() { state.to_owned() } else { state.join(name) };
        let broken = Broken {
            saved: state.with_file_name("saved"),
            mode: fs::metadata(&path).unwrap().permissions(),
            path,
        };
        if let Fault::NoRights = fault {
            fs::set_permissions(&broken.path, Permissions::from_mode(0o000)).unwrap();
            return broken;
        }
        fs::rename(&broken.path, &broken.saved).unwrap();
        match fault {
            Fault::Empty => drop(File::create(&broken.path).unwrap()),
            Fault::Folder => fs::create_dir(&broken.path).unwrap(),
            Fault::Missing | Fault::NoRights => {}
        }
        broken
    }

    /// Repairs the file as an operator would: restores the permissions or the content.
    fn mend(self) {
        if self.saved.exists() {
            if self.path.is_dir() {
                fs::remove_dir(&self.path).unwrap();
            } else if self.path.exists() {
                fs::remove_file(&self.path).unwrap();
            }
            fs::rename(&self.saved, &self.path).unwrap();
        }
        fs::set_permissions(&self.path, self.mode).unwrap();
    }
}

/// Starts the daemon, which cannot use its state folder. Returns its error.
async fn refuses_to_start(manager: &mut Skepd) -> String {
    let before = fs::metadata(manager.log_path()).unwrap().len() as usize;
    manager.spawn().unwrap();
    let status = manager.wait_for_end().await.unwrap();
    assert_eq!(status.code(), Some(1));
    fs::read_to_string(manager.log_path()).unwrap().split_off(before)
}

#[tokio::test]
async fn an_unusable_file_is_reported_and_the_manager_works_after_a_repair() {
    let ends: &[(&str, Fault, &str)] = &[
        ("", Fault::NoRights, "state/lock: cannot be opened: Permission denied"),
        ("format", Fault::NoRights, "state/format: cannot be read: Permission denied"),
        ("format", Fault::Folder, "state/format: cannot be read: Is a directory"),
    ];
    let stays: &[(&str, Fault, &str)] = &[
        ("certificates", Fault::NoRights, "swarm-node.crt: cannot be looked for: Permission"),
        ("certificates/swarm-node.key", Fault::NoRights, "swarm-node.key: Permission denied"),
        ("certificates/swarm-node.key", Fault::Empty, "if it cannot be restored, remove the state"),
        ("certificates/swarm-node.crt", Fault::Folder, "swarm-node.crt: Is a directory"),
        ("certificates/swarm-root-ca.crt", Fault::Missing, "restore it from another node"),
        ("raft", Fault::Empty, "state/raft: cannot be listed: Not a directory"),
        ("raft/log", Fault::NoRights, "raft/log: Permission denied"),
        ("raft/log", Fault::Folder, "raft/log: Is a directory"),
        ("raft/log", Fault::Missing, "raft/log is damaged: it is missing"),
        ("raft/format", Fault::Folder, "raft/format: Is a directory"),
        ("raft/lock", Fault::Folder, "raft/lock: Is a directory"),
        ("raft/log", Fault::Empty, "join again: they have everything. Only when there is no other"),
        ("raft/format", Fault::Missing, "raft/format is damaged: it is missing although a log"),
        ("raft/witness", Fault::Folder, "raft/witness: Is a directory"),
    ];

    let mut manager = start("manager").await;
    manager.init().await.unwrap();
    create_surely(&manager, "written").await;
    if is_root() {
        start_through(manager.options(), WITHOUT_RIGHTS);
    }
    manager.kill();

    // With these faults, the daemon exits.
    for &(name, fault, expected) in ends {
        let broken = Broken::new(&manager.state_dir(), name, fault);
        let said = refuses_to_start(&mut manager).await;
        assert!(said.contains(expected), "{name} {fault:?}: {said}");
        broken.mend();
    }

    // With these faults, the daemon keeps running and reports the error.
    for &(name, fault, expected) in stays {
        let broken = Broken::new(&manager.state_dir(), name, fault);
        manager.restart().await.unwrap();
        let error = wait_for_state(&manager, DaemonState::Error).await;
        assert!(error.contains(expected), "{name} {fault:?}: {error}");
        assert!(error.contains(&*manager.state_dir().to_string_lossy()), "{error}");
        wait_for_log(&manager, &[expected]).await;
        manager.kill();
        broken.mend();
    }

    manager.restart().await.unwrap();
    assert_eq!(names(&manager).await, ["written".to_owned()].into());
}

#[tokio::test]
async fn a_read_only_state_folder_is_reported() {
    let mut manager = start("manager").await;
    manager.init().await.unwrap();
    manager.kill();
    let read_only = r#"mount --bind "$2" "$2"; mount -o remount,bind,ro "$2""#;
    let Some(mount) = Mount::new(read_only, &manager.state_dir()) else { return };
    start_through(manager.options(), &mount.enter());
    let said = refuses_to_start(&mut manager).await;
    assert!(said.contains("state/lock: cannot be opened: Read-only file system"), "{said}");
}

/// All files in a folder, with their content.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path))
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// `skepd` and engines use the same file names for certificates, and an engine without its key has
/// lost its swarm.
#[tokio::test]
async fn the_swarm_state_of_a_docker_engine_is_refused_and_not_changed() {
    let mut manager = start("manager").await;
    manager.init().await.unwrap();
    manager.kill();
    let state = manager.state_dir();
    fs::remove_dir_all(state.join("raft")).unwrap();
    fs::remove_file(state.join("format")).unwrap();
    fs::remove_file(state.join("lock")).unwrap();
    // The layout of an engine that is a manager; a worker has no `raft`.
    for folder in ["raft/wal-v3-encrypted", "raft/snap-v3-encrypted", "worker"] {
        fs::create_dir_all(state.join(folder)).unwrap();
    }
    let log = "raft/wal-v3-encrypted/0000000000000000-0000000000000000.wal";
    for file in ["docker-state.json", "worker/tasks.db", log] {
        fs::write(state.join(file), file).unwrap();
    }
    for kind in ["manager", "worker"] {
        let before = contents(&state);
        let said = refuses_to_start(&mut manager).await;
        assert!(said.contains("holds the swarm state of a Docker Engine"), "{kind}: {said}");
        assert!(said.contains("choose another --state-dir"), "{kind}: {said}");
        assert!(contents(&state) == before, "the state of a {kind} was changed");
        // The folder no longer exists in the second round.
        let _ = fs::remove_dir_all(state.join("raft"));
    }
}

#[tokio::test]
async fn a_worker_without_manager_addresses_reports_it_and_can_be_repaired() {
    let manager = start("manager").await;
    let token = manager.init().await.unwrap().worker_join_token;
    let mut worker = start("worker").await;
    worker.join(&manager, &token).await.unwrap();
    let manager_id = manager.status().await.unwrap().node_id;
    let file = worker.state_dir().join("state.json");
    let whole = fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[0] ^= 1;
    for damaged in [flipped, whole[..whole.len() / 2].to_owned(), Vec::new()] {
        worker.kill();
        fs::write(&file, damaged).unwrap();
        worker.restart().await.unwrap();
        let error = wait_for_state(&worker, DaemonState::Error).await;
        assert!(error.contains(&*file.to_string_lossy()), "{error}");

        // Follow the instructions in the error.
        let (_, example) = error.split_once("write ").unwrap();
        let (example, _) = example.split_once(" into the file").unwrap();
        worker.kill();
        fs::write(&file, example.replace("HOST:2377", &manager.addr().to_string())).unwrap();
        worker.restart().await.unwrap();
        worker
            .wait_for("the manager to tell it who the managers are", SETTLE_LIMIT, async |_| {
                let text = fs::read_to_string(&file).unwrap();
                if text.contains(&manager_id) { Ok(()) } else { Err(text) }
            })
            .await
            .unwrap();
    }
}

/// A backup lacks what was acknowledged since it was made, and the other managers have it.
#[tokio::test]
async fn damage_is_mended_from_other_managers_before_a_backup() {
    let mut manager = start("manager").await;
    manager.init().await.unwrap();
    create_surely(&manager, "written").await;
    manager.kill();
    let mut wrong = Vec::new();
    for (file, at) in [("log", 0), ("log", 100), ("format", 0)] {
        let file = manager.state_dir().join("raft").join(file);
        let whole = fs::read(&file).unwrap();
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        fs::write(&file, damaged).unwrap();
        manager.restart().await.unwrap();
        let error = wait_for_state(&manager, DaemonState::Error).await;
        match (error.find("join again"), error.find("backup")) {
            (Some(join), Some(backup)) if join < backup => {}
            _ => wrong.push(error),
        }
        manager.kill();
        fs::write(file, whole).unwrap();
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// "Damage on disk", and "Join a node afresh".
#[tokio::test]
async fn a_manager_with_a_damaged_log_joins_again() {
    let mut cluster = cluster(3).await;
    create_surely(&cluster.managers[0], "written").await;
    let leader = cluster.leader().await.unwrap();
    let damaged = (leader + 1) % 3;
    let node_id = cluster.managers[damaged].status().await.unwrap().node_id;
    cluster.managers[damaged].kill();
    let log = cluster.managers[damaged].state_dir().join("raft/log");
    File::options().write(true).open(&log).unwrap().set_len(0).unwrap();
    cluster.managers[damaged].restart().await.unwrap();
    let (keeper, damaged) = (&cluster.managers[leader], &cluster.managers[damaged]);
    let error = wait_for_state(damaged, DaemonState::Error).await;
    assert!(error.contains(&*log.to_string_lossy()), "{error}");
    assert!(error.contains("remove this one from the group"), "{error}");

    update_node(keeper, &node_id, |spec| spec.set_desired_role(NodeRole::Worker)).await.unwrap();
    wait_for_group(keeper, "the member to be removed", |group| group.members.len() == 2).await;
    remove_node(keeper, &node_id, true).await;
    damaged.daemon_client().leave(LeaveRequest { force: true }).await.unwrap();
    let token = keeper.keys().await.unwrap().manager_join_token;
    let joined = damaged.join(keeper, &token).await.unwrap();
    assert_ne!(joined.node_id, node_id);
    keeper.wait_until_ready(3, 3).await.unwrap();
    assert_eq!(names(damaged).await, ["written".to_owned()].into());
}
