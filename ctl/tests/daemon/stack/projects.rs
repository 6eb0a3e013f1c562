//! `skep up` and `skep down`.

use super::succeeds;
use crate::daemon::skepd::{Daemon, text};

const PROJECT: &str = "
name: shop
x-fast: &fast {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
services:
  web:
    image: app:1
    volumes: ['./site.conf:/etc/site.conf:ro', uploads:/uploads]
    deploy: *fast
  worker: {image: 'app:1', volumes: [uploads:/in], deploy: *fast}
  debug: {image: 'app:1', profiles: [debug], deploy: *fast}
volumes: {uploads: }
";
const NODES: &str = "skep stack ps -f desired-state=running --format '{{.Node}}' shop | uniq";
const CONFIG: &str = "skep service inspect -f '{{range .Spec.TaskTemplate.ContainerSpec.Configs}}{{.ConfigName}}{{end}}' shop_web";

fn fails(daemon: &Daemon, command: &str) -> String {
    let output = daemon.run(command);
    assert_eq!(output.status.code(), Some(1), "$ {command}\n{}", text(&output));
    text(&output)
}

fn daemon() -> Daemon {
    let daemon = Daemon::with_workers(3);
    daemon.write("compose.yaml", PROJECT);
    daemon.write("site.conf", "one");
    daemon
}

#[test]
fn a_project_is_updated_rolled_back_removed_and_finds_its_node_again() {
    let daemon = daemon();
    assert!(!succeeds(&daemon, "skep up -q").contains("Warning"));
    let (node, first) = (succeeds(&daemon, NODES), succeeds(&daemon, CONFIG));
    assert_eq!(node.lines().count(), 1, "{node}");
    let elsewhere = "mkdir other && cp compose.yaml site.conf other && cd other && skep up -q";
    assert_eq!(succeeds(&daemon, elsewhere), "");

    daemon.write("site.conf", "two");
    let said = succeeds(&daemon, "skep up -q");
    assert!(said.ends_with("Updating service shop_web\n") && !said.contains("worker"), "{said}");
    succeeds(&daemon, "skep stack rollback -q --yes shop");
    assert_eq!(succeeds(&daemon, CONFIG), first);

    let said = succeeds(&daemon, "skep down");
    assert!(said.contains(&format!("volume shop_uploads stays on {node}")), "{said}");
    assert_eq!(succeeds(&daemon, "skep down -p shop"), "Project shop has no services.\n");
    succeeds(&daemon, "skep up -q");
    assert_eq!(succeeds(&daemon, NODES), node);
}

#[test]
fn a_project_is_edited_without_its_folder() {
    let daemon = daemon();
    succeeds(&daemon, "skep up -q --profile debug");
    let first = succeeds(&daemon, CONFIG);
    assert_eq!(succeeds(&daemon, "skep stack files shop"), PROJECT);
    succeeds(&daemon, "rm compose.yaml site.conf");
    assert_eq!(
        succeeds(&daemon, "skep stack redeploy --dry-run shop | tail -n 1"),
        "No changes.\n"
    );

    succeeds(&daemon, "skep stack files shop | sed '/^    image/s/app:1/app:2/' > compose.yaml");
    let said = succeeds(&daemon, "skep stack redeploy -q --prune --file compose.yaml shop");
    assert_eq!(said, "Updating service shop_web\n");
    assert_eq!(succeeds(&daemon, CONFIG), first);
    assert!(succeeds(&daemon, "skep stack files shop compose.yaml").contains("app:2"));
    assert!(fails(&daemon, "skep stack files shop site.conf").contains("it has compose.yaml"));

    succeeds(&daemon, "skep stack rollback -q --yes shop");
    assert_eq!(succeeds(&daemon, "skep stack files shop"), PROJECT);
    succeeds(&daemon, "skep service scale -d shop_web=2");
    assert!(succeeds(&daemon, "skep stack files shop").contains("changed since deployment 3"));
    succeeds(&daemon, "skep down -p shop");
    assert!(fails(&daemon, "skep stack files shop").contains("has no history"));
}

#[test]
fn nothing_of_another_profile_or_another_kind_of_stack_is_removed() {
    let daemon = daemon();
    succeeds(&daemon, "skep up -q --profile debug");
    assert!(fails(&daemon, "skep up -q --remove-orphans").contains("also remove shop_debug"));

    let said = succeeds(&daemon, "skep stack deploy -q -c compose.yaml blog");
    assert!(said.contains("'./site.conf' is not sent"), "{said}");
    let nodes = succeeds(&daemon, &NODES.replace("shop", "blog"));
    assert_eq!(nodes.lines().count(), 1, "the services that share a volume are apart: {nodes}");
    assert!(fails(&daemon, "skep down -p blog").contains("'skep stack rm blog'"));
    assert!(fails(&daemon, "skep up -q -p blog").contains("--convert"));
}

#[test]
fn exec_and_run_know_the_names_in_the_file() {
    let daemon = daemon();
    succeeds(&daemon, "skep up -q");
    // Simulated workers have no containers, so the command gets as far as the node.
    let said = text(&daemon.run("skep exec web.1 true"));
    let node = succeeds(&daemon, NODES);
    assert!(said.contains(&format!("in shop_web.1 on {}", node.trim())), "{said}");

    // As in Compose, a service of another profile need not be deployed.
    succeeds(&daemon, "skep run -e SKEP_SIM=run=10ms debug true");
    assert!(!succeeds(&daemon, "skep service ls").contains("debug"));
}

#[test]
fn a_run_has_the_release_of_the_folder_unless_it_names_the_deployed_service() {
    let daemon = Daemon::with_workers(1);
    let web = "{image: 'app:1', environment: ['SKEP_SIM=run=10ms,exit=${CODE}'], scale: 0}";
    daemon.write("compose.yaml", &format!("{{name: shop, services: {{web: {web}}}}}"));
    succeeds(&daemon, "echo CODE=5 > .env && skep up -q && echo CODE=6 > .env");
    let code = |command| daemon.run(command).status.code().unwrap();

    assert_eq!(code("skep run web"), 6);
    assert_eq!(code("skep run shop_web"), 5);
    assert_eq!(code("cd / && skep run -p shop web"), 5);

    let colleague = text(&daemon.run("USER=colleague skep run web"));
    assert!(
        colleague.contains("--overwrite") && colleague.contains("'skep run shop_web'"),
        "{colleague}"
    );
    assert_eq!(code("USER=colleague skep run --overwrite web"), 6);
    assert_eq!(code("echo broken > compose.yaml; skep run shop_web"), 5);
}

#[test]
fn an_edit_after_the_deployment_of_one_service_ships_nothing_that_it_has_left_out() {
    const FILE: &str = "
name: shop
x-all: &all {deploy: {update_config: {monitor: 100ms}}}
services:
  web: {<<: *all, image: 'web:1'}
  db: {<<: *all, image: 'db:1', environment: ['KEY=$KEY']}
  proxy:
    <<: *all
    image: proxy:1
    env_file: proxy.env
    depends_on: [db]
    volumes: ['./site.conf:/site.conf:ro']
";
    let daemon = Daemon::with_workers(1);
    let specs = || succeeds(&daemon, "skep service inspect -f '{{json .Spec}}' shop_db shop_proxy");
    daemon.write("compose.yaml", FILE);
    succeeds(&daemon, "echo one > site.conf; echo A=1 > proxy.env; KEY=live skep up -q");
    let before = specs();

    // Only the change of web is deployed, twice, from a folder with other values.
    succeeds(
        &daemon,
        "echo two > site.conf; echo A=2 > proxy.env; sed -i s/web:1/web:2/ compose.yaml",
    );
    succeeds(
        &daemon,
        "KEY=test skep up -q web && sed -i s/web:2/web:3/ compose.yaml && KEY=test skep up -q web",
    );
    let said = succeeds(&daemon, "rm site.conf proxy.env && skep stack redeploy -q shop");
    assert!(said.contains("has left out db,") && said.lines().count() == 1, "{said}");
    assert_eq!(specs(), before);
    assert!(fails(&daemon, "skep stack redeploy -q --prune shop").contains("has left out db"));

    let edit = "skep stack redeploy -q --file compose.yaml shop";
    let said = succeeds(&daemon, &format!("sed -i s/proxy:1/proxy:2/ compose.yaml && {edit}"));
    assert!(said.ends_with("Updating service shop_proxy\n"), "{said}");
    assert_eq!(specs(), before.replace("proxy:1", "proxy:2"));

    let said = fails(&daemon, &format!("sed -i s/db:1/db:2/ compose.yaml && {edit}"));
    assert!(said.contains("run 'skep up db'"), "{said}");
    succeeds(
        &daemon,
        &format!("KEY=live skep up -q db && sed -i s/db:2/db:3/ compose.yaml && {edit}"),
    );
    assert_eq!(specs(), before.replace("proxy:1", "proxy:2").replace("db:1", "db:3"));
}

#[test]
fn an_edit_does_not_give_a_service_the_new_content_of_a_file_that_it_shares() {
    let daemon = daemon();
    succeeds(
        &daemon,
        "sed -i 's,\\[uploads:/in,[./site.conf:/site.conf:ro\\, uploads:/in,' compose.yaml",
    );
    succeeds(&daemon, "skep up -q && echo two > site.conf && skep up -q web");
    let configs =
        || [CONFIG.to_owned(), CONFIG.replace("_web", "_worker")].map(|it| succeeds(&daemon, &it));
    let before = configs();
    assert_ne!(before[0], before[1]);

    succeeds(&daemon, "skep stack redeploy -q shop");

    assert_eq!(configs(), before);
}

#[test]
fn stored_variables_replace_the_env_file_and_a_clone_without_either_is_refused() {
    let daemon = Daemon::with_workers(1);
    let fields =
        "image: 'app:1', environment: [KEY, PASSWORD], deploy: {update_config: {monitor: 100ms}}";
    daemon.write("compose.yaml", &format!("{{name: shop, services: {{web: {{{fields}}}}}}}"));
    daemon.write(".env", "KEY=k-123\nCOMPOSE_PROJECT_NAME=shop");
    let env = "skep service inspect -f '{{range .Spec.TaskTemplate.ContainerSpec.Env}}{{.}},{{end}}' shop_web";
    succeeds(&daemon, "skep env set --generate PASSWORD && skep up -q");
    let first = succeeds(&daemon, env);
    assert!(first.starts_with("KEY=k-123,PASSWORD=") && first.len() > 50, "{first}");
    assert!(succeeds(&daemon, "skep env set --generate PASSWORD").starts_with("Kept the value"));
    assert!(fails(&daemon, "skep env set --generate KEY").contains("had a value for KEY"));

    succeeds(&daemon, "mv .env elsewhere");
    assert!(fails(&daemon, "skep up -q").contains(".env is missing"));
    succeeds(&daemon, "skep stack redeploy -q shop");
    assert!(!succeeds(&daemon, "skep stack files --format json shop").contains("k-123"));
    succeeds(&daemon, "skep env set --env-file elsewhere && skep up -q");
    assert_eq!(succeeds(&daemon, env), first);
    assert_eq!(succeeds(&daemon, "skep up -q"), "", "a note is printed once");
    assert!(!succeeds(&daemon, "skep env ls").contains("k-123"));

    succeeds(&daemon, "echo 'a $b' | skep env set KEY && skep env rm PASSWORD");
    assert!(succeeds(&daemon, "skep up -q").contains("changes KEY, and removes PASSWORD"));
    assert_eq!(succeeds(&daemon, env), "KEY=a $b,PASSWORD,\n");
    assert!(fails(&daemon, "skep env rm PASSWORD").contains("no stored variable"));
    succeeds(&daemon, "skep env set -p blog KEY=b && skep stack deploy -q -c compose.yaml blog");
    assert!(succeeds(&daemon, &env.replace("shop", "blog")).contains("KEY=b"));
}

#[test]
fn after_a_rollback_a_value_belongs_to_whoever_has_deployed_it_before() {
    let daemon = Daemon::with_workers(1);
    let web = "{image: 'app:1', environment: [KEY], scale: 0}";
    daemon.write("compose.yaml", &format!("{{name: shop, services: {{web: {web}}}}}"));
    let colleague = "echo KEY=test > .env && USER=colleague skep up -q";
    succeeds(&daemon, "echo KEY=live > .env && CI=true skep up -q");
    succeeds(&daemon, &format!("{colleague} --overwrite && skep stack rollback -q shop"));

    assert!(fails(&daemon, colleague).contains("what a pipeline has deployed: KEY"));
    succeeds(&daemon, "echo KEY=rotated > .env && CI=true skep up -q");
}

#[test]
fn one_service_is_deployed_beside_those_that_share_its_volume() {
    let daemon = daemon();
    assert!(
        text(&daemon.run("skep run web true")).contains("is not deployed; run 'skep up' first")
    );
    succeeds(&daemon, "skep up -q web && skep up -q worker");
    assert_eq!(succeeds(&daemon, NODES).lines().count(), 1);

    succeeds(&daemon, "skep up -q");

    assert_eq!(succeeds(&daemon, "skep up -q worker"), "");
}

#[test]
fn a_renamed_folder_or_another_clone_makes_no_second_stack_unnoticed() {
    let daemon = daemon();
    succeeds(
        &daemon,
        "mkdir shop && sed /^name/d compose.yaml > shop/compose.yaml && cp site.conf shop",
    );
    succeeds(&daemon, "cd shop && skep up -q");
    succeeds(&daemon, "mv shop store && cp -r store clone");
    assert!(fails(&daemon, "cd store && skep up -q").contains("was deployed as shop"));
    assert_eq!(succeeds(&daemon, "cd store && skep up -q -p shop"), "");
    assert!(succeeds(&daemon, "cd clone && skep up -q").contains("without the data of shop"));
}

#[test]
fn the_variable_for_orphans_removes_them_but_no_service_of_another_profile() {
    let daemon = daemon();
    succeeds(&daemon, "skep up -q --profile debug && sed -i /worker/d compose.yaml");
    daemon.write(".env", "COMPOSE_REMOVE_ORPHANS=true");
    assert!(succeeds(&daemon, "skep up -q").contains("Warning: no service is removed"));
    assert!(
        succeeds(&daemon, "skep up -q --profile debug").contains("Removing service shop_worker")
    );
}
