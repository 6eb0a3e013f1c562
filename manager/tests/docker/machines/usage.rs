//! The usage of real containers, what only they can explain, and autoscaling by a real CPU load.

use serde_json::Value;

use super::machine::{IMAGE, Machine, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn usage_agrees_with_the_engine_and_a_cpu_load_scales_a_service() {
    let Some(machines) = Machine::start(2).await else { return };
    let [manager, worker] = &machines[..] else { unreachable!() };
    manager.start_skepd(&["--metrics=127.0.0.1:9323"]);
    manager.init();
    let token = manager.sh("skep swarm join-token -q worker");
    worker.join_engine(manager, &token);
    let create = |name: &str, options: &str, script: &str| {
        manager.sh(&format!("skep service create --detach --no-resolve-image --stop-signal SIGKILL --name {name} {options} {IMAGE} sh -c '{script}'"))
    };
    let here = "--constraint node.role==manager";
    // The limit makes the load the same on a busy machine.
    let scaled = "--limit-cpu 0.1 --limit-memory 64M --autoscale-max 2 --autoscale-cpu 30% --autoscale-down-after 10s --mount src=load,dst=/load";
    create(
        "busy",
        &format!("{here} {scaled}"),
        "head -c 20000000 /dev/zero > /dev/shm/fill; until [ -e /load/idle ]; do :; done; exec sleep 9999",
    );
    // An engine misses an OOM kill that happens before the container's start has ended.
    let small = format!("{here} --limit-memory 8M --restart-delay 1h --mount src=load,dst=/load");
    let when_told = "until [ -e /load/grow ]; do sleep 1; done";
    create("greedy", &small, &format!("{when_told}; exec tail /dev/zero"));
    create("parent", &small, &format!("{when_told}; tail /dev/zero; exec sleep 9999"));
    create(
        "sick",
        &format!(
            "{here} --health-cmd 'echo no database; exit 1' --health-interval 1s --health-retries 1 --restart-delay 1h"
        ),
        "exec sleep 9999",
    );
    create("remote", "--constraint node.role==worker", "exec sleep 9999");

    a_node_without_skepd_and_its_owners_choice(manager, worker, &token);
    for service in ["greedy", "parent"] {
        manager.sh_until(&format!("skep service ls --filter name={service}"), "1/1");
    }
    manager.sh_until("skep exec busy.1 touch /load/grow && echo told", "told");
    manager.sh_until("skep service explain greedy", "killed for lack of memory");
    manager.sh_until("skep service explain parent", "killed for lack of memory");
    manager.sh_until("skep service explain sick", "the health check exited with 1: no database");
    usage_agrees(manager);

    manager.sh_until("skep service ls --filter name=busy", "2/2");
    manager.refuses("skep service scale busy=1", 1, "the autoscaler sets the replicas");
    assert!(manager.sh("docker service update --detach --replicas 1 busy").contains("now to 2"));
    manager.sh("skep exec busy.1 touch /load/idle");
    manager.sh_until("skep service ls --filter name=busy", "1/1");
    let events = manager.sh("skep events --type autoscale --since 1h --until 0s");
    assert!(
        events.contains("replicas.new=2")
            && events.contains("replicas.new=1")
            && events.contains("the target is 0.03"),
        "{events}"
    );
    assert!(manager.sh("skep stats --history busy").lines().count() > 3);
    assert!(
        manager
            .sh("curl -s http://127.0.0.1:9323/metrics")
            .contains("skep_service_memory_bytes{service=\"busy\"} 2")
    );
}

fn a_node_without_skepd_and_its_owners_choice(manager: &Machine, worker: &Machine, token: &str) {
    manager.sh_until("skep exec remote true", "there is no skepd beside the engine; install it");
    manager.sh_until("skep stats", "there is no skepd beside the engine");

    let container = worker.engine_docker(&["ps", "-q"]).unwrap();
    worker.start_skepd(&["--container-access=none"]);
    worker.sh(&format!("skep swarm join --token {token} {}", manager.host().addr()));
    manager.sh_until("skep stats remote", "turned off by --container-access");

    worker.stop_skepd();
    worker.start_skepd(&["--container-access=usage"]);
    manager.sh_until("skep stats remote --format '{{.SampledTasks}} sampled'", "1 sampled");
    for line in [
        "skep exec remote true",
        "skep cp remote:/etc/hosts .",
        "skep port-forward remote 80",
        &format!("docker inspect {container}"),
    ] {
        let (code, printed) = manager.try_sh(line);
        assert!(
            code != 0 && printed.contains("turned off by --container-access"),
            "{line}: {printed}"
        );
    }

    assert_eq!(
        worker.engine_docker(&["ps", "-q"]).unwrap(),
        container,
        "adding skepd restarts nothing"
    );
    let nodes = manager.sh("skep stats --by node --format '{{.RunningTasks}} {{.DiskFree}}'");
    assert!(
        nodes.lines().count() == 2 && nodes.lines().all(|line| line.contains("B of ")),
        "{nodes}"
    );
}

/// `docker stats` measures one second, and a busy machine disturbs either, so the two get several
/// attempts.
fn usage_agrees(manager: &Machine) {
    eventually("the usage to agree within 5 %", || {
        let stock = manager.sh("docker stats --no-stream --format '{{.CPUPerc}} {{.MemUsage}}' $(docker ps -q --filter name=busy.1)");
        let number = |unit: &str| stock.split(unit).next()?.rsplit(' ').next()?.parse::<f64>().ok();
        let own: Value = serde_json::from_str(
            manager.sh("skep stats busy --format json").lines().next().unwrap_or("null"),
        )
        .unwrap_or_default();
        let pairs = [
            (own["NanoCPUs"].as_f64(), number("%"), 1e7),
            (own["MemoryBytes"].as_f64(), number("MiB"), 1048576.0),
        ];
        let agrees = |(reported, stock, unit): (Option<f64>, Option<f64>, f64)| {
            reported
                .zip(stock)
                .is_some_and(|(reported, stock)| (reported / unit / stock - 1.0).abs() < 0.05)
        };
        pairs.into_iter().all(agrees).then_some(()).ok_or_else(|| format!("{own} and {stock}"))
    });
}
