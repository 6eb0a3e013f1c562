//! Backups of running swarms, and swarms that are restored from them.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use skep_agent::{
    fleet::{Fleet, FleetOptions},
    simulated::Invariants,
};
use skep_backup_file::{Reader, decode};
use skep_proto::{
    ids::TaskId,
    skep::{
        BackupFacts, DaemonState, InitRequest, RestoreBackupRequest, RestoreOptions,
        restore_client::RestoreClient,
    },
    swarmkit::{
        Annotations, Config, ContainerSpec, CreateServiceRequest, ReplicatedService, ServiceSpec,
        StoreSnapshot, TaskSpec, TaskState, service_spec::Mode, task_spec::Runtime,
    },
};
use skep_testkit::{
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions},
    wait,
    writers::Writers,
};

use super::{doctor::wait_for_finding, unlock, wait_for_state};
use crate::managers::support::{cluster, create_surely, names, skep, skep_succeeds, skepd, start};

const WORKERS: usize = 5;
const TASKS: usize = 40;
/// Workers retry with a backoff, and try the lost managers too.
const BACK_LIMIT: Duration = Duration::from_secs(120);

fn path_in(folder: &tempfile::TempDir, name: &str) -> String {
    folder.path().join(name).to_str().unwrap().to_owned()
}

fn objects_in(file: &Path) -> (BackupFacts, StoreSnapshot) {
    let file = std::fs::File::open(file).unwrap();
    let (facts, content) = Reader::open(file, None).unwrap().into_content().unwrap();
    let objects = decode(&facts, &content).unwrap();
    (facts, objects)
}

fn config_names(configs: Vec<Config>) -> BTreeSet<String> {
    configs.into_iter().map(|config| config.spec.unwrap().annotations.unwrap().name).collect()
}

fn web() -> ServiceSpec {
    let container = ContainerSpec { image: "example/web:1".into(), ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    ServiceSpec {
        annotations: Some(Annotations { name: "web".into(), ..Default::default() }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: TASKS as u64 })),
        ..Default::default()
    }
}

fn running(fleet: &Fleet) -> BTreeSet<TaskId> {
    let tasks = fleet.workers().iter().flat_map(|worker| worker.node().tasks());
    tasks.filter(|(_, state)| *state == TaskState::Running).map(|(task, _)| task.id).collect()
}

/// Recipe "Restore": all managers lose their disks, and workers keep their tasks.
#[tokio::test(flavor = "multi_thread")]
async fn workers_keep_their_tasks_when_all_managers_are_restored() {
    let SkepdCluster { mut managers } = cluster(3).await;
    let rules = Arc::new(Invariants::default());
    let token = managers[0].keys().await.unwrap().worker_join_token.parse().unwrap();
    let addrs = managers.iter().map(|manager| manager.addr().to_string()).collect();
    let options = FleetOptions { witness: rules.clone(), ..FleetOptions::new(addrs, token) };
    let fleet = Fleet::join(options, WORKERS).await.unwrap();
    fleet.wait_until_registered(SETTLE_LIMIT).await.unwrap();
    let request = CreateServiceRequest { spec: Some(web()) };
    managers[1].control_client().create_service(request).await.unwrap();
    // The managers have to know it too: what runs unnoticed would be reported again.
    let all_run = async |manager: &Skepd| {
        let listed = skep_succeeds(manager, &["service", "ls", "--format", "{{.Replicas}}"]);
        let (found, wanted) = (running(&fleet).len(), format!("{TASKS}/{TASKS}\n"));
        if (found, &listed) == (TASKS, &wanted) {
            Ok(())
        } else {
            Err(format!("{found}, {listed}"))
        }
    };
    managers[0].wait_for("all tasks to run", SETTLE_LIMIT, all_run).await.unwrap();
    let before = running(&fleet);

    let folder = tempfile::tempdir().unwrap();
    let file = path_in(&folder, "swarm.backup");
    skep_succeeds(&managers[2], &["backup", "create", &file]);
    for manager in &mut managers {
        manager.kill();
        std::fs::remove_dir_all(manager.state_dir()).unwrap();
    }
    let mut restored = managers.swap_remove(0);
    restored.restart().await.unwrap();
    let said = skep_succeeds(&restored, &["backup", "restore", &file]);
    assert!(said.contains(&format!("{TASKS} tasks")), "{said}");
    let seen = async |manager: &Skepd| {
        let nodes = manager.nodes().await.map_err(|status| status.to_string())?;
        let ready = nodes.iter().filter(|node| {
            let ready = skep_proto::swarmkit::node_status::State::Ready;
            node.status.as_ref().is_some_and(|status| status.state() == ready)
        });
        // With the manager itself.
        let ready = ready.count();
        if ready == WORKERS + 1 { all_run(manager).await } else { Err(format!("{ready} ready")) }
    };
    restored.wait_for("the workers to be back", BACK_LIMIT, seen).await.unwrap();
    assert_eq!(running(&fleet), before);
    assert_eq!(rules.take_stops(), Vec::new());
    assert_eq!(rules.broken(), [""; 0]);
    // The orchestrator works: a new task starts beside the old ones.
    skep_succeeds(&restored, &["service", "scale", &format!("web={}", TASKS + 1)]);
    assert!(running(&fleet).is_superset(&before));
}

