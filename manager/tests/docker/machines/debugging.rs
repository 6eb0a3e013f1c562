//! exec, cp and port-forward through a follower to a task on a worker, with `skep` and with
//! Docker's client.

use super::{
    machine::{IMAGE, Machine},
    shell::Conversation,
};

const METRICS: &str = "--metrics=127.0.0.1:9323";

#[tokio::test(flavor = "multi_thread")]
async fn a_task_on_a_worker_is_reached_through_a_follower() {
    let Some(machines) = Machine::start(3).await else { return };
    let [leader, follower, worker] = &machines[..] else { unreachable!() };
    machines.iter().for_each(|machine| machine.start_skepd(&[METRICS]));
    leader.init();
    follower.join(leader, "manager");
    worker.join(leader, "worker");
    leader.sh(
        "echo deployed | skep config create --label com.docker.stack.namespace=shop shop_page -",
    );
    for (name, options) in [
        (
            "shop_web",
            "--replicas 2 --env PASSWORD=hunter2 --config source=shop_page,target=/www/page",
        ),
        ("shop_host", "--mount type=bind,src=/etc,dst=/host"),
    ] {
        leader.sh(&format!(
            "skep service create --detach --no-resolve-image --name {name} --label com.docker.stack.namespace=shop {options} \
             --constraint node.role==worker --stop-signal SIGKILL --restart-delay 0s {IMAGE} sh -c 'echo started; exec httpd -f -p 127.0.0.1:80 -h /etc'"
        ));
    }
    for task in ["shop_web.1", "shop_web.2", "shop_host"] {
        follower.sh_until(&format!("skep exec {task} echo up"), "up");
    }
    let container = worker.engine_docker(&["ps", "-q", "--filter", "name=shop_web.1"]).unwrap();

    commands(follower, &container);
    a_terminal(follower);
    files(follower);
    ports(follower, &container);
    dockers_client(follower, &container);
    users(follower, &container);
    faults(leader, follower, worker);
}

fn commands(machine: &Machine, container: &str) {
    assert_eq!(machine.sh("skep exec shop_web hostname"), container);
    assert_eq!(
        machine.sh(
            "B=2 skep exec -u 1234 -e A=1 -e B -w /etc shop_web.1 sh -c 'echo $(id -u) $A $B $PWD'"
        ),
        "1234 1 2 /etc"
    );
    assert_eq!(
        machine.try_sh("skep exec shop_web sh -c 'echo out; echo err >&2; exit 7' 2>/dev/null"),
        (7, "out".to_owned())
    );
    assert_eq!(
        machine.sh("printf 'b\\na\\n' | skep exec -i shop_web sort"),
        "a\nb",
        "the output follows the end of the input"
    );
    assert_eq!(
        machine.sh("skep exec -i shop_web head -c 2 < <(yes)"),
        "y",
        "the command leaves input unread"
    );
    let sums = machine.sh(
        "head -c 32M /dev/urandom > big; md5sum < big; skep exec -i shop_web cat < big | md5sum",
    );
    assert_eq!(sums.lines().next(), sums.lines().nth(1));
    let (code, all) = machine.try_sh("skep exec --all shop_web sh -c 'printf \"a\\nb\"; exit 3' 2>/dev/null | sed 's/@.*|//' | sort");
    assert_eq!((code, all.as_str()), (3, "shop_web.1 a\nshop_web.1 b\nshop_web.2 a\nshop_web.2 b"));
    assert_eq!(machine.try_sh("skep exec shop_web seq 1000000 | head -1"), (141, "1".to_owned()));
    assert_eq!(machine.sh(&format!("skep exec {container} hostname")), container);
    // The code depends on the version of the engine.
    let (code, printed) = machine.try_sh("skep exec shop_web no-such-program");
    assert!(matches!(code, 126 | 127) && printed.contains("no-such-program"), "{code}: {printed}");
    machine.refuses("skep exec shop_web.9 true", 125, "has no running task");
    machine.refuses("skep exec shop_wbe true", 125, "no such service");
    machine.refuses("skep exec -it shop_web sh", 2, "not a terminal");
}

fn a_terminal(machine: &Machine) {
    let inner = "echo $(tty) ready; stty rows 30 cols 100; before=$(stty -g); skep exec -it shop_web sh; echo code=$?; \
                 [ $before = $(stty -g) ] && echo restored";
    let mut terminal = machine.converse(&format!("script --quiet --command '{inner}' /dev/null"));
    let device = terminal.expect(" ready");
    terminal.expect("# ");
    terminal.send("while :; do stty size; sleep 0.2; done\n");
    terminal.expect("30 100");
    machine.sh(&format!("stty -F {device} rows 41 cols 121"));
    terminal.expect("41 121");
    // Ctrl-C ends the loop in the container, and not skep.
    terminal.send("\x03");
    terminal.expect("# ");
    terminal.send("exit 5\n");
    terminal.expect("code=5");
    terminal.expect("restored");
}

