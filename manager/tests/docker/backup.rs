//! A swarm whose managers lose their disks and are restored from a backup. Its engines keep their
//! containers.

use skep_testkit::skepd_process::Skepd;
use tokio::task::block_in_place;

use crate::docker::{
    services::{
        command::{skep, text},
        spec::IMAGE,
    },
    support::{ENGINE_LIMIT, PLAIN, swarm_of, wait_until_ready},
    takeover::workload::containers,
};

const TASKS: usize = 4;

fn succeeds(manager: &Skepd, words: &[&str]) -> String {
    let output = skep(manager, words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    text(&output.stdout)
}

async fn wait_until_all_run(manager: &Skepd) {
    let all = async |manager: &Skepd| {
        let listed = succeeds(manager, &["service", "ls", "--format", "{{.Replicas}}"]);
        if listed == format!("{TASKS}/{TASKS}\n") { Ok(()) } else { Err(listed) }
    };
    manager.wait_for("all tasks to run", ENGINE_LIMIT, all).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn engines_keep_their_containers_when_all_managers_are_restored() {
    let Some(mut swarm) = swarm_of(3, &[PLAIN, PLAIN]).await else { return };
    for place in 0..2 {
        let engine = swarm.engine(place);
        block_in_place(|| engine.import_busybox(IMAGE)).unwrap();
        swarm.join(engine, &swarm.cluster.managers[place]).await;
    }
    let replicas = TASKS.to_string();
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name", "web"];
    let program = ["--replicas", &replicas, IMAGE, "sleep", "1000000"];
    succeeds(&swarm.cluster.managers[0], &[&create[..], &program].concat());
    wait_until_all_run(&swarm.cluster.managers[0]).await;
    let before = containers(swarm.engines.hosts());
    assert_eq!(before.len(), TASKS);

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("swarm.backup");
    let file = file.to_str().unwrap();
    succeeds(&swarm.cluster.managers[1], &["backup", "create", file]);
    for manager in &mut swarm.cluster.managers {
        manager.kill();
        std::fs::remove_dir_all(manager.state_dir()).unwrap();
    }
    swarm.cluster.managers[0].restart().await.unwrap();
    let restored = &swarm.cluster.managers[0];
    succeeds(restored, &["backup", "restore", file]);
    for place in 0..2 {
        wait_until_ready(restored, swarm.engine(place)).await;
    }
    wait_until_all_run(restored).await;
    assert_eq!(containers(swarm.engines.hosts()), before);
    // Scaling shows that the engines obey, and what they would have replaced by then.
    succeeds(restored, &["service", "scale", &format!("web={}", TASKS + 1)]);
    let after = containers(swarm.engines.hosts());
    assert_eq!(after.len(), TASKS + 1);
    assert!(before.iter().all(|(id, container)| after.get(id) == Some(container)));
}
