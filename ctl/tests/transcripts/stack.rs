//! Transcripts of `skep stack`. The fake daemon does not run deployments, so the command does.

use skep_proto::swarmkit::{UpdateStatus, update_status::UpdateState};
use tonic::Status;

use crate::support::{FakeDaemon, World};

const FILE: &str = "
services:
  web:
    image: nginx:${VERSION:-1.27}
    configs: [motd]
    depends_on: [db]
    deploy: {update_config: {monitor: 1ms}}
  db:
    image: postgres:17
    secrets: [key]
    deploy: {update_config: {monitor: 1ms}}
configs: {motd: {file: ./motd}}
secrets: {key: {file: ./key}}
";

/// A daemon, and the path of a Compose file with what it names.
fn daemon() -> (FakeDaemon, String) {
    let daemon = FakeDaemon::start(World::active());
    daemon.file("motd", "hello\nworld\n");
    daemon.file("key", "secret");
    let file = daemon.file("compose.yaml", FILE);
    (daemon, file)
}

fn deploy(daemon: &FakeDaemon, file: &str, options: &[&str]) -> String {
    daemon.skep(&[&["stack", "deploy", "--quiet", "-c", file, "shop"], options].concat())
}

#[test]
fn a_stack_from_deploy_to_rm() {
    let (daemon, file) = daemon();
    assert_eq!(
        deploy(&daemon, &file, &[]),
        "\
Creating network shop_default
Creating secret shop_key
Creating config shop_motd
Creating service shop_db
Creating service shop_web
"
    );

    assert_eq!(deploy(&daemon, &file, &["--dry-run"]), "No changes.\n");
    assert_eq!(deploy(&daemon, &file, &[]), "", "nothing to do");

    assert_eq!(daemon.skep(&["stack", "ls"]), "NAME   SERVICES\nshop   2\n");
    assert_eq!(
        daemon.skep(&["stack", "services", "--format", "name,replicas", "shop"]),
        "NAME       REPLICAS\nshop_db    1/1\nshop_web   1/1\n"
    );
    let tasks = ["stack", "ps", "--format", "{{.Name}} {{.Image}}", "shop"];
    assert_eq!(daemon.skep(&tasks), "shop_db.1 postgres:17\nshop_web.1 nginx:1.27\n");
    let history = ["stack", "history", "--format", "{{.ID}} {{.Status}} {{.Origin}}", "shop"];
    assert_eq!(daemon.skep(&history), "1 complete file\n");

    assert_eq!(
        daemon.skep(&["stack", "rm", "shop"]),
        "\
Removing service shop_web
Removing service shop_db
Removing secret shop_key
Removing config shop_motd
Removing config shop.deployment-1
Removing network shop_default
"
    );
    assert_eq!(
        daemon.skep(&["stack", "rm", "shop"]),
        "! Error: no such stack: shop (see 'skep stack ls')\nexit 1\n"
    );
}

#[test]
fn a_removal_continues_through_a_change_of_leader() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    for method in ["RemoveService", "RemoveService", "RemoveSecret", "RemoveConfig"] {
        daemon.world().answer_next(method, Err(Status::unavailable("there is no leader")));
    }

    let printed = daemon.skep(&["stack", "rm", "shop"]);

    assert!(printed.ends_with("Removing network shop_default\n"), "{printed}");
    let world = daemon.world();
    assert_eq!([world.services.len(), world.secrets.len(), world.configs.len()], [0; 3]);
}

#[test]
fn a_service_that_cannot_be_removed_keeps_the_files_and_the_history() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    daemon.world().answer_next("RemoveService", Err(Status::permission_denied("it is locked")));

    let printed = daemon.skep(&["stack", "rm", "shop"]);

    assert!(printed.contains("it is locked") && printed.ends_with("exit 1\n"), "{printed}");
    let files = || {
        let world = daemon.world();
        [world.secrets.len(), world.configs.len()]
    };
    assert_eq!(files(), [1, 2]);
    daemon.skep(&["stack", "rm", "shop"]);
    assert_eq!(files(), [0, 0]);
}

