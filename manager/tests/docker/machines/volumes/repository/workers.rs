//! A worker opens only the backups of its own data, and the operator's password opens all.

use skep_testkit::{
    released::previous_release,
    requirements::{missing_programs, skipped},
};

use super::{ACCESS, BUCKET, add_repository, start_storage, write};
use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::{block, form_swarm, wait_for_reports},
};

const MANUAL: &str = include_str!("../../../../../../docs/guides/restores.md");

/// From now on, the file `given` gets each password with which restic runs on this machine.
fn note_passwords(machine: &Machine) {
    let script =
        "#!/bin/sh\necho \"$RESTIC_PASSWORD\" >> /var/lib/given\nexec /var/lib/restic \"$@\"\n";
    write(machine, "noting", script);
    machine.sh(
        "chmod +x noting; cp $(command -v restic) restic; mount --bind noting $(command -v restic)",
    );
}

fn given_passwords(machine: &Machine) -> Vec<String> {
    machine.sh("sort --unique given").lines().map(str::to_owned).collect()
}

/// Deploys a project on a machine. The file `/data/file` in its volume has the project's name.
fn deploy(manager: &Machine, name: &str, machine: &Machine) {
    let file = format!(
        "services: {{app: {{image: '{IMAGE}', command: sleep 9999, stop_signal: KILL, volumes: ['data:/data'], \
         labels: {{skep.volume-backup: pause, skep.volume-backup.schedule: '@yearly'}}, \
         deploy: {{endpoint_mode: dnsrr, update_config: {{monitor: 100ms}}}}}}}}\nvolumes: {{data: {{}}}}"
    );
    manager.sh(&format!("mkdir {name}"));
    write(manager, &format!("{name}/compose.yaml"), &file);
    let node = machine.host().name();
    manager.sh(&format!("skep volume pin --force --node {node} {name}_data && cd {name} && skep up --quiet --pull never"));
    set_content(manager, name, name);
}

fn set_content(manager: &Machine, project: &str, text: &str) {
    manager.sh(&format!("skep exec {project}_app sh -c 'echo {text} > /data/file'"));
}

fn wait_for_content(manager: &Machine, project: &str, text: &str) {
    manager.sh_until(&format!("skep exec {project}_app cat /data/file"), text);
}