/// A backup holds a state that existed: of each writer everything up to some point, and all that
/// was acknowledged before.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_is_complete_and_consistent() {
    let cluster = cluster(3).await;
    let writers = (0..24).map(|n| cluster.managers[n % 3].control_client()).collect();
    let writers = Writers::start(writers, "load");

    let folder = tempfile::tempdir().unwrap();
    let mut files = Vec::new();
    for (number, manager) in cluster.managers.iter().enumerate() {
        writers.acknowledged(300).await.unwrap();
        create_surely(manager, &format!("before-{number}")).await;
        let file = path_in(&folder, &format!("{number}.backup"));
        skep_succeeds(manager, &["backup", "create", &file]);
        files.push(file);
    }

    let written = writers.stop().await;
    assert!(written.unknown.is_empty(), "{:?}", written.unknown);
    let mut last = 0;
    for (number, file) in files.iter().enumerate() {
        let (facts, objects) = objects_in(Path::new(file));
        assert!(facts.raft_index > last, "each has more than the one before");
        last = facts.raft_index;
        let names = config_names(objects.configs);
        assert!(names.contains(&format!("before-{number}")));

        // A consistent backup has each writer's configs without gaps.
        for writer in 0..24 {
            let prefix = format!("load-{writer}-");
            let of_writer = names.iter().filter_map(|name| name.strip_prefix(&prefix));
            let mut numbers: Vec<usize> = of_writer.map(|text| text.parse().unwrap()).collect();
            numbers.sort_unstable();
            assert!(numbers.iter().copied().eq(0..numbers.len()), "{prefix}: {numbers:?}");
        }
    }
}

