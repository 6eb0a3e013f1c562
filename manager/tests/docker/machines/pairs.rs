//! Machines become one node, and change their role, without a restart of their containers.

use skep_testkit::released::release;

use super::machine::{IMAGE, Machine, eventually, wait_for_output};

fn create_global(manager: &Machine, name: &str, constraint: &str) {
    let create = ["service", "create", "-d", "--no-resolve-image", "--mode=global", "--name", name];
    let rest = ["--stop-grace-period=0s", "--constraint", constraint, IMAGE, "sleep", "1000"];
    manager.docker(&[&create[..], &rest].concat()).unwrap();
}

/// Waits until the machine runs exactly these services, and returns the IDs of their containers.
#[track_caller]
fn runs(machine: &Machine, services: &[&str]) -> Vec<String> {
    let format = r#"{{.Label "com.docker.swarm.service.name"}} {{.ID}}"#;
    eventually(&format!("the containers of {services:?}"), || {
        let listed = machine.engine_docker(&["ps", "--format", format]).unwrap();
        let mut rows: Vec<_> = listed.lines().filter_map(|line| line.split_once(' ')).collect();
        rows.sort_unstable();
        let (names, ids): (Vec<_>, Vec<_>) = rows.iter().map(|r| (r.0, r.1.to_owned())).unzip();
        if names == services { Ok(ids) } else { Err(listed) }
    })
}

/// Waits until the swarm has exactly these machines, under the IDs of their engines, with these
/// roles.
#[track_caller]
fn lists(manager: &Machine, machines: &[(&Machine, &str)]) {
    let rows =
        machines.iter().map(|(machine, role)| format!("{} Ready {role}", engine_id(machine)));
    let format = "{{.ID}} {{.Status}} {{if .ManagerStatus}}manager{{else}}worker{{end}}";
    let expected = rows.collect::<Vec<_>>().join("\n");
    wait_for_output(&expected, || manager.docker(&["node", "ls", "--format", format]));
}

fn engine_id(machine: &Machine) -> String {
    machine.engine_docker(&["info", "--format", "{{.Swarm.NodeID}}"]).unwrap()
}

fn join_engine(machine: &Machine, manager: &Machine) {
    let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]).unwrap();
    let addr = manager.host().addr().to_string();
    machine.engine_docker(&["swarm", "join", "--token", &token, &addr]).unwrap();
}