/// Returns all that stock restic reads with these passwords, in all repositories of a REST server.
/// A snapshot without the file of a volume shows as `other`.
fn readable(server: &Machine, passwords: &[String]) -> String {
    write(server, "passwords", &passwords.join("\n"));
    server.sh("for RESTIC_PASSWORD in $(< passwords); do for RESTIC_REPOSITORY in storage/me/*; do
           export RESTIC_PASSWORD RESTIC_REPOSITORY
           for id in $(restic --no-cache --no-lock --quiet list snapshots 2> /dev/null); do
             restic --no-cache --no-lock --quiet dump $id /_data/file || echo other
           done
         done; done | sort --unique | xargs")
}

#[tokio::test(flavor = "multi_thread")]
async fn on_an_append_only_server_each_worker_opens_only_its_data_and_one_machine_replaces_all() {
    if skipped(missing_programs("repositories of workers", &["restic", "restic-rest-server"])) {
        return;
    }
    let Some(machines) = Machine::start(4).await else { return };
    let [manager, first, second, new] = [0, 1, 2, 3].map(|index| &machines[index]);
    new.sh("mkdir storage; setsid restic-rest-server --path storage --no-auth --append-only < /dev/null > server.log 2>&1 &");
    new.sh_until("cat server.log", "start server");
    let url = format!("rest:http://{}:8000/me/swarm", new.host().addr());
    note_passwords(first);
    note_passwords(second);
    form_swarm(&machines[..3]);
    for (name, machine) in [("shop", manager), ("wiki", first), ("blog", first), ("cache", second)]
    {
        deploy(manager, name, machine);
    }
    write(manager, "password", "correct horse");
    manager.sh(&format!(
        "skep backup repository add --password-file password --cleanup-schedule off {url}"
    ));
    manager.sh("skep backup run --quiet");
    assert_eq!(readable(new, &given_passwords(first)), "blog wiki");
    assert_eq!(readable(new, &given_passwords(second)), "cache");

    // One volume goes to the second worker by a restore, and one by a move to the manager.
    let [to_second, to_manager] = [second, manager].map(|machine| machine.host().name());
    manager.sh(&format!("skep volume restore --quiet --yes --stop --node {to_second} wiki_data"));
    wait_for_content(manager, "wiki", "wiki");
    manager.sh(&format!("skep volume move --quiet blog_data --to {to_manager}"));
    manager.sh("skep backup drill --quiet --command 'grep blog /data/file' blog_app");
    set_content(manager, "wiki", "wiki2");
    set_content(manager, "blog", "blog2");
    manager.sh("skep backup run --quiet && skep backup check --quiet --all");
    assert_eq!(readable(new, &given_passwords(first)), "blog wiki");
    assert_eq!(readable(new, &given_passwords(second)), "cache wiki wiki2");

    // The server refuses what the storage's keys would allow.
    let worker = manager.sh("skep backup ls --format '{{.Worker}}' cache_data | head -n 1");
    let forget = format!(
        "export RESTIC_PASSWORD=$(head -n 1 given) RESTIC_REPOSITORY={url}-worker-{worker}
         curl -so /dev/null -w '%{{http_code}}' -X DELETE ${{RESTIC_REPOSITORY#rest:}}/snapshots/$(restic --no-cache -q list snapshots | head -n 1)"
    );
    assert_eq!(second.sh(&forget), "403");

    for lost in &machines[..3] {
        lost.kill_skepd();
        lost.host().kill().unwrap();
    }
    write(new, "password", "correct horse");
    new.start_skepd(&[]);
    let rebuild = format!("--repository {url} --password-file password");
    assert!(new.sh(&format!("skep backup restore --rehearse {rebuild}")).contains("cache_data"));

    // Without the second worker's folder, only the first one's older backup of `wiki` is left.
    let folder = format!("storage/me/swarm-worker-{worker}");
    new.sh(&format!("mv {folder} away"));
    let rehearsal = new.sh(&format!("! skep backup restore --rehearse {rebuild}"));
    assert!(rehearsal.contains("a newer one is gone"), "{rehearsal}");
    new.sh(&format!("mv away {folder}"));

    new.sh(&format!(
        "skep backup restore --new-machines --advertise-addr {} {rebuild}",
        new.host().addr()
    ));
    wait_for_reports(new);
    new.sh("skep volume restore --all --yes --quiet");
    for (project, text) in
        [("shop", "shop"), ("wiki", "wiki2"), ("blog", "blog2"), ("cache", "cache")]
    {
        wait_for_content(new, project, text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_bucket_with_versions_the_upgrade_step_takes_the_old_key_from_workers() {
    if skipped(missing_programs("repositories of workers", &["restic", "minio", "curl"])) {
        return;
    }
    let Some(release) = previous_release() else { return };
    let Some(machines) = Machine::start(2).await else { return };
    let (manager, worker) = (&machines[0], &machines[1]);
    let storage = start_storage(manager);
    note_passwords(worker);
    machines.iter().for_each(|machine| machine.start_release(&release));
    manager.init();
    worker.join(manager, "worker");
    wait_for_reports(manager);
    deploy(manager, "wiki", worker);
    add_repository(manager, &storage);
    let url = storage.restic_url(BUCKET);
    manager.sh(&format!(
        ". ./restic.env; curl --fail --silent --aws-sigv4 aws:amz:us-east-1:s3 \
         --user $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY --header x-amz-content-sha256:UNSIGNED-PAYLOAD \
         --data '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>' \
         --request PUT '{}?versioning='",
        url.trim_start_matches("s3:")
    ));
    let old_id =
        manager.sh("skep backup run --quiet > log && skep backup ls --format '{{.ID}}' wiki_data");
    write(manager, "old", &given_passwords(worker)[0]);
    let with_old_key = ". ./restic.env; RESTIC_PASSWORD_FILE=old restic snapshots";
    manager.sh(with_old_key);

    // The worker stays on the previous release.
    manager.stop_skepd();
    manager.start_skepd(&[]);
    wait_for_reports(manager);
    manager.sh_until("skep doctor; true", "skep backup repository add --replace");
    manager.sh("skep backup repository add --replace");
    assert!(manager.try_sh(with_old_key).1.contains("wrong password"));
    assert!(!manager.try_sh("skep doctor").1.contains("a key from 0.8.0"));

    set_content(manager, "wiki", "second");
    manager.sh("skep backup run --quiet");
    manager.sh(&format!("skep volume restore --quiet --yes --stop --id {old_id} wiki_data"));
    wait_for_content(manager, "wiki", "wiki");
    manager.sh("skep backup prune --quiet && skep backup check --quiet --all");
    let listed = manager.sh(&format!(
        "skep backup ls --repository {url} {ACCESS} --format '{{{{.Worker}}}}' wiki_data"
    ));
    assert_eq!(listed.lines().count(), 1, "only the newer backup has a worker: {listed}");

    let by_hand = block(MANUAL, "cat masterkey");
    let read = format!(
        "set -e; . ./restic.env; WORKER={listed}\n{by_hand}\nrestic -q dump --tag volume=wiki_data latest /_data/file"
    );
    assert_eq!(manager.sh(&read), "second");
}