#[test]
fn a_stop_scales_each_service_to_zero_under_a_stock_leader() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    daemon.world().refuse("StopService", Status::unimplemented("unknown service"));

    assert_eq!(daemon.skep(&["stop", "--detach", "-p", "shop"]), "web\ndb\n");

    let listed = daemon.skep(&["stack", "services", "--format", "{{.Replicas}}", "shop"]);
    assert!(listed.lines().map(|line| line.ends_with("/0")).eq([true; 2]), "{listed}");
}

#[test]
fn a_repeated_removal_waits_for_the_tasks_of_the_first() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    let mut world = daemon.world();
    let web = world.services.pop().unwrap();
    let task = world.tasks.iter_mut().find(|task| task.service_id == web.id).unwrap();
    task.service_annotations = web.spec.unwrap().annotations;
    drop(world);

    assert_eq!(
        daemon.skep(&["stack", "rm", "--wait", "1ms", "shop"]),
        "! Error: 1 task of stack shop did not stop within 1ms; run the command again to remove \
         the rest of stack shop\nexit 3\n"
    );

    assert_eq!(daemon.world().services.len(), 1, "the database waits for the web service");
}

#[test]
fn a_failure_leaves_the_services_that_would_follow_as_they_are() {
    for (verb, next) in [("restart", "web"), ("stop", "db")] {
        let (daemon, file) = daemon();
        deploy(&daemon, &file, &[]);
        let before = daemon.world().services.clone();
        daemon.world().answer_next("UpdateService", Err(Status::permission_denied("no")));

        let printed = daemon.skep(&[verb, "--quiet", "-p", "shop"]);

        let advice = format!("to continue, run 'skep {verb} -p shop {next}'");
        assert!(printed.contains(&advice) && printed.ends_with("exit 1\n"), "{printed}");
        assert_eq!(daemon.world().services, before);
        assert_eq!(daemon.skep(&[verb, "--detach", "-q", "-p", "shop", next]), format!("{next}\n"));
    }
}

#[test]
fn a_named_service_starts_after_the_stopped_ones_that_it_needs() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    let start = || daemon.skep(&["start", "--detach", "-p", "shop", "web"]);
    assert_eq!(start(), "web\n");

    daemon.skep(&["stop", "--detach", "-p", "shop"]);

    assert_eq!(start(), "db\nweb\n");
}

#[test]
fn a_dry_run_prints_each_field_and_changes_nothing() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    daemon.file("motd", "hello\nthere\n");
    daemon.file("key", "other");
    let objects = |daemon: &FakeDaemon| {
        let world = daemon.world();
        (world.secrets.len(), world.configs.len(), world.services.clone())
    };
    let before = objects(&daemon);

    let changed = deploy(&daemon, &file, &["--dry-run"]);
    let names = regex_free(&changed);
    assert_eq!(
        names,
        "\
~ secret shop_key: new content, as shop_key-DIGEST
~ config shop_motd: new content, as shop_motd-DIGEST
    ~ Data: world -> there
~ service shop_web
    ~ TaskTemplate.ContainerSpec.Configs: …
~ service shop_db
    ~ TaskTemplate.ContainerSpec.Secrets: …
! Summary:
!   web: configs or mounted files
!   db: secrets
! 
! Task placement is not supported by this daemon.
exit 10
"
    );
    assert_eq!(objects(&daemon), before);
}

/// The text with the digests in names left out, and without the fields of references.
fn regex_free(text: &str) -> String {
    let line = |line: &str| -> String {
        if let Some((before, _)) = line.split_once("ContainerSpec.") {
            let field = line[before.len()..].split(':').next().unwrap_or_default();
            return format!("{before}{field}: …\n");
        }
        match line.rsplit_once('-') {
            Some((before, digest)) if digest.len() == 8 => format!("{before}-DIGEST\n"),
            _ => format!("{line}\n"),
        }
    };
    text.lines().map(line).collect()
}

