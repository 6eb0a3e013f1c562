//! `skepd` is killed and restarted under every command that waits.
//!
//! Each row has a swarm of its own. Its workers are disconnected before the command starts and
//! come back after the restart, so the operation cannot end in between. For the same reason, restic
//! hangs until the daemon is killed.

mod swarm;

use std::{panic::AssertUnwindSafe, path::Path};

use futures::{FutureExt as _, StreamExt as _, stream};
use skep_testkit::requirements::{missing_programs, skipped};

use self::swarm::Swarm;

/// Most of a row's time is idle.
const ROWS_AT_ONCE: usize = 8;

/// One command. The texts are shell scripts, unless they say otherwise.
struct Row {
    /// The words after `skep` that name the command.
    name: &'static str,
    setup: &'static [&'static str],
    command: &'static str,
    waiting: Waiting,
    /// Whether the command talks to a second daemon, a worker that is promoted after its restart.
    runs_on_worker: bool,
    /// Runs when the command has succeeded, and must print `expected`.
    check: &'static str,
    expected: &'static str,
}

/// How the test sees that the command waits.
enum Waiting {
    Prints(&'static str),
    /// The command prints nothing, but connects to the socket while the daemon is down.
    Dials,
}

const WEB: &str = "skep service create -q --name web --replicas 2 --update-monitor 100ms \
                   --rollback-monitor 100ms app:1";
const WEB_CANARY: &str = "skep service update -q --canary 1 --image app:2 web";
const WEB_IMAGES: &str = "skep service ps -f desired-state=running --format '{{.Image}}' web";
const WEB_NODES: &str = "skep service ps -f desired-state=running --format '{{.Node}}' web | sort";
const STACK: &str = "V=1 skep stack deploy -q -c compose.yaml shop";
const STACK_CANARY: &str = "V=2 skep stack deploy -q -c canary.yaml shop";
const STACK_IMAGES: &str = "skep stack ps -f desired-state=running --format '{{.Image}}' shop";
const DB: &str = "skep service create -q --name db --sticky --update-monitor 100ms \
                  --mount source=data,target=/data app:1";
const DB_NODE: &str = "skep service ps -f desired-state=running --format '{{.Node}}' db";
const ONLY_FIRST_WORKER: &str = "skep node update --availability pause worker-2";
const BOTH_WORKERS: &str = "skep node activate worker-2";
const REPOSITORY: &str =
    "echo secret | skep backup repository add --password-file - $PWD/repository";
const MANAGERS: &str = "skep node ls -q -f role=manager | wc -l";

/// The defaults of rows: an update of the service `web`.
const SERVICE_ROW: Row = Row {
    name: "",
    setup: &[WEB],
    command: "",
    waiting: Waiting::Prints("overall progress"),
    runs_on_worker: false,
    check: WEB_IMAGES,
    expected: "app:1 app:1",
};
const STACK_ROW: Row = Row {
    setup: &[],
    waiting: Waiting::Prints("services converged"),
    check: STACK_IMAGES,
    ..SERVICE_ROW
};
const VOLUME_ROW: Row = Row {
    setup: &[ONLY_FIRST_WORKER, DB, BOTH_WORKERS],
    waiting: Waiting::Prints("data: stopping db"),
    check: DB_NODE,
    ..SERVICE_ROW
};
const BACKUP_ROW: Row = Row {
    setup: &[REPOSITORY],
    waiting: Waiting::Prints("swarm state: "),
    check: "skep backup ls --format '{{.Kind}}' | uniq",
    expected: "swarm",
    ..SERVICE_ROW
};
const TAKEOVER_ROW: Row = Row {
    setup: &[],
    waiting: Waiting::Prints("Run this command on a manager"),
    runs_on_worker: true,
    check: MANAGERS,
    expected: "2",
    ..SERVICE_ROW
};

const ROWS: &[Row] = &[
    Row {
        name: "swarm ca",
        setup: &["skep swarm ca > old.pem"],
        command: "skep swarm ca --rotate > new.pem",
        waiting: Waiting::Prints("rotated node certificates"),
        check: "skep swarm ca | cmp - new.pem; cmp -s old.pem new.pem || echo rotated",
        expected: "rotated",
        ..SERVICE_ROW
    },
    Row {
        name: "volume move",
        command: "skep volume move --replace --to worker-2 data",
        expected: "worker-2",
        ..VOLUME_ROW
    },
    Row {
        name: "volume export",
        command: "skep volume export --stop -o data.tar data",
        check: "cat data.tar",
        expected: swarm::ARCHIVE,
        ..VOLUME_ROW
    },
    Row {
        name: "volume import",
        command: "skep volume import --replace --stop data compose.yaml",
        expected: "worker-1",
        ..VOLUME_ROW
    },
    Row {
        name: "volume restore",
        command: "skep volume restore --stop data",
        expected: "worker-1",
        ..VOLUME_ROW
    },
    Row { name: "backup repository add", setup: &[], command: REPOSITORY, ..BACKUP_ROW },
    Row { name: "backup run", command: "skep backup run", ..BACKUP_ROW },
    Row {
        name: "backup check",
        command: "skep backup check",
        waiting: Waiting::Prints("check: "),
        ..BACKUP_ROW
    },
    Row {
        name: "backup prune",
        command: "skep backup prune",
        waiting: Waiting::Prints("cleanup: "),
        ..BACKUP_ROW
    },
    Row {
        name: "takeover run",
        command: "skep takeover run --yes --record record.json",
        ..TAKEOVER_ROW
    },
    Row {
        name: "takeover resume",
        setup: &["skep takeover run --yes --record record.json"],
        command: "skep takeover resume --yes --record record.json",
        ..TAKEOVER_ROW
    },
    Row {
        name: "proxy enable",
        command: "skep proxy enable --constraint node.role==worker",
        check: "skep service ls --format '{{.Name}} {{.Replicas}}'",
        expected: "skep-proxy_traefik 2/2",
        ..STACK_ROW
    },
    Row {
        name: "node drain",
        setup: &[WEB],
        command: "skep node drain worker-1",
        check: WEB_NODES,
        expected: "worker-2 worker-2",
        ..SERVICE_ROW
    },
    Row {
        name: "service rebalance",
        setup: &[ONLY_FIRST_WORKER, WEB, BOTH_WORKERS],
        command: "skep service rebalance",
        check: WEB_NODES,
        expected: "worker-1 worker-2",
        ..SERVICE_ROW
    },
    Row {
        name: "service create",
        setup: &[],
        command: "skep service create --name web --replicas 2 --update-monitor 100ms app:1",
        ..SERVICE_ROW
    },
    Row {
        name: "service update",
        command: "skep service update --image app:2 web",
        expected: "app:2 app:2",
        ..SERVICE_ROW
    },
    Row {
        name: "service scale",
        command: "skep service scale web=3",
        expected: "app:1 app:1 app:1",
        ..SERVICE_ROW
    },
    Row {
        name: "service rollback",
        setup: &[WEB, "skep service update -q --image app:2 web"],
        command: "skep service rollback web",
        ..SERVICE_ROW
    },
    Row {
        name: "service promote",
        setup: &[WEB, WEB_CANARY],
        command: "skep service promote web",
        expected: "app:2 app:2",
        ..SERVICE_ROW
    },
    Row {
        name: "service abort",
        setup: &[WEB, WEB_CANARY],
        command: "skep service abort web",
        ..SERVICE_ROW
    },
    Row {
        name: "service run",
        setup: &[
            "skep service create -d --name job --mode replicated-job --cron @yearly sim:run run=10ms",
        ],
        command: "skep service run job",
        waiting: Waiting::Prints("1\n"),
        check: "skep service runs --format '{{.ID}} {{.State}}' job",
        expected: "1 succeeded",
        ..SERVICE_ROW
    },
    Row {
        name: "run",
        command: "skep run -e SKEP_SIM=run=10ms web",
        waiting: Waiting::Prints("Waiting for the node"),
        check: "skep service ls --format '{{.Name}}'",
        expected: "web",
        ..SERVICE_ROW
    },
    Row {
        name: "secret replace",
        setup: &[
            "echo 1 | skep secret create key -",
            WEB,
            "skep service update -q --secret-add key web",
        ],
        command: "skep secret replace key compose.yaml",
        check: "skep secret ls --format '{{.Name}}'",
        expected: "key key-v2",
        ..SERVICE_ROW
    },
    Row {
        name: "config replace",
        setup: &[
            "echo 1 | skep config create motd -",
            WEB,
            "skep service update -q --config-add motd web",
        ],
        command: "skep config replace motd compose.yaml",
        check: "skep config ls --format '{{.Name}}'",
        expected: "motd motd-v2",
        ..SERVICE_ROW
    },
    Row { name: "up", command: "skep up -p shop", ..STACK_ROW },
    Row {
        name: "restart",
        setup: &["skep up -q -p shop"],
        command: "skep restart -p shop",
        waiting: Waiting::Prints("overall progress"),
        ..STACK_ROW
    },
    Row { name: "stack deploy", command: "skep stack deploy -c compose.yaml shop", ..STACK_ROW },
    Row {
        name: "stack status",
        command: "skep stack deploy -d -c compose.yaml shop\nskep stack status --follow shop",
        ..STACK_ROW
    },
    Row {
        name: "stack rollback",
        setup: &[STACK, "V=2 skep stack deploy -q -c compose.yaml shop"],
        command: "skep stack rollback shop",
        ..STACK_ROW
    },
    Row {
        name: "stack redeploy",
        setup: &[STACK, "V=2 skep stack deploy -q -c compose.yaml shop", "echo V=1 > values"],
        command: "skep stack redeploy --env-file values shop",
        ..STACK_ROW
    },
    Row {
        name: "stack promote",
        setup: &[STACK, STACK_CANARY],
        command: "skep stack promote shop",
        waiting: Waiting::Prints("overall progress"),
        expected: "app:2 app:2",
        ..STACK_ROW
    },
    Row {
        name: "stack abort",
        setup: &[STACK, STACK_CANARY],
        command: "skep stack abort shop",
        ..STACK_ROW
    },
    Row {
        name: "down",
        setup: &["skep up -q -p shop"],
        command: "skep down -p shop",
        waiting: Waiting::Prints("Removing service shop_web"),
        check: "skep stack ls -q; skep config ls -q; skep network ls -q --filter name=shop",
        expected: "",
        ..STACK_ROW
    },
    Row {
        name: "stack rm",
        setup: &[STACK],
        command: "skep stack rm shop",
        waiting: Waiting::Prints("Removing service shop_web"),
        check: "skep stack ls -q; skep config ls -q; skep network ls -q --filter name=shop",
        expected: "",
        ..STACK_ROW
    },
    Row {
        name: "status",
        setup: &[],
        command: "skep status --wait 10m",
        waiting: Waiting::Dials,
        check: "skep status --format '{{.LocalNodeState}}'",
        expected: "active",
        ..SERVICE_ROW
    },
];

/// Commands that cannot be held in a simulated swarm.
const WITHOUT_ROW: &[&str] = &[
    // These need a CA or a plugin, or end at once. `transcripts/outages.rs` has them.
    "certificate order",
    "certificate renew",
    "volume cancel",
    "volume detach",
    // This command ends at once. `transcripts/repository.rs` tests it.
    "backup cancel",
    // This command needs an engine, and uses the same wait loop as `backup run`.
    "backup drill",
    // These need a registry, or systemd. `cargo vm-test` restarts `skepd` under `node reboot`.
    "image update",
    "node reboot",
    // These have the loop of `restart`.
    "start",
    "stop",
    // These need a stock manager, and have the loop of `takeover run`.
    "takeover abort",
    "takeover undo",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_command_that_waits_survives_a_restart_of_the_daemon() {
    let has_failed = async |row: &'static Row| {
        let outcome = AssertUnwindSafe(restart_under(row)).catch_unwind().await;
        outcome.is_err().then_some(row.name)
    };
    let has_restic = !skipped(missing_programs("the rows of backups", &["restic"]));
    let rows = ROWS.iter().filter(|row| has_restic || !row.name.starts_with("backup"));
    let rows = stream::iter(rows).map(has_failed).buffer_unordered(ROWS_AT_ONCE);
    let failed: Vec<&str> = rows.filter_map(std::future::ready).collect().await;
    assert!(failed.is_empty(), "{failed:?}");
}

async fn restart_under(row: &Row) {
    let mut swarm = Swarm::start().await;
    for script in row.setup {
        swarm.run(script).await;
    }
    let manager = if row.runs_on_worker { Some(swarm.switch_to_worker().await) } else { None };

    // Keep the operation from finishing, and kill the daemon while the command waits.
    swarm.disconnect_workers();
    swarm.hold_restic();
    let command = match row.waiting {
        Waiting::Prints(text) => {
            let mut command = swarm.spawn(row.command);
            command.until_printed(text).await;
            swarm.daemon.kill();
            command.until_printed("; retrying").await;
            command
        }
        Waiting::Dials => {
            swarm.daemon.kill();
            swarm.spawn_until_it_dials(row.command).await
        }
    };

    swarm.release_restic();
    swarm.daemon.restart().await.unwrap();
    swarm.reconnect_workers().await;
    if let Some(manager) = &manager {
        let socket = manager.control();
        swarm.run(&format!("skep --socket '{}' node promote second", socket.display())).await;
    }

    command.ended_with(0).await;
    let found = swarm.run(row.check).await;
    assert_eq!(Vec::from_iter(found.split_whitespace()).join(" "), row.expected, "{}", row.name);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_ctrl_c_ends_the_waits_for_all_services() {
    let swarm = Swarm::start().await;
    swarm.disconnect_workers();
    swarm.run("skep service create -d --name a app:1; skep service create -d --name b app:1").await;
    let mut command = swarm.spawn("exec skep service scale a=2 b=2");
    command.until_printed("overall progress").await;
    swarm.run(&format!("kill -INT {}", command.pid())).await;
    let printed = command.ended_with(3).await;
    assert_eq!(
        printed.matches("interrupted; the service may still converge").count(),
        2,
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_leaves_the_services_that_a_restart_has_not_reached() {
    let swarm = Swarm::start().await;
    let services = "{db: {image: data}, web: {image: app, depends_on: {db: {condition: service_started, required: false}}}}";
    swarm
        .run(&format!("echo 'services: {services}' > two.yaml; skep up -q -p two -f two.yaml"))
        .await;
    let web = "skep service inspect --format '{{json .Spec}}' two_web";
    let before = swarm.run(web).await;
    swarm.disconnect_workers();
    let mut command = swarm.spawn("exec skep restart -p two");
    command.until_printed("two_db: overall progress").await;

    swarm.run(&format!("kill -INT {}", command.pid())).await;

    let printed = command.ended_with(3).await;
    assert!(printed.contains("to continue, run 'skep restart -p two web'"), "{printed}");
    assert_eq!(swarm.run(web).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_notices_that_its_manager_has_left_the_swarm() {
    let swarm = Swarm::start().await;
    swarm.disconnect_workers();
    let mut command = swarm.spawn("skep service create --name web app:1");
    command.until_printed("overall progress").await;
    swarm.run("skep swarm leave --force").await;
    command.until_printed("; retrying").await;
    swarm.run("skep swarm init").await;
    let printed = command.ended_with(3).await;
    assert!(printed.ends_with("service web: the service was removed\n"), "{printed}");
}

/// Another test keeps the reference equal to the help.
#[test]
fn every_command_with_an_option_for_waiting_has_a_row() {
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/skep");
    let mut waiting = Vec::new();
    for page in std::fs::read_dir(reference).unwrap() {
        let page = std::fs::read_to_string(page.unwrap().path()).unwrap();
        for section in page.split("\n## skep ").skip(1) {
            let mut options = section.lines().filter_map(|line| line.strip_prefix("- `"));
            if options.any(|line| line.starts_with("--wait") || line.starts_with("-d, --detach")) {
                waiting.extend(section.lines().next().map(str::to_owned));
            }
        }
    }
    assert!(waiting.len() > 20, "{waiting:?}");
    waiting.retain(|name| {
        !ROWS.iter().any(|row| row.name == name) && !WITHOUT_ROW.contains(&name.as_str())
    });
    assert!(waiting.is_empty(), "{waiting:?}");
}
