//! The storage of `skep up` on real engines: host paths, seeds, and what Compose has left.

use skep_testkit::requirements::{missing_programs, skipped};

use super::form_swarm;
use crate::docker::machines::machine::{IMAGE, Machine};

const UP: &str = "cd shop && skep up --quiet --pull never --seed ./data";

#[tokio::test(flavor = "multi_thread")]
async fn a_project_gets_its_host_paths_and_its_files() {
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    form_swarm(&machines);
    let file = format!(
        "{{services: {{app: {{image: '{IMAGE}', command: [/bin/sleep, '1000'], stop_grace_period: 1s, \
         volumes: ['./data:/data', '/run/media:/media:ro', '/run/new/logs:/logs'], \
         deploy: {{update_config: {{monitor: 1s}}}}}}}}}}"
    );
    manager
        .sh("mkdir -p shop/data && echo seeded > shop/data/app.db && chmod 4755 shop/data/app.db");
    manager.sh("head -c 3000000 /dev/urandom > shop/data/large");
    std::fs::write(manager.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    worker.sh(
        "mkdir /run/media && echo film > /run/media/film && docker network create shop_default",
    );

    manager.refuses(UP, 1, "has a network shop_default of its own");
    worker.sh("docker network rm shop_default");
    manager.sh(UP);
    let shown = "cat /data/app.db /media/film; stat -c %a /data/app.db /logs; wc -c < /data/large";
    let expected = "seeded\nfilm\n755\n755\n3000000";
    assert_eq!(worker.sh(&format!("docker exec $(docker ps -q) sh -c '{shown}'")), expected);
    manager.sh("test ! -e /run/new && test ! -e /run/media");

    manager.refuses("docker stack deploy -c shop/compose.yaml shop", 1, "deployed with 'skep up'");
    let removed = manager.sh("skep down --volumes --yes -p shop -f shop/compose.yaml");
    assert!(removed.contains("Removed volume shop_"), "{removed}");
    worker.sh("! docker volume ls -q | grep shop_ && test -d /run/new/logs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_colleagues_clone_deploys_its_changes_and_removes_nothing_that_git_ignores() {
    if skipped(missing_programs("the test of a clone", &["git"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let file = format!(
        "{{name: shop, services: {{app: {{image: '{IMAGE}', command: [/bin/sleep, '1000'], \
         stop_signal: KILL, volumes: ['./app:/app', './conf:/conf:ro'], \
         deploy: {{update_config: {{monitor: 100ms}}}}}}}}}}"
    );
    machine.sh("mkdir -p shop/{app/uploads,conf} && cd shop && echo 1 | tee app/{new,old,uploads/a} conf/{a,local}");
    std::fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    machine.sh("cd shop && git init -q && git add compose.yaml app/new app/old conf/a && git -c user.name=a -c user.email=a@example.org commit -qm first");
    machine.sh("cd shop && skep up --quiet --pull never && git clone -q . ../clone");

    let up = "cd clone && CI= SUDO_USER=bob skep up --quiet --pull never";
    machine.sh("cd clone && echo 2 > app/new && git rm -q app/old");
    machine.refuses(up, 1, "has deployed: ./conf/local");
    machine.refuses(up, 1, "--keep ./app/uploads/a keeps them");
    machine.sh(&format!("cp shop/conf/local clone/conf && {up} --keep ./app/uploads/a"));
    assert_eq!(
        machine.sh("skep exec shop_app grep -r . /app | sort"),
        "/app/new:2\n/app/uploads/a:1"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn down_removes_only_the_volumes_that_are_still_the_projects() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    machine.sh("mkdir shop");
    let write = |volumes: &[(&str, bool)]| {
        let mounts = volumes.iter().map(|(key, _)| format!("'{key}:/{key}',"));
        let declared = volumes.iter().map(|(key, is_external)| {
            format!("{key}: {{name: shop_{key}, external: {is_external}}},")
        });
        let file = format!(
            "{{services: {{app: {{image: '{IMAGE}', command: [/bin/sleep, '1000'], stop_signal: KILL, \
             volumes: [{}], deploy: {{update_config: {{monitor: 100ms}}}}}}}}, volumes: {{{}}}}}",
            String::from_iter(mounts),
            String::from_iter(declared)
        );
        std::fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
    };
    let up = "cd shop && skep up --quiet --pull never";
    let left = || machine.sh("docker volume ls -q | grep shop_ | sort | xargs");

    write(&[("own", false), ("deployed", false), ("edited", false), ("dropped", false)]);
    machine.sh(&format!("{up} && skep exec shop_app touch /{{own,deployed,edited,dropped}}/file"));
    write(&[("own", false), ("deployed", true), ("edited", false)]);
    machine.sh(&format!("{up} && skep down"));

    machine.sh("echo 'volumes: {edited: {external: maybe}}' > shop/compose.yaml");
    machine.refuses("cd shop && skep down -v", 1, "cannot tell which volumes are external");
    let by_last_deployment = "cd / && skep down --volumes -p shop";
    machine.refuses("cd shop && skep down -v -p shop", 1, by_last_deployment);
    write(&[("own", false), ("deployed", true), ("edited", true)]);
    let said = machine.sh("cd shop && skep down -v");
    assert!(said.contains("volume shop_dropped stays"), "{said}");
    assert_eq!(left(), "shop_deployed shop_dropped shop_edited");

    // Without the files, the last deployment decides.
    machine.sh(&format!("{by_last_deployment} && skep volume prune --yes --stack shop"));
    assert_eq!(left(), "shop_deployed");
}
