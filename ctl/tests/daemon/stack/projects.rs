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
    succeeds(&daemon, "skep stack rollback -q shop");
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

    succeeds(&daemon, "skep stack rollback -q shop");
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
    for warning in ["'./site.conf' is not sent", "share volume blog_uploads may run on different"] {
        assert!(said.contains(warning), "{said}");
    }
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
    let said = text(&daemon.run("skep run debug true"));
    assert!(said.contains("'skep up --profile NAME'"), "{said}");
}
