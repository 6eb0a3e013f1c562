//! The sample application of `skepd dev --demo`, and dry runs against it.

use std::time::Duration;

use skep_testkit::wait::until_blocking;

use crate::daemon::skepd::{Daemon, text};

const TIMEOUT: Duration = Duration::from_secs(150);

fn await_output(daemon: &Daemon, command: &str, expected: &str) {
    let probe = || {
        let printed = text(&daemon.run(command));
        if printed.contains(expected) {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(500));
        Err(printed)
    };
    until_blocking(command, TIMEOUT, probe).unwrap();
}

#[test]
fn each_step_that_the_demo_prints_shows_what_it_promises() {
    let daemon = Daemon::dev(1, &["--demo"]);
    let lines = Vec::from_iter(daemon.said().iter().map(|line| line.trim()));
    let export = lines.iter().find(|line| line.starts_with("export COMPOSE_FILE=")).unwrap();
    let unchanged = daemon.run(&format!("{export}; skep up --dry-run"));
    assert!(unchanged.status.success(), "'skep up' deploys something else: {}", text(&unchanged));
    daemon.run(&format!("{export}; sed -i s/api:2.4/api:2.5/ $COMPOSE_FILE"));

    let steps = [
        ["skep ps", "https://shop.example.org"],
        ["skep logs --tail 2", "shop_db.1 line"],
        ["skep stack history shop", "\n2 "],
        ["skep volume ls", "shop_data"],
        ["skep service runs shop_report", "succeeded"],
        ["skep stats", "MiB"],
        ["skep up --dry-run", "api:2.4 -> example/api:2.5"],
        ["skep up", "stack shop converged"],
        ["skep stack rollback shop", "stack shop converged"],
        ["skep service explain mailer", "137"],
        ["skep service promote search", "service search converged"],
    ];
    let printed = lines.iter().filter_map(|line| Some(line.split_once("  ")?.0));
    let expected = ["skep dashboard"].into_iter().chain(steps.map(|[command, _]| command));
    assert_eq!(Vec::from_iter(printed), Vec::from_iter(expected));
    for [command, expected] in steps {
        await_output(&daemon, &format!("{export}; {command}"), expected);
    }
}

#[test]
fn simulated_nodes_report_usage_and_run_no_commands() {
    let daemon = Daemon::dev(1, &["--demo"]);
    for [command, expected] in [
        ["skep stats --node manager-1", "MiB"],
        ["skep stats --node worker-1", "MiB"],
        ["skep exec shop_db true", "this node is simulated"],
        ["skep service diff --to 1 search", "search:1.1 -> example/search:1.0"],
        ["skep events --since 1h --until 0s --type task", "name=shop_db.1"],
        ["skep events --since 1h --until 0s --type autoscale", "name=shop_api"],
    ] {
        await_output(&daemon, command, expected);
    }
}

#[test]
fn dry_runs_say_what_would_happen_and_change_nothing() {
    let daemon = Daemon::with_workers(1);
    let setup = "set -e; skep node update --label-add disk=ssd manager-1; skep network create unused
        skep network create --label com.docker.stack.namespace=edge shared
        skep swarm update --sticky-default
        create='skep service create --quiet --update-monitor 1ms --label com.docker.stack.namespace=shop'
        $create --name db --constraint node.labels.disk==ssd --mount src=data,dst=/data image
        $create --name proxy --network shared --constraint node.role==manager image
        $create --name idle --sticky image; skep service scale --quiet idle=0";
    assert!(daemon.run(setup).status.success());

    let state = "skep service inspect db proxy idle; skep node inspect self; skep network ls";
    let before = text(&daemon.run(state));
    for [command, expected] in [
        [
            "node update --label-rm disk self",
            "db.1 would have to leave manager-1.\nWarning: db.1 is sticky: it stops",
        ],
        ["node demote self", "proxy.1 would have to leave"],
        ["node promote worker-1", "No task"],
        [
            "node rm manager-1",
            "db.1, proxy.1 would have to leave manager-1.\nWarning: volume data is pinned",
        ],
        ["service scale proxy=3", "proxy would be scaled to 3"],
        ["service release db", "Error: cannot release db: db.1 is running"],
        ["service release idle", "idle.1 would be released from"],
        ["service rm db", "Would remove service db (1 running); volume data stays"],
        ["stack rm shop", "Would remove service"],
        ["stack rm edge", "Warning: shared cannot be removed while service proxy uses it"],
        ["network rm unused", "Would remove network unused"],
        ["network prune", "Would remove network unused"],
    ] {
        let printed = text(&daemon.run(&format!("skep {command} --dry-run")));
        assert!(printed.starts_with(expected), "{command}: {printed}");
    }

    assert_eq!(text(&daemon.run(state)), before);
    assert!(text(&daemon.run("skep service release idle")).contains("released from"));
}
