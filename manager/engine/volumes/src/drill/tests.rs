//! Drills on backups that are restored already, in virtual time.

mod databases;

use serde_json::json;
use skep_docker_client::TASK_LABEL;
use skep_proto::{
    skep::DrillOptions,
    swarmkit::{ContainerSpec, HealthConfig, Mount, mount::Type},
};
use tempfile::TempDir;
use tokio::sync::watch;
use tonic::Code;

use super::*;
use crate::{
    docker::generate_name,
    testing::containers::{
        Containers,
        Program::{self, *},
    },
};

const VOLUME: &str = "data";
const NO_COMMAND: &str = "";

struct Node {
    root: TempDir,
    containers: Containers,
    volumes: Volumes,
}

/// A service that has a health check, and mounts the volume.
fn service(command: &str) -> DrillCommand {
    let test = vec!["CMD".into(), "health".into()];
    let container = ContainerSpec {
        image: "database".into(),
        healthcheck: Some(HealthConfig { test, ..Default::default() }),
        mounts: vec![volume_mount(VOLUME, "/data")],
        ..Default::default()
    };
    let options = DrillOptions { command: command.into(), ..Default::default() };
    DrillCommand { container: Some(container), options: Some(options), ..Default::default() }
}

fn service_with_dump(load: &str, command: &str) -> DrillCommand {
    let mut order = service(command);
    order.options.as_mut().unwrap().load = load.into();
    order.backups.push(dump_of(0));
    order.container.as_mut().unwrap().mounts = vec![volume_mount("", "/data")];
    order
}

fn dump_of(size_bytes: u64) -> Backup {
    Backup { kind: Kind::Dump.into(), size_bytes, ..Default::default() }
}

fn volume_mount(source: &str, target: &str) -> Mount {
    let (source, target) = (source.into(), target.into());
    Mount { r#type: Type::Volume.into(), source, target, ..Default::default() }
}

fn summary(outcome: Done<Outcome>) -> String {
    match outcome {
        Ok(Outcome::Passed(proof)) if proof.contains("not compared") => "not compared".into(),
        Ok(Outcome::Passed(_)) => "passed".into(),
        Ok(Outcome::FilesOnly(_)) => "files only".into(),
        Ok(Outcome::Loaded(_)) => "loaded".into(),
        Ok(Outcome::Incomplete(why)) => format!("incomplete: {why}"),
        Ok(Outcome::Failed(why)) => format!("failed: {why}"),
        Err(status) => format!("not run: {}", status.message()),
    }
}

impl Node {
    /// The service does one thing on the backup, and another on empty volumes.
    fn new(on_backup: Program, on_nothing: Program) -> Node {
        // Virtual time jumps to the next timer while a socket is waited for. Without these ticks,
        // that would be the timeout of the request. Each wait costs a tick, so a drill's many waits
        // must stay far below its timeout.
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(5)).await;
            }
        });
        let containers = Containers::new(move |config| {
            if !config["Entrypoint"].is_null() {
                Works
            } else if config["HostConfig"]["Mounts"][0]["Type"] == "bind" {
                on_backup
            } else {
                on_nothing
            }
        });
        let root = tempfile::tempdir().unwrap();
        let engine = containers.start_engine(root.path());
        let volumes = Volumes::new(
            engine,
            |_| Box::pin(async { false }),
            root.path().to_owned(),
            watch::Sender::default(),
        );
        Node { root, containers, volumes }
    }

    async fn drill(&self, command: &DrillCommand) -> String {
        self.drill_on("rows", command).await
    }

    async fn drill_on(&self, content: &str, command: &DrillCommand) -> String {
        let folder = self.root.path();
        let dump = (!command.backups.is_empty()).then(|| folder.join("dump"));
        fs::write(folder.join("dump"), content).unwrap();
        let restored = Restored { data: [(VOLUME.into(), folder.into())].into(), dump };
        let outcome = async {
            let checks = self.volumes.checks(command).await?;
            let transfer = &self.volumes.transfers.lock().begin_again(VOLUME, 1);
            let (volumes, timeout) = (&self.volumes, Duration::from_secs(5));
            let drill = Drill { volumes, command, transfer, checks, timeout };
            match restored.dump.clone() {
                Some(dump) => load::run(&drill, dump, &restored, folder).await,
                None => drill.on_files(&restored).await,
            }
        };
        let outcome = summary(outcome.await);
        drop(self.volumes.transfers.lock().take(VOLUME, 1));
        self.volumes.remove_ended_drills().await;
        outcome
    }

    fn count_runs(&self, command: &str) -> usize {
        self.containers.commands.lock().iter().filter(|(run, _)| run == command).count()
    }
}

