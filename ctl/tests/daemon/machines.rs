//! A manager and its engine are one node.

use crate::daemon::skepd::{Daemon, text};

const STACK: &str = "
services:
  proxy:
    image: traefik
    deploy: {mode: global, placement: {constraints: [node.role == manager]}}
  web:
    image: nginx
    deploy: {mode: global, placement: {constraints: [node.role == worker]}}
";

#[test]
fn a_manager_and_its_engine_are_one_node() {
    let daemon = Daemon::with_workers(1);
    let run = |command: &str| text(&daemon.run(command)).trim().to_owned();
    let own = run("skep status --format '{{.NodeID}}'");
    let daemon_id = run("skep status --format '{{.DaemonNodeID}}'");
    assert_ne!(own, daemon_id);
    let list =
        "skep node ls --format '{{.Hostname}},{{.Self}},{{.Availability}},{{.ManagerStatus}}'";
    assert_eq!(run(list), "manager-1,true,Active,Leader\nworker-1,false,Active,");
    for name in ["self", "manager-1", &own, &daemon_id, &daemon_id[..10]] {
        let shown =
            run(&format!("skep node inspect {name} --format '{}'", "{{.ID}} {{.Spec.Role}}"));
        assert_eq!(shown, format!("{own} manager"), "{name}");
    }

    daemon.write("app.yaml", STACK);
    assert!(daemon.run("skep stack deploy -c app.yaml app").status.success());
    assert_eq!(run("skep service ps app_proxy --format '{{.Node}}'"), "manager-1");
    assert_eq!(run("skep service ps app_web --format '{{.Node}}'"), "worker-1");
    assert!(run("skep node ps").contains("app_proxy"));

    run(&format!("skep node update --label-add db=yes {daemon_id}"));
    for filter in ["role=manager", "node.label=db", "role=manager -f node.label=db", "name=man"] {
        assert_eq!(run(&format!("skep node ls -q -f {filter}")), own, "{filter}");
    }
    assert!(!run("skep node ls -q -f role=worker").contains(&own));

    // A refused change leaves nothing behind.
    let refusal = run("skep node update --role worker --label-add half=done self");
    assert!(refusal.contains("the last manager"), "{refusal}");
    let refusal = run("skep node rm --force manager-1");
    assert!(refusal.contains(&format!("node {own} is a cluster manager")), "{refusal}");
    assert_eq!(run("skep node inspect self --format '{{json .Spec.Labels}}'"), r#"{"db":"yes"}"#);
}

#[test]
fn a_script_drains_no_node_whose_tasks_would_start_without_their_data() {
    let daemon = Daemon::with_workers(2);
    let run = |command: &str| text(&daemon.run(command)).trim().to_owned();
    run("skep swarm update --sticky-default=false");
    run("skep service create --quiet --name db --mount type=bind,src=/srv/db,dst=/data db:1");
    let nodes = "skep service ps --filter desired-state=running --format '{{.Node}}' db";
    let node = run(nodes);

    for drain in ["drain --quiet", "update --availability drain"] {
        let refusal = run(&format!("skep node {drain} {node}"));
        assert!(refusal.contains("db.1 would start without its data"), "{refusal}");
        assert_eq!(run(nodes), node);
    }

    run(&format!("skep node drain --quiet --leave-data-behind {node}"));
    assert_ne!(run(nodes), node);
}

#[test]
fn only_its_owner_can_read_an_unsealed_backup_from_the_standard_output() {
    let daemon = Daemon::with_workers(0);
    let script = "file=$(mktemp) && chmod 644 $file && skep backup create - > $file 2> /dev/null
                  stat -c %a $file; rm $file";
    assert_eq!(text(&daemon.run(script)).trim(), "600");
}
