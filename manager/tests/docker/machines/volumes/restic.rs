//! The manual's recipe for backups, and its restore onto a new machine.

use skep_testkit::requirements::{missing_programs, skipped};

use super::{block, form_swarm, host_paths, wait_for_reports};
use crate::docker::machines::machine::{IMAGE, Machine};

const MANUAL: &str = include_str!("../../../../../docs/advanced/backup-jobs.md");

/// Replaces the images, and the remote repository by a folder that all machines see.
fn overrides(repository: &std::path::Path) -> String {
    let mounts = String::from_iter(host_paths().map(|path| format!("'{path}:{path}:ro', ")));
    let restic = format!(
        "{{image: '{IMAGE}', entrypoint: [/usr/bin/restic], environment: {{RESTIC_REPOSITORY: /repository}}, \
         volumes: [{mounts}'{}:/repository']}}",
        repository.display()
    );
    let script = "cd /var/lib/postgresql/data; trap 'echo stopped >> log; exit' TERM; echo started >> log; sleep 9999 & wait";
    format!(
        "services: {{backup: {restic}, restore: {restic}, db: {{image: '{IMAGE}', command: [/bin/sh, -c, \"{script}\"]}}}}"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored_onto_a_new_machine() {
    if skipped(missing_programs("backups of volumes", &["restic"])) {
        return;
    }
    let Some(machines) = Machine::start(3).await else { return };
    let ([manager, old, new], repository) =
        ([0, 1, 2].map(|number| &machines[number]), tempfile::tempdir().unwrap());
    form_swarm(&machines[..2]);
    for (name, text) in
        [("shop.yml", block(MANUAL, "skep.backup")), ("test.yml", overrides(repository.path()))]
    {
        std::fs::write(manager.host().lib_dir().join(name), text).unwrap();
    }
    manager.sh(
        "skep node update --availability pause self && for name in db restic s3; do echo secret | skep secret create $name -; done && \
         skep stack deploy --quiet --resolve-image never -c shop.yml -c test.yml shop && skep node activate self",
    );
    let log = "skep exec shop_db cat /var/lib/postgresql/data/log | xargs";

    // Without a repository the job fails, and the database starts again all the same.
    assert_eq!(manager.try_sh("skep service run shop_backup").0, 3);
    manager.sh_until(log, "started stopped started");
    assert_eq!(manager.sh("skep volume ls --format '{{.LastBackup}}' shop_data"), "never");
    manager.sh(&format!(
        "RESTIC_PASSWORD=secret restic --no-cache -r {} init",
        repository.path().display()
    ));
    manager.sh("skep service run shop_backup");
    manager.sh_until(log, "started stopped started stopped started");
    assert!(manager.try_sh("skep doctor").1.contains("the last backup of volume shop_data"));

    manager.sh_until("skep volume inspect -f '{{.LastOperation.Phase}}' shop_data", "done");
    old.kill_skepd();
    old.host().kill().unwrap();
    manager.sh(&format!("skep node rm --force {}", old.host().name()));
    new.start_skepd(&[]);
    new.join(manager, "worker");
    wait_for_reports(manager);
    manager.sh(&format!(
        "set -e; {}",
        block(MANUAL, "run shop_restore").replace("node-3", new.host().name())
    ));
    assert_eq!(
        new.sh("xargs < docker/volumes/shop_data/_data/log"),
        "started stopped started stopped started"
    );
}