#[tokio::test(start_paused = true)]
async fn the_result_says_what_has_become_of_the_container() {
    for (program, expected) in [
        (Works, "passed"),
        (ExitsAfterCommand, "passed"),
        (Hangs, "failed: the health check has not succeeded within"),
        (Exits, "failed: the container exited with code 1"),
        (RunsOutOfMemory, "not run: the container of the drill ran out of memory"),
    ] {
        let outcome = Node::new(program, Works).drill(&service(NO_COMMAND)).await;
        assert!(outcome.starts_with(expected), "{program:?}: {outcome}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_counts_against_the_backup_unless_the_service_misses_its_neighbours() {
    for (on_backup, on_nothing, has_neighbours, command, expected) in [
        (Works, Hangs, true, NO_COMMAND, "passed"),
        (Hangs, Hangs, true, NO_COMMAND, "files only"),
        (Exits, Exits, true, "query", "files only"),
        (Hangs, Hangs, false, NO_COMMAND, "failed"),
        (Hangs, Hangs, true, "query", "failed"),
        (Hangs, Works, true, NO_COMMAND, "failed"),
        (Exits, Hangs, true, NO_COMMAND, "failed"),
    ] {
        let order = DrillCommand { has_neighbours, ..service(command) };
        let outcome = Node::new(on_backup, on_nothing).drill(&order).await;
        let case = (on_backup, on_nothing, has_neighbours, command);
        assert!(outcome.starts_with(expected), "{case:?}: {outcome}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drill_that_could_check_nothing_is_refused() {
    let restore = DrillCommand { loaded_path: "/data".into(), ..service(NO_COMMAND) };
    for (case, mut order, is_refused) in [
        ("files", service(NO_COMMAND), true),
        ("files with a command", service("query"), false),
        ("a dump whose rows are not counted", service_with_dump("load", NO_COMMAND), true),
        ("a dump whose rows are counted", service_with_dump("", NO_COMMAND), false),
        ("a restore", restore, false),
    ] {
        order.container.as_mut().unwrap().healthcheck = None;
        let refusal = Node::new(Works, Works).volumes.checks(&order).await.err();
        let refusal = refusal.map(|status| status.code());
        assert_eq!(refusal, is_refused.then_some(Code::FailedPrecondition), "{case}");
    }
}

#[tokio::test]
async fn a_drill_begins_only_if_the_disk_has_room() {
    let node = Node::new(Works, Works);
    for (size_bytes, expected) in [(1, Ok(())), (u64::MAX, Err(Code::ResourceExhausted))] {
        let checked = node.volumes.check_drill_room(&[dump_of(size_bytes)], node.root.path()).await;
        assert_eq!(checked.map_err(|status| status.code()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_is_loaded_with_the_given_command() {
    let node = Node::new(Works, Works);
    assert_eq!(node.drill(&service_with_dump("load", NO_COMMAND)).await, "not compared");
    assert_eq!(node.count_runs("load"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_load_that_fails_is_not_repeated() {
    let node = Node::new(Works, Works);
    let outcome = node.drill(&service_with_dump("fail", NO_COMMAND)).await;
    assert_eq!(outcome, "failed: the command that loads the dump exited with code 1");
    assert_eq!(node.count_runs("fail"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_loaded_dump_is_checked_in_a_new_container() {
    let (on_loaded_data, during_load) = (Hangs, Works);
    let node = Node::new(on_loaded_data, during_load);
    let outcome = node.drill(&service_with_dump("load", "query")).await;
    assert!(outcome.starts_with("failed: the health check has not succeeded"), "{outcome}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_does_not_take_a_database_that_fails_its_check() {
    let mut order = service_with_dump("load", "fail");
    (order.loaded_path, order.may_be_incomplete) = ("/data".into(), true);
    let outcome = Node::new(Works, Works).drill(&order).await;
    assert!(outcome.starts_with("failed: the command has not succeeded"), "{outcome}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_notices_a_load_that_changes_no_file() {
    let order =
        DrillCommand { loaded_path: "/data".into(), ..service_with_dump("load", NO_COMMAND) };
    let outcome = Node::new(Works, Works).drill(&order).await;
    assert!(outcome.starts_with("incomplete: the loaded database lacks: the whole"), "{outcome}");
}

#[tokio::test]
async fn a_restore_takes_only_a_new_volume_at_the_path_of_the_data() {
    let node = Node::new(Works, Works);
    let mut order = service(NO_COMMAND);
    order.container.as_mut().unwrap().mounts =
        vec![volume_mount("live", "/live"), volume_mount("", "/logs"), volume_mount("", "/data")];
    let restored = Restored { data: BTreeMap::new(), dump: None };
    let container =
        DrillContainer::start(&node.volumes.docker, &order, &restored, "").await.unwrap();
    let found = [container.folder_at("/data/").await.ok(), container.folder_at("/live").await.ok()];
    container.remove().await.unwrap();
    assert_eq!(found, [Some(node.root.path().join(format!("{:064x}", 2))), None]);
}

#[tokio::test]
async fn only_the_containers_of_ended_drills_are_removed() {
    let node = Node::new(Works, Works);
    let running = node.volumes.transfers.lock().begin_again(VOLUME, 1);
    for (prefix, labels, stays) in [
        ("skep-drill-", json!({ "skep.drill": "ended" }), false),
        ("skep-drill-", json!({ "skep.drill": running.temporary_name }), true),
        ("skep-drill-", json!({ "skep.drill": "ended", TASK_LABEL: "task" }), true),
        ("web-", json!({ "skep.drill": "ended" }), true),
    ] {
        let name = generate_name(prefix);
        node.containers.all.lock().insert(name.clone(), json!({ "Labels": labels }));
        node.volumes.remove_ended_drills().await;
        assert_eq!(node.containers.all.lock().contains_key(&name), stays, "{name} {labels}");
    }
}