/// A drill on a spare machine that cannot reach the swarm at first. Then recipe "Two swarms with
/// one ID".
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_never_changes_the_swarm_that_still_runs() {
    let SkepdCluster { mut managers } = cluster(3).await;
    create_surely(&managers[0], "saved").await;
    let folder = tempfile::tempdir().unwrap();
    let file = path_in(&folder, "swarm.backup");
    skep_succeeds(&managers[0], &["backup", "create", &file]);
    create_surely(&managers[0], "later").await;

    let restored = start("restored").await;
    let refused = skep(&restored, &["backup", "restore", &file]);
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(said.contains("still runs: it has"), "{said}");
    assert_eq!(restored.status().await.unwrap().state(), DaemonState::Inactive);
    for left in ["certificates", "raft", "restoring"] {
        assert!(!restored.state_dir().join(left).exists(), "{left}");
    }

    for daemon in [&restored, &managers[0]] {
        let said = skep_succeeds(daemon, &["backup", "restore", "--rehearse", &file]);
        assert!(said.starts_with("The backup restores: 3 nodes"), "{said}");
        assert!(!daemon.state_dir().join("rehearsal").exists());
    }
    assert_eq!(restored.status().await.unwrap().state(), DaemonState::Inactive);

    // A survivor without a quorum has the newer state too.
    managers[1..].iter().for_each(Skepd::freeze);
    let said = String::from_utf8(skep(&restored, &["backup", "restore", &file]).stderr).unwrap();
    assert!(said.contains("still runs: it has no leader"), "{said}");

    managers[0].freeze();
    skep_succeeds(&restored, &["backup", "restore", &file]);
    managers.iter().for_each(Skepd::thaw);
    for manager in [&restored, &managers[1]] {
        wait_for_finding(manager, "duplicate-swarm", "restored from a backup").await;
    }
    assert_eq!(names(&restored).await, ["saved".to_owned()].into());
    for manager in &managers {
        assert_eq!(names(manager).await, ["later", "saved"].map(str::to_owned).into());
    }

    // The operator decides for the restored swarm.
    managers.iter_mut().for_each(Skepd::kill);
    let former = &mut managers[0];
    std::fs::rename(former.state_dir(), folder.path().join("former")).unwrap();
    former.restart().await.unwrap();
    former.join(&restored, &restored.keys().await.unwrap().manager_join_token).await.unwrap();
    assert_eq!(names(former).await, ["saved".to_owned()].into());
    super::doctor::wait_for_none_of(&restored, "duplicate-swarm").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_cannot_come_back_after_a_restore_are_named() {
    for (rotates, id) in [(false, "node-unknown"), (true, "node-distrusts-root")] {
        let mut manager = cluster(1).await.managers.remove(0);
        let folder = tempfile::tempdir().unwrap();
        let file = path_in(&folder, "swarm.backup");
        skep_succeeds(&manager, &["backup", "create", &file]);
        let worker = start("newer").await;
        worker.join(&manager, &manager.keys().await.unwrap().worker_join_token).await.unwrap();
        if rotates {
            let said =
                String::from_utf8(skep(&manager, &["swarm", "ca", "--rotate"]).stderr).unwrap();
            assert!(said.contains("earlier backup"), "{said}");
        }
        manager.kill();
        std::fs::remove_dir_all(manager.state_dir()).unwrap();
        manager.restart().await.unwrap();
        skep_succeeds(&manager, &["backup", "restore", &file]);
        wait_for_finding(&manager, id, if rotates { "concerns 127." } else { "hostname: newer" })
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_swarm_stays_locked_and_a_failed_restore_leaves_nothing() {
    let mut manager = start("manager-1").await;
    let settings = InitRequest { autolock: true, ..Default::default() };
    let keys = manager.init_with(settings).await.unwrap();
    create_surely(&manager, "saved").await;
    let folder = tempfile::tempdir().unwrap();
    let [file, passphrase] = ["swarm.backup", "passphrase"].map(|name| path_in(&folder, name));
    std::fs::write(&passphrase, "open sesame\n").unwrap();
    let sealed = ["--passphrase-file", &passphrase, &file];
    skep_succeeds(&manager, &[&["backup", "create"], &sealed[..]].concat());
    manager.kill();
    std::fs::remove_dir_all(manager.state_dir()).unwrap();
    manager.restart().await.unwrap();

    // A client that sends nonsense.
    let facts = BackupFacts { raft_index: 1, raft_term: 1, content_bytes: 3, ..Default::default() };
    let options = RestoreOptions { facts: Some(facts), ..Default::default() };
    let parts = [
        RestoreBackupRequest { options: Some(options), ..Default::default() },
        RestoreBackupRequest { content: "abc".into(), ..Default::default() },
    ];
    let mut client = RestoreClient::new(manager.channel());
    let status = client.restore_backup(tokio_stream::iter(parts)).await.unwrap_err();
    assert!(status.message().contains("the backup cannot be used"), "{status}");
    wait_for_state(&manager, DaemonState::Inactive).await;
    assert!(!manager.state_dir().join("certificates").exists());
    skep_succeeds(&manager, &[&["backup", "restore", "--rehearse"], &sealed[..]].concat());

    let said = skep_succeeds(&manager, &[&["backup", "restore"], &sealed[..]].concat());
    assert!(said.contains("skep swarm unlock"), "{said}");
    assert_eq!(names(&manager).await, ["saved".to_owned()].into());
    manager.stop().await.unwrap();
    manager.restart().await.unwrap();
    wait_for_state(&manager, DaemonState::Locked).await;
    unlock(&manager, &keys.unlock_key).await.unwrap();
    assert_eq!(names(&manager).await, ["saved".to_owned()].into());
}

/// Two managers share the folder. Only the leader writes, and it deletes only what a schedule
/// wrote.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_writes_backups_on_schedule() {
    const KEPT: usize = 2;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("notes"), "keep").unwrap();
    let backups = || {
        let files = std::fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().path());
        let is_backup = |path: &std::path::PathBuf| path.extension().is_some_and(|e| e == "backup");
        files.filter(is_backup).collect::<BTreeSet<_>>()
    };
    let options = |number| {
        SkepdOptions::new(skepd(), format!("manager-{number}"))
            .argument("--backup-dir")
            .argument(folder.path())
            .argument("--backup-every=1s")
            .argument(format!("--backup-keep={KEPT}"))
    };
    let mut cluster = SkepdCluster::form_with((1..=3).map(options)).await.unwrap();
    create_surely(&cluster.managers[0], "saved").await;
    let newer_than = async |old: BTreeSet<std::path::PathBuf>| {
        wait::until("new backups", SETTLE_LIMIT, async || {
            let now = backups();
            // An old one goes right after a new one has come.
            let enough = (KEPT..=KEPT + 1).contains(&now.len());
            if enough && now.is_disjoint(&old) { Ok(now) } else { Err(format!("{now:?}")) }
        })
        .await
        .unwrap()
    };
    let first = newer_than(backups()).await;
    let newest = first.last().expect("there are some");
    let (_, objects) = objects_in(newest);
    assert_eq!(config_names(objects.configs), ["saved".to_owned()].into());
    let leader = cluster.leader().await.unwrap();
    cluster.managers[leader].kill();
    newer_than(backups()).await;
    assert!(folder.path().join("notes").exists());
}