fn files(machine: &Machine) {
    machine.sh(
        "mkdir -p 'site/a b' && echo one > 'site/a b/é&?' && ln -s 'a b' site/link && mv big site/",
    );
    machine.sh("skep cp site shop_web.1:/srv && skep cp shop_web.1:/srv copy && diff -r --no-dereference site copy");
    machine.sh("skep cp site shop_web.1:/srv && skep cp shop_web.1:/srv/site copy && diff -r --no-dereference site copy/site");
    machine.sh("mkdir flat && skep cp 'shop_web.1:/srv/a b/.' flat && diff -r 'site/a b' flat");
    assert_eq!(machine.sh("skep cp flat/. shop_web.1:/etc && skep cp flat/é* shop_web.1:/etc/two && skep exec shop_web.1 cat '/etc/é&?' /etc/two"), "one\none");
    assert_eq!(
        machine.sh(
            "tar -c flat | skep cp - shop_web.1:/srv && skep cp shop_web.1:/srv/flat - | tar -xO"
        ),
        "one"
    );
    machine.refuses("skep cp shop_web.1:/missing .", 1, "/missing");
    machine.sh(
        "mkdir www; echo mine > www/page; skep cp shop_web.1:/www .; skep cp shop_web.1:/www/. www",
    );
    machine.refuses(
        "skep cp shop_web.1:/www/page www",
        1,
        "run: skep exec shop_web.1 cat /www/page",
    );
    machine.refuses("skep cp www/page shop_web.1:/www", 1, "it is a config or a secret");
    assert_eq!(machine.sh("cat www/page; skep exec shop_web.1 cat /www/page"), "mine\ndeployed");
    machine.refuses("skep cp flat/é* shop_web.1:/missing/", 1, "no such folder");
    machine.refuses("skep cp flat shop_web.1:/etc/two", 1, "no such folder");
    machine.refuses("skep cp shop_web.1:/etc/two /dev/null", 1, "no regular file");
}

fn ports(machine: &Machine, container: &str) {
    let forwarding = machine.converse("skep port-forward shop_web.1 8080:80 8081:81");
    forwarding.expect("8081 to port 81");
    assert_eq!(machine.sh("curl -sS http://127.0.0.1:8080/hostname"), container);
    machine.try_sh("curl -s http://127.0.0.1:8081/");
    forwarding.expect("nothing in the container accepts connections on port 81");
}

fn dockers_client(machine: &Machine, container: &str) {
    assert_eq!(
        machine.try_sh(&format!(
            "echo in | docker exec -i -e A=1 {container} sh -c 'cat; echo $A; exit 4'"
        )),
        (4, "in\n1".to_owned())
    );
    assert_eq!(
        machine.sh(&format!(
            "docker exec -d {container} touch /detached; docker exec -t {container} echo tty"
        )),
        "tty"
    );

    assert_eq!(
        machine.sh(&format!(
            "docker cp flat {container}:/third && docker cp {container}:/third . && cat third/*"
        )),
        "one"
    );

    assert_eq!(machine.sh(&format!("docker logs {container}")), "started");
    let unread_input = format!("docker exec -i {container} head -1 < <(seq 300000)");
    assert_eq!(machine.sh(&unread_input), "1");
    assert_eq!(machine.sh("skep stats --format '{{.Name}}' shop_web.2 2>/dev/null"), "shop_web.2");

    let name = machine.sh(&format!("docker inspect --format '{{{{.Name}}}}' {container}"));
    assert_eq!(
        machine.sh(&format!(
            "docker exec {0} true && skep exec {0} hostname",
            name.trim_start_matches('/')
        )),
        container
    );
    assert!(machine.sh(&format!("docker stats --no-stream {container}")).contains("shop_web.1"));

    for command in ["top", "restart", "rm --force"] {
        machine.refuses(
            &format!("docker {command} {container}"),
            1,
            "the container of shop_web.1 runs on",
        );
    }
    machine.refuses("docker exec 0123456789ab true", 1, "No such container");
}