#[test]
fn new_content_gets_a_new_name_and_the_old_one_comes_back() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    daemon.file("key", "other");
    let said = deploy(&daemon, &file, &[]);
    assert_eq!(regex_free(&said), "Creating secret shop_key-DIGEST\nUpdating service shop_db\n");
    let rollback = ["stack", "rollback", "--quiet", "shop"];
    let back = "Rolling back to deployment 1\nUpdating service shop_db\n";
    assert_eq!(daemon.skep(&rollback), back);
    // Nobody uses the new one after this.
    daemon.skep(&["stack", "history", "--clear", "shop"]);
    assert_eq!(daemon.skep(&["secret", "ls", "--format", "{{.Name}}"]), "shop_key\n");
}

#[test]
fn a_failure_names_the_service_and_the_way_back() {
    let (daemon, file) = daemon();
    daemon.world().refuse("CreateService", tonic::Status::invalid_argument("no such port"));
    assert_eq!(
        deploy(&daemon, &file, &[]),
        "\
Creating network shop_default
Creating secret shop_key
Creating config shop_motd
! Error: stack shop did not converge: cannot create service shop_db: no such port; correct that, and deploy again
exit 3
"
    );
    let (daemon, file) = self::daemon();
    deploy(&daemon, &file, &[]);
    let content = FILE.replace("1.27", "broken");
    daemon.file("compose.yaml", &content);
    daemon.world().next_update_ends_as = Some(UpdateStatus {
        state: UpdateState::Paused.into(),
        message: "task t9 failed".into(),
        ..UpdateStatus::default()
    });
    assert_eq!(
        deploy(&daemon, &file, &[]),
        "\
Updating service shop_web
! Error: stack shop did not converge: service shop_web: update paused: task t9 failed ('skep service ps shop_web' \
shows its tasks); 'skep stack rollback shop' goes back
exit 3
"
    );
    // The next deployment lets the managers go on.
    assert_eq!(deploy(&daemon, &file, &[]), "Updating service shop_web\n");
}

#[test]
fn services_that_left_the_file_stay_until_they_are_pruned() {
    let (daemon, file) = daemon();
    deploy(&daemon, &file, &[]);
    daemon.file(
        "compose.yaml",
        "services: {db: {image: 'postgres:17', deploy: {update_config: {monitor: 1ms}}}}",
    );
    let said = deploy(&daemon, &file, &[]);
    assert!(said.contains("still running: shop_web; remove them with --prune"), "{said}");
    let said = deploy(&daemon, &file, &["--prune", "--profile", "typo"]);
    assert!(said.contains("--prune with the unknown profile typo"), "{said}");
    let said = deploy(&daemon, &file, &["--prune", "--detach"]);
    assert_eq!(said, "Removing service shop_web\n");
    assert_eq!(daemon.skep(&["stack", "ls", "--format", "{{.Services}}"]), "1\n");
}

#[test]
fn what_can_never_start_is_refused_before_anything_changes() {
    let (daemon, _) = daemon();
    let circle = daemon.file(
        "circle.yaml",
        "services: {a: {image: x, depends_on: [b]}, b: {image: x, depends_on: [a]}}",
    );
    let said = deploy(&daemon, &circle, &[]);
    assert!(said.contains("exit 1"), "{said}");
    let missing = daemon.file(
        "missing.yaml",
        "services: {a: {image: x, networks: [back]}}\nnetworks: {back: {external: true}}",
    );
    let said = deploy(&daemon, &missing, &[]);
    assert!(said.contains("network back, which does not exist"), "{said}");
    assert!(daemon.world().services.is_empty() && daemon.world().networks.is_empty());
}
