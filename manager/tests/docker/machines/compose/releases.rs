//! Tests a release on a real engine: its files, its one-off tasks, and the backup before it.

use std::fs;

use skep_testkit::requirements::{missing_programs, skipped};

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const UP: &str = "cd shop && skep up --quiet --pull never";

/// Saves a project. Its services get their image and short waits with `<<: *all`.
fn save(machine: &Machine, text: &str) {
    let file = format!(
        "x-all: &all
  image: '{IMAGE}'
  pull_policy: never
  command: [sleep, '9999']
  stop_signal: KILL
  restart: always
  network_mode: host
  deploy: {{update_config: {{monitor: 2s}}, rollback_config: {{monitor: 100ms}}}}
{text}"
    );
    machine.sh("mkdir -p shop");
    fs::write(machine.host().lib_dir().join("shop/compose.yaml"), file).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_folder_of_code_is_replaced_whole_and_returns_in_a_rollback() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    save(machine, "services: {web: {<<: *all, volumes: ['./app:/app:ro']}}");
    // The lists of so many files and removals are stored compressed, and so much content is sent
    // in batches.
    let build = |first: u32| {
        machine.sh(&format!(
            "rm -rf shop/app && mkdir -p shop/app/node_modules/a-package-with-a-long-name/dist && cd shop/app
             for jar in a b; do head -c 20M /dev/urandom > $jar.jar; done
             seq {first} {} | split -l 1 -a 5 --numeric-suffixes={first} - $(echo node_modules/*/dist)/chunk-",
            first + 12_000
        ));
        machine.sh("cd shop/app && find . -type f | sort | xargs md5sum | md5sum")
    };
    let deployed = || {
        machine.sh(
            "skep exec shop_web sh -c 'cd /app && find . -type f | sort | xargs md5sum | md5sum'",
        )
    };

    let first = build(0);
    machine.sh(UP);
    assert_eq!(deployed(), first);

    let second = build(10_000);
    machine.sh(UP);
    assert_eq!(deployed(), second);
    assert_eq!(machine.sh(UP), "");

    machine.sh("skep stack rollback --quiet shop");
    assert_eq!(deployed(), first);
}

#[tokio::test(flavor = "multi_thread")]
async fn services_that_share_a_folder_go_back_with_its_files() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    save(
        machine,
        "services:
  worker: {<<: *all, volumes: [./app:/app], command: [sh, -c, 'cp /app/main /loaded; sleep 9999']}
  web: {<<: *all, volumes: [./app:/app], command: [sh, -c, 'grep good /app/main && sleep 9999'], depends_on: [worker]}",
    );
    machine.sh(&format!("mkdir shop/app && echo good > shop/app/main && {UP}"));

    let broken = format!("echo broken > shop/app/main && {UP}");
    machine.refuses(&broken, 3, "shop_worker goes back with the files that it shares");

    machine.sh_until("skep exec shop_worker cat /loaded", "good");
    machine.sh_until("skep exec shop_web cat /app/main", "good");
    machine.sh(&format!("echo good again > shop/app/main && {UP}"));
    assert_eq!(machine.sh("skep exec shop_worker cat /loaded"), "good again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_was_emptied_gets_its_code_although_a_deployment_waits() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    save(
        machine,
        "services: {web: {<<: *all, volumes: [./html:/html], deploy: {update_config: {monitor: 8s}}}}",
    );
    machine.sh(&format!("mkdir shop/html && echo hello > shop/html/index && {UP}"));
    let volume = machine.sh("skep volume ls --quiet");
    machine.sh("cd shop && skep stop --quiet");
    machine.sh_until(&format!("env -u DOCKER_HOST sh -c 'docker container prune -f; docker volume rm {volume}' | tail -n 1 | grep -x {volume} && echo removed"), "removed");
    machine.try_sh(&format!("{UP} --wait 3s"));

    machine.sh(&format!("skep volume accept --empty {volume}"));
    machine.sh(UP);

    assert_eq!(machine.sh("skep exec shop_web cat /html/index"), "hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_gets_the_new_secret_and_changes_no_service() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    save(
        machine,
        "services:
  web: {<<: *all, secrets: [key], volumes: [./app:/app, 'data:/data']}
  tool: {<<: *all, profiles: [tools], volumes: [./scripts:/scripts, 'data:/data']}
secrets: {key: {file: key}}
volumes: {data: }",
    );
    machine.sh(&format!("mkdir shop/app && echo old | tee shop/key shop/app/main && {UP}"));

    machine.sh("cd shop && echo new > key && echo row | skep run web sh -c 'cat /run/secrets/key - > /data/rows'");

    let shown = "skep exec shop_web cat /run/secrets/key /data/rows";
    assert_eq!(machine.sh(shown), "old\nnew\nrow");
    machine.refuses("cd shop && echo new > app/main && skep run web true", 125, "'skep up' first");
    assert_eq!(machine.sh("skep exec shop_web cat /app/main"), "old");
    machine.sh(&format!("{UP} web && skep run web true"));
    assert_eq!(machine.sh(shown), "new\nnew\nrow");

    // No service has the files of the tool, so they follow the folder.
    for text in ["one", "two"] {
        let run = "skep run tool cat /scripts/a /data/rows 2> said";
        let line =
            format!("cd shop && mkdir -p scripts && echo {text} > scripts/a && {run} || cat said");
        assert_eq!(machine.sh(&line), format!("{text}\nnew\nrow"));
    }
}

/// Deploys a wiki with data and a repository, and tags the image `127.0.0.1:1/wiki:2`. Then it
/// saves the project with these further fields.
async fn wiki_before_an_upgrade(fields: &str) -> Option<Vec<Machine>> {
    if skipped(missing_programs("backups", &["restic"])) {
        return None;
    }
    let machines = Machine::start(1).await?;
    let machine = &machines[0];
    form_swarm(&machines);
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    let project = |fields| {
        format!(
            "services: {{wiki: {{<<: *all, volumes: ['data:/data'], {fields}}}}}\nvolumes: {{data: }}"
        )
    };
    save(machine, &project(String::new()));
    machine.sh(UP);
    machine.sh("skep exec shop_wiki sh -c 'echo pages > /data/rows'");

    machine.sh(&format!("env -u DOCKER_HOST docker tag {IMAGE} 127.0.0.1:1/wiki:2"));
    save(machine, &project(format!("image: '127.0.0.1:1/wiki:2', {fields}")));
    Some(machines)
}

/// Returns the first command in quotes that begins with these words.
#[track_caller]
fn advised<'s>(said: &'s str, words: &str) -> &'s str {
    said.split('\'').find(|part| part.starts_with(words)).unwrap_or_else(|| panic!("{said}"))
}

const MIGRATION: &str = "command: [sh, -c, 'echo half > /data/rows; exit 1']";

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_image_names_the_backup_from_before_its_first_run() {
    let Some(machines) = wiki_before_an_upgrade(MIGRATION).await else { return };
    let machine = &machines[0];
    machine.refuses("cd shop && skep run wiki", 1, "backed up as");

    let (code, said) = machine.try_sh(UP);

    assert!(code == 3 && said.contains("backed up as"), "{said}");
    let (rollback, restore) =
        (advised(&said, "skep stack rollback"), advised(&said, "skep volume restore"));
    machine.refuses(rollback, 1, restore);
    machine.sh(&format!("{rollback} --yes --quiet && {restore} --yes --quiet"));
    machine.sh_until("skep exec shop_wiki cat /data/rows", "pages");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_that_fails_twice_names_the_backup_from_before_its_first_attempt() {
    let fields = format!("pre_start: [{{{MIGRATION}}}]");
    let Some(machines) = wiki_before_an_upgrade(&fields).await else { return };
    let machine = &machines[0];
    machine.refuses(UP, 3, "may have changed data");

    let (_, said) = machine.try_sh(UP);

    machine.sh(&format!("{} --yes --quiet", advised(&said, "skep volume restore")));
    machine.sh_until("skep exec shop_wiki cat /data/rows", "pages");
}