fn users(machine: &Machine, container: &str) {
    for (user, grant) in [
        ("debugger", "debugger --stack shop"),
        ("deployer", "deployer"),
        ("reader", "log-reader"),
        ("other", "debugger --stack blog"),
    ] {
        machine.sh(&format!(
            "skep user create {user} && skep user grant {user} {grant} && skep user certificate --output {user}.tar {user} && \
             docker context import {user} {user}.tar"
        ));
    }

    let docker = |user: &str, words: &str| {
        format!("env -u DOCKER_HOST docker -c {user} {}", words.replace("ID", container))
    };
    let skep = |words: &str| format!("SKEP_HOST=127.0.0.1 SKEP_TOKEN=$(cat token) skep {words}");
    machine.sh("skep user token debugger 2>/dev/null > token");

    assert_eq!(machine.sh(&docker("debugger", "exec ID hostname")), container);
    assert_eq!(machine.sh(&skep("exec -i shop_web.1 cat /dev/stdin <<< secret")), "secret");
    machine.sh(&skep("cp shop_web.1:/etc/hostname ."));

    machine.refuses(&skep("exec shop_host true"), 125, "a bind mount of /etc is not allowed");
    machine.refuses(&docker("debugger", "exec --privileged ID true"), 1, "'administer'");
    machine.refuses(&docker("deployer", "exec ID true"), 1, "'exec'");
    machine.refuses(&docker("other", "exec ID true"), 1, "No such container");
    assert_eq!(machine.sh(&docker("reader", "logs ID")), "started");
    assert!(
        !machine.sh(&docker("reader", "inspect ID")).contains("hunter2")
            && machine.sh(&docker("deployer", "inspect ID")).contains("hunter2")
    );

    let audit =
        machine.sh("skep audit --user debugger --format '{{.Action}} {{.Object}} {{.Result}}'");
    for record in [
        "Exec shop_web.1 (cat) ok",
        "Copy shop_web.1 (from /etc/hostname) ok",
        "Exec shop_host.1 (true) refused",
    ] {
        assert!(audit.contains(record), "{audit}");
    }

    // Removing a user ends their open sessions.
    let session = echoing(machine, &skep("exec -i shop_web.1 cat"));
    machine.sh("skep user rm debugger");
    session.expect("revoked");
}

/// A session in which `cat` has answered once. Its exit code is printed at its end.
fn echoing(machine: &Machine, line: &str) -> Conversation {
    let mut session = machine.converse(&format!("{line}; echo code=$?"));
    session.send("first\n");
    session.expect("first");
    session
}

fn faults(leader: &Machine, follower: &Machine, worker: &Machine) {
    let open_calls = |count: u8| {
        follower.sh_until(
            "curl -s http://127.0.0.1:9323/metrics",
            &format!("\nskep_container_calls {count}\n"),
        )
    };
    open_calls(0);
    // Clients that are killed while the command reads nothing, and their input fills every buffer.
    for client in [
        "skep exec -i shop_web.1",
        "docker exec -i $(skep task inspect $(skep service ps -q shop_host) --format '{{.Status.ContainerStatus.ContainerID}}')",
    ] {
        let mut session = follower.converse(&format!(
            "{client} sh -c 'echo runs; sleep 1000' < /dev/zero & read; kill -9 $!"
        ));
        session.expect("runs");
        open_calls(1);
        session.send("\n");
        open_calls(0);
    }

    let session = echoing(follower, "skep exec -i shop_web.2 cat");
    worker.sh("env -u DOCKER_HOST docker kill $(env -u DOCKER_HOST docker ps -q --filter name=shop_web.2)");
    session.expect("The command was killed");
    session.expect("code=137");

    let session = echoing(follower, "skep exec -i shop_web.1 cat");
    let container = worker.engine_docker(&["ps", "-q", "--filter", "name=shop_web.1"]).unwrap();
    let of_docker = echoing(follower, &format!("docker exec -i {container} cat"));
    worker.kill_skepd();
    of_docker.expect("the output of the command broke off");
    of_docker.expect("code=1");
    session.expect("the connection to skepd on node");
    session.expect("code=125");
    follower.refuses(
        "skep exec shop_web.1 true",
        125,
        "skepd there is not connected to this manager",
    );
    worker.start_skepd(&[]);
    for manager in [leader, follower] {
        manager.sh_until("skep exec shop_web.1 echo back", "back");
    }

    let (mut session, through_leader) = (
        echoing(follower, "skep exec -i shop_web.1 cat"),
        echoing(leader, "skep exec -i shop_web.1 cat"),
    );
    for _ in 0..2 {
        leader.sh("skep raft transfer");
        session.send("transferred\n");
        session.expect("transferred");
    }
    leader.kill_skepd();
    through_leader.expect("the connection to the manager was lost");
    session.send("killed\n");
    session.expect("killed");
    assert_eq!(follower.sh("skep exec shop_web.1 echo without a quorum"), "without a quorum");
    // Compose creates a local volume after this answer.
    let missing =
        follower.sh("curl -s --unix-socket /run/skep/docker.sock http://skep/volumes/none");
    assert!(missing.contains("no such volume"), "{missing}");
    open_calls(1);
}