/// Makes `leader` lead, and waits until it has started a service on `machine`. By then it has
/// checked all constraints.
fn lead_and_schedule(leader: &Machine, machine: &Machine) {
    eventually("the transfer", || machine.skep(&["raft", "transfer", leader.host().name()]));
    eventually("the new leader", || machine.docker(&["service", "ls"]));
    create_global(machine, "sentinel", &format!("node.id=={}", engine_id(machine)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_worker_is_paired_promoted_demoted_and_removed() {
    let Some(machines) = Machine::start(2).await else { return };
    let (first, second) = (&machines[0], &machines[1]);
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    first.init();
    create_global(first, "all", "node.platform.os==linux");
    create_global(first, "managers", "node.role==manager");
    create_global(first, "workers", "node.role==worker");
    join_engine(second, first);
    let before = runs(second, &["all", "workers"]);

    second.join(first, "worker");
    lists(first, &[(first, "manager"), (second, "worker")]);
    assert_eq!(runs(second, &["all", "workers"]), before);

    let name = second.host().name();
    first.docker(&["node", "update", "--role=manager", "--label-add=a=b", name]).unwrap();
    lists(second, &[(first, "manager"), (second, "manager")]);
    assert_eq!(runs(second, &["all", "managers"])[0], before[0]);
    let labels = second.docker(&["node", "inspect", "--format", "{{.Spec.Labels}}", "self"]);
    assert_eq!(labels.unwrap(), "map[a:b]");

    first.skep(&["node", "demote", name]).unwrap();
    lists(first, &[(first, "manager"), (second, "worker")]);
    assert_eq!(runs(second, &["all", "workers"])[0], before[0]);
    let format = r#"{{.Actor.ID}} {{index .Actor.Attributes "role.new"}}"#;
    let events = ["events", "--since=10m", "--until=0s", "--filter=type=node", "--format", format];
    let events = first.docker(&events).unwrap();
    assert!(events.contains(&format!("{} manager", engine_id(second))), "{events}");

    assert!(first.docker(&["node", "rm", name]).is_err(), "it is ready");
    first.docker(&["node", "rm", "--force", name]).unwrap();
    lists(first, &[(first, "manager")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_joins_with_its_daemon_and_again_after_a_reset() {
    let Some(machines) = Machine::start(2).await else { return };
    let (first, second) = (&machines[0], &machines[1]);
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    first.init();
    second.join(first, "worker");
    lists(first, &[(first, "manager"), (second, "worker")]);

    // A daemon that was promoted knows the join token.
    first.docker(&["node", "promote", second.host().name()]).unwrap();
    lists(second, &[(first, "manager"), (second, "manager")]);
    let old_id = engine_id(second);
    second.engine_docker(&["swarm", "leave"]).unwrap();
    second.wait_until_engine_joined();
    assert_ne!(engine_id(second), old_id);
    eventually("the old node to be removed", || first.docker(&["node", "rm", &old_id]));
    lists(first, &[(first, "manager"), (second, "manager")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stock_leader_keeps_the_tasks_of_a_paired_manager() {
    let Some(machines) = Machine::start(2).await else { return };
    let (paired, stock) = (&machines[0], &machines[1]);
    paired.start_skepd(&[]);
    paired.init();
    create_global(paired, "managers", "node.role==manager");
    create_global(paired, "workers", "node.role==worker");
    let before = runs(paired, &["managers"]);
    join_engine(stock, paired);
    paired.docker(&["node", "promote", stock.host().name()]).unwrap();
    lists(paired, &[(paired, "manager"), (stock, "manager")]);
    let format = "{{.Spec.TaskTemplate.Placement.Constraints}}";
    let shown = paired.docker(&["service", "inspect", "--format", format, "managers"]);
    assert_eq!(shown.unwrap(), "[node.role==manager]");

    lead_and_schedule(stock, paired);
    assert_eq!(runs(paired, &["managers", "sentinel"])[0], before[0]);
    runs(stock, &["managers"]);
}

pub async fn an_upgrade_moves_no_container_until_the_operator_switches() {
    // The release in which a paired engine was a node of its own.
    let Some(release) = release("2c7079a") else { return };
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_release(&release);
    machine.init();
    create_global(machine, "db", "node.role==worker");
    create_global(machine, "proxy", "node.role==manager");
    let before = runs(machine, &["db"]);
    let old_ids = machine.docker(&["node", "ls", "--quiet"]).unwrap();
    assert_eq!(old_ids.lines().count(), 2);

    machine.stop_skepd();
    machine.start_skepd(&[]);
    lists(machine, &[(machine, "manager")]);
    for id in old_ids.lines() {
        let resolved = machine.docker(&["node", "inspect", "--format", "{{.ID}}", id]);
        assert_eq!(resolved.unwrap(), engine_id(machine));
    }
    let doctor = machine.skep(&["doctor"]).unwrap_or_else(|error| error.to_string());
    assert!(doctor.contains("when you switch: db."), "{doctor}");

    machine
        .skep(&["service", "update", "-d", "--constraint-rm", "node.role==worker", "db"])
        .unwrap();
    machine.skep(&["node", "update", "--label-rm", "skep.placement-role", "self"]).unwrap();
    assert_eq!(runs(machine, &["db", "proxy"])[0], before[0]);

    // The old release gave the engine the daemon's port, so a promotion would take it down.
    let undo = ["takeover", "undo", "--yes", "--wait=1s", "--to", machine.host().name()];
    let refusal = machine.skep(&undo).unwrap_err().to_string();
    assert!(refusal.contains("uses port 2377"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_swarm_can_be_handed_to_its_engine() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    create_global(machine, "proxy", "node.role==manager");
    let before = runs(machine, &["proxy"]);
    machine.skep(&["takeover", "undo", "--yes", "--to", machine.host().name()]).unwrap();
    let format = "{{.ManagerStatus.Leader}} {{.Spec.Labels}}";
    let node = machine.engine_docker(&["node", "inspect", "--format", format, "self"]);
    assert_eq!(node.unwrap(), "true map[]");
    assert_eq!(runs(machine, &["proxy"]), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_keeps_its_address_and_containers_through_recovery_after_a_takeover() {
    let Some(machines) = Machine::start_stock_swarm(1).await else { return };
    let machine = &machines[0];
    let refusal = |arguments: &[&str]| machine.skep(arguments).unwrap_err().to_string();
    machine.start_skepd(&["--engine=auto"]);
    assert!(refusal(&["swarm", "init"]).contains("skep takeover run"));
    let typo = refusal(&["swarm", "join", "--token=x", "--data-path-addr=eth9", "127.0.0.1:1"]);
    assert!(typo.contains("an interface of this machine"), "{typo}");
    create_global(machine, "proxy", "node.role==manager");
    let before = runs(machine, &["proxy"]);
    machine.skep(&["takeover", "run", "--yes"]).unwrap();
    let addr = format!("{}:2378", machine.host().addr());
    let printed = machine.skep(&["swarm", "init", "--force-new-cluster"]).unwrap();
    assert!(printed.contains(&addr), "{printed}");

    let restore = ["backup", "restore", "/var/lib/swarm.backup"];
    machine.skep(&["backup", "create", restore[2]]).unwrap();
    assert!(refusal(&restore).contains("move /var/lib/skep away"));
    machine.stop_skepd();
    std::fs::remove_dir_all(machine.host().lib_dir().join("skep")).unwrap();
    machine.start_skepd(&["--engine=auto"]);
    machine.skep(&restore).unwrap();
    let format = "{{.ManagerStatus.Addr}}";
    wait_for_output(&addr, || machine.docker(&["node", "inspect", "--format", format, "self"]));
    create_global(machine, "sentinel", "node.role==manager");
    assert_eq!(runs(machine, &["proxy", "sentinel"])[0], before[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_swarm_takes_new_managers_and_can_be_handed_to_its_engines() {
    let Some(machines) = Machine::start(2).await else { return };
    let (first, second) = (&machines[0], &machines[1]);
    machines.iter().for_each(|machine| machine.start_skepd(&[]));
    first.init();
    create_global(first, "proxy", "node.role==manager");
    let before = runs(first, &["proxy"]);
    first.skep(&["backup", "create", "/var/lib/swarm.backup"]).unwrap();
    first.stop_skepd();
    std::fs::remove_dir_all(first.host().lib_dir().join("skep")).unwrap();
    first.start_skepd(&[]);
    let printed = first.skep(&["backup", "restore", "/var/lib/swarm.backup"]).unwrap();
    second.join(first, "manager");

    // The first manager of a swarm has no stored certificate, which its blacklist entry must not
    // show.
    let (_, removal) = printed.lines().find_map(|line| line.split_once(": skep ")).unwrap();
    first.skep(&removal.split(' ').collect::<Vec<_>>()).unwrap();
    lists(first, &[(first, "manager"), (second, "manager")]);
    first.skep(&["takeover", "undo", "--yes", "--to", first.host().name()]).unwrap();
    first.engine_docker(&["service", "ls"]).unwrap();
    assert_eq!(runs(first, &["proxy"]), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn swarm_commands_work_while_the_engine_is_down() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    let id = engine_id(machine);
    tokio::task::block_in_place(|| machine.host().stop()).unwrap();
    assert_eq!(machine.docker(&["node", "inspect", "--format", "{{.ID}}", "self"]).unwrap(), id);
    let warnings = machine.docker(&["info", "--format", "{{.Warnings}}"]).unwrap();
    assert!(warnings.contains("Cannot connect to the Docker Engine"), "{warnings}");
}
