//! Stacks and settings of released versions, and the previous release's programs beside this
//! version's.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
};

use skep_proto::{
    skep::{ClusterSettings, Deployment},
    swarmkit::ListResourcesRequest,
};
use skep_records::{Typed as _, settings};
use skep_testkit::{
    released::{ReleasedState, previous_release, states},
    skepd_process::{SETTLE_LIMIT, Skepd, SkepdCluster, SkepdOptions},
};
use tokio::task::block_in_place;

use super::{
    failures::deploy_pairs,
    managers::{Operator, skepd, succeeded, workers},
};
use crate::daemon::skepd::SKEP;

/// Checks the settings and the stack that were recorded with a release.
async fn check_recorded(release: &ReleasedState, old_skep: &Path, manager: &Skepd) {
    let migrated = async |manager: &Skepd| {
        let listed = manager.control_client().list_resources(ListResourcesRequest::default()).await;
        let resources = listed.map_err(|status| status.to_string())?.into_inner().resources;
        let deployments = resources.iter().filter_map(|found| skep_records::decode(found).ok());
        let deployments = deployments.filter(|found: &Deployment| found.stack == "shop").count();
        let found = resources
            .iter()
            .find(|resource| resource.kind == ClusterSettings::KIND)
            .filter(|_| deployments == 2);
        found.map(|found| skep_records::decode(found).unwrap()).ok_or(format!("{resources:?}"))
    };
    let stored: ClusterSettings =
        manager.wait_for("the migration", SETTLE_LIMIT, migrated).await.unwrap();
    assert_eq!(settings::lost_node_limits(&stored).at_once(1000), 17);
    assert_eq!(settings::demote_after(&stored).unwrap().as_secs(), 24 * 3600);

    let (new, old) = (Operator::new(manager), Operator::with(old_skep, manager));
    assert!(old.run("swarm inspect").contains(r#""skep.lost-nodes.at-once": "17""#));
    assert_eq!(new.history("shop"), "2:complete 1:complete ");
    if release.has_projects() {
        assert_eq!(new.run("stack files blog"), release.recorded("open", "stack-files.txt"));
    }
    let rolled_back = new.run("stack rollback --detach shop");
    assert_eq!(rolled_back, "Rolling back to deployment 1\nUpdating service shop_app\n");
    let file = release.file("open", "shop.yaml");
    let mut dry_run = new.command("stack deploy --dry-run shop -c");
    assert_eq!(
        succeeded(block_in_place(|| dry_run.arg(file).env("V", "1").output())),
        "No changes.\n"
    );
    assert!(old.history("shop").starts_with("3:"));
}

/// Opens the state of a release and restores its backups. `old_skep` reads the results too.
async fn open_and_restore(release: &ReleasedState, old_skep: &Path) {
    let start = async || Skepd::start(SkepdOptions::new(skepd(), "manager-1")).await.unwrap();
    let mut manager = start().await;
    manager.kill();
    release.unpack_state("open", &manager.state_dir());
    manager.restart().await.unwrap();
    manager.wait_until_active().await.unwrap();
    check_recorded(release, old_skep, &manager).await;

    for backup in ["plain.backup", "sealed.backup"] {
        let manager = start().await;
        let operator = Operator::new(&manager);
        let mut restore = operator.command("backup restore");
        if backup == "sealed.backup" {
            restore.arg("--passphrase-file").arg(release.file("open", "passphrase.txt"));
        }
        succeeded(block_in_place(|| restore.arg(release.file("open", backup)).output()));
        check_recorded(release, old_skep, &manager).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_state_and_its_backups_open_with_their_settings_and_roll_back() {
    for release in states().into_iter().filter(ReleasedState::has_stacks) {
        open_and_restore(&release, Path::new(SKEP)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_command_line_reads_the_migrated_settings_and_history() {
    let Some(release) = previous_release() else { return };
    open_and_restore(&release.state, &release.skep_program()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_and_new_command_lines_share_one_history() {
    let Some(release) = previous_release() else { return };
    let cluster = SkepdCluster::form(&skepd(), 1).await.unwrap();
    let _workers = workers(&cluster.managers).await;
    let manager = &cluster.managers[0];
    let (new, old) = (Operator::new(manager), Operator::with(&release.skep_program(), manager));
    for (version, operator) in (1..).zip([&new, &old, &new, &old]) {
        succeeded(block_in_place(|| operator.deploy("shop", version).output()));
    }
    assert_eq!(new.history("shop"), "4:complete 3:complete 2:complete 1:complete ");
    assert_eq!(old.history("shop"), new.history("shop"));
    new.run("stack rollback --quiet shop");
    assert_eq!(new.version("shop"), 3);
    old.run("stack rollback --quiet --to 1 shop");
    assert_eq!(new.version("shop"), 1);
    old.run("stack rm shop");
    succeeded(block_in_place(|| new.deploy("shop", 5).output()));
    assert_eq!(old.history("shop"), "1:complete ");

    old.run("swarm update --dead-manager-after 1h --lost-nodes-at-once 3");
    old.run("swarm update --dead-manager-after 0");
    let swarm = new.run("swarm inspect");
    assert!(swarm.contains("at-once") && !swarm.contains("dead-managers"), "{swarm}");
}

/// Deploys projects with data, and removes the volumes of another.
fn check_projects(operator: &Operator) {
    for (project, mount) in [("named", "data:/data"), ("bound", "/srv/data:/data")] {
        let service = format!("{{image: 'app:1', volumes: ['{mount}']}}");
        let file = format!("services: {{a: {service}, b: {service}}}\nvolumes: {{data: }}\n");
        operator.write("data.yaml", &file);
        operator.run(&format!("up --detach -f data.yaml -p {project}"));
    }
    operator.write("plain.yaml", "services: {a: {image: 'app:1'}}");
    operator.run("up --detach -f plain.yaml -p plain");
    operator.run("down --volumes -p plain");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_leader_runs_deployments_and_a_new_leader_continues() {
    let Some(release) = previous_release() else { return };
    let mut cluster = SkepdCluster::form(&release.skepd(), 3).await.unwrap();
    let _workers = workers(&cluster.managers).await;
    let leader = cluster.leader().await.unwrap();
    let upgraded = &mut cluster.managers[(leader + 1) % 3];
    upgraded.stop().await.unwrap();
    upgraded.options().program = skepd();
    upgraded.restart().await.unwrap();
    upgraded.wait_until_active().await.unwrap();
    let name = upgraded.name().to_owned();
    let operator = Operator::new(upgraded);
    deploy_pairs(&Operator::new(&cluster.managers[leader]), 5);

    check_projects(&operator);
    check_projects(&Operator::new(&cluster.managers[leader]));

    let mut client = operator.deploy("shop", 1).env("START", "500ms").spawn().unwrap();
    let mut lines = BufReader::new(client.stdout.take().unwrap()).lines();
    assert!(block_in_place(|| lines.any(|line| line.unwrap().ends_with("shop_db"))));
    client.kill().unwrap();
    client.wait().unwrap();
    assert_eq!(operator.history("shop"), "1:started ");
    operator.run(&format!("raft transfer {name}"));
    operator.run("stack status --follow shop");
    assert_eq!((operator.version("shop"), operator.history("shop")), (1, "1:complete ".into()));
}
