//! Which host paths a restore replaces, and on which node.

use skep_placement::paths::saved::is_on;

use super::*;

const PATH: &str = "db:/srv/a";

/// The database on node1 has `data` and the path. Only the path has a backup, like this one.
async fn with_saved_path(backup: Backup) -> Swarm {
    let swarm = Swarm::with_repository(labelled("files").mount(mount::Type::Bind, "/srv/a")).await;
    let (volume, service_name) = (PATH.into(), "db".into());
    let backup = Backup { swarm: "cluster".into(), volume, slot: 1, service_name, ..backup };
    swarm.add_backup(&backup, "", 1);
    swarm
}

fn dry_run(names: &[&str]) -> RestoreBackupsRequest {
    let volumes = names.iter().map(|name| (*name).into()).collect();
    RestoreBackupsRequest { volumes, stop: true, dry_run: true, ..Default::default() }
}

async fn outcome(swarm: &Swarm, request: RestoreBackupsRequest) -> String {
    let plan = match swarm.backups.restore(&request, None).await {
        Ok(plan) => plan,
        Err(error) => return error.to_string(),
    };
    let doubt = if plan.has_doubt { ", with a doubt" } else { "" };
    match plan.runs.first() {
        Some(run) => format!("{} on {}{doubt}", run.names().join(" "), run.node_id),
        None if plan.skipped_volumes.is_empty() => "nothing".into(),
        None => "skipped".into(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_of_all_replaces_only_a_path_that_has_lost_its_files() {
    for (path_is, files, shrunk_from_bytes, expected) in [
        ("filled", 1, 0, "nothing"),
        ("empty", 1, 0, "db:/srv/a on node1"),
        ("empty", 0, 0, "nothing"),
        ("empty", 0, 9000, "skipped"),
        ("missing", 0, 0, "db:/srv/a on node1"),
        ("on a silent node", 1, 0, "skipped"),
        ("on a lost node", 1, 0, "db:/srv/a on node2, with a doubt"),
    ] {
        let swarm =
            with_saved_path(Backup { files, shrunk_from_bytes, ..Default::default() }).await;
        match path_is {
            "missing" => {}
            "on a silent node" => swarm.nodes.disk("node1").is_silent = true,
            "on a lost node" => swarm.lose("node1").await,
            _ => swarm.nodes.disk("node1").paths = [("/srv/a".into(), path_is == "filled")].into(),
        }
        assert_eq!(outcome(&swarm, dry_run(&[])).await, expected, "{path_is}, {files} saved");
    }
}

#[tokio::test(start_paused = true)]
async fn another_path_must_be_one_for_data_and_its_files_are_a_doubt() {
    let swarm = with_saved_path(Backup::default()).await;
    swarm.nodes.disk("node1").paths.extend(["/srv/a", "/srv/full"].map(|path| (path.into(), true)));
    let refusal = "for a host path, --as needs the absolute path of a folder for data";
    for (new_name, node_id, expected) in [
        ("", "", "db:/srv/a on node1"),
        ("/srv/new", "", "db:/srv/new on node1"),
        ("/srv/full", "", "db:/srv/full on node1, with a doubt"),
        ("/srv/full", "node2", "db:/srv/full on node2"),
        ("/var/lib/docker", "", refusal),
        ("copy", "", refusal),
    ] {
        let (new_name, node_id) = (new_name.into(), node_id.into());
        let request = RestoreBackupsRequest { new_name, node_id, ..dry_run(&[PATH]) };
        assert_eq!(outcome(&swarm, request).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_is_replaced_unasked_only_if_its_task_changes_the_node() {
    let swarm = with_saved_path(Backup::default()).await;
    let data = Backup {
        volume: "data".into(),
        ..swarm.backups.catalog().await.unwrap().backups.pop().unwrap()
    };
    swarm.add_backup(&data, "", 2);
    for (names, node_id, expected) in [
        (&["data"][..], "node1", "data on node1"),
        (&["data"], "node2", "data db:/srv/a on node2"),
        (&["data", PATH], "node2", "data db:/srv/a on node2"),
    ] {
        let request = RestoreBackupsRequest { node_id: node_id.into(), ..dry_run(names) };
        assert_eq!(outcome(&swarm, request).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_slot_of_a_lost_node_follows_its_restored_path() {
    let swarm = with_saved_path(Backup::default()).await;
    swarm.lose("node1").await;
    pass(20).await;
    let request =
        RestoreBackupsRequest { node_id: "node3".into(), dry_run: false, ..dry_run(&[PATH]) };
    let number = swarm.backups.restore(&request, None).await.unwrap().runs[0].number;
    swarm.until_run(number, RunPhase::Replacing).await;
    assert_eq!(
        ["node1", "node3"].map(|node| is_on(&swarm.store.view(), PATH, node)),
        [false, true]
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_under_another_path_takes_nothing_from_a_lost_node() {
    let swarm = with_saved_path(Backup::default()).await;
    swarm.lose("node1").await;
    let request = RestoreBackupsRequest { new_name: "/srv/new".into(), ..dry_run(&[PATH]) };
    assert_eq!(outcome(&swarm, request).await, "db:/srv/new on node2");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_changes_its_node_gets_only_its_own_path() {
    let swarm = with_saved_path(Backup::default()).await;
    swarm.create(labelled("files").mount(mount::Type::Bind, "/srv/a").replicas(2)).await;
    let path = swarm.backups.catalog().await.unwrap().backups.pop().unwrap();
    swarm.add_backup(&Backup { volume: "data".into(), ..path }, "", 2);
    let free = if swarm.tasks("db")[1].node_id == "node2" { "node3" } else { "node2" };
    let request = RestoreBackupsRequest { node_id: free.into(), ..dry_run(&["data"]) };
    assert_eq!(outcome(&swarm, request).await, format!("data {PATH} on {free}"));
}

#[tokio::test(start_paused = true)]
async fn a_path_with_a_mount_point_below_it_is_restored_only_on_request() {
    let mut swarm = with_saved_path(Backup::default()).await;
    let states = vec![found_paths::State::Filled.into()];
    let found = FoundPaths { states, mounts: vec!["/srv/a/disk".into()] };
    swarm.set_answer(Action::FindPaths, found.encode_to_vec());
    assert_refused(swarm.backups.restore(&dry_run(&[PATH]), None).await, "add --mix");

    let request = RestoreBackupsRequest { may_mix: true, ..dry_run(&[PATH]) };
    let warnings = swarm.backups.restore(&request, None).await.unwrap().warnings;
    assert!(warnings.concat().contains("/srv/a/disk on node1 is a mount point"), "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_says_that_no_node_can_take_the_path() {
    let swarm = with_saved_path(Backup::default()).await;
    for node in ["node2", "node3"] {
        swarm.set_availability(node, Availability::Drain).await;
    }
    swarm.lose("node1").await;
    assert_eq!(outcome(&swarm, dry_run(&[PATH])).await, "no node is ready and active; join one");
}
