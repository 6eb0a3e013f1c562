//! A task that waits for its first health check is not interrupted by a change of managers or by a
//! drain that is cancelled.

use skep_testkit::released::release;

use super::machine::{IMAGE, Machine};

/// Docker's client at the engine's own socket.
const ENGINE: &str = "docker -H unix:///var/run/docker.sock";
/// Docker's client at Skep's socket.
const SKEP: &str = "docker";

/// Skep changes the assignment of a task with these options.
const ADDITIONS: &str = "--stop-grace-period 90s --mount type=bind,src=/var/run/docker.sock,dst=/s";
const HEALTH_CHECK: &str =
    "--health-cmd 'test -e /ready' --health-interval 1s --health-retries 999";

/// A swarm of one machine.
struct Swarm<'m> {
    machine: &'m Machine,
    /// The client that reaches the current manager.
    docker: &'static str,
}

impl<'m> Swarm<'m> {
    /// Creates a network, and the running service `client`.
    fn new(machine: &'m Machine, docker: &'static str) -> Swarm<'m> {
        let swarm = Swarm { machine, docker };
        machine.sh(&format!("{docker} network create --driver overlay net"));
        swarm.create("client", ADDITIONS, "Running");
        swarm
    }

    fn create(&self, name: &str, options: &str, state: &str) {
        self.machine.sh(&format!(
            "{} service create --detach --no-resolve-image --name {name} --network net \
             --endpoint-mode dnsrr --publish mode=host,target=80 --stop-signal KILL {options} \
             {IMAGE} sleep 9999",
            self.docker
        ));
        self.machine.sh_until(&self.status(name), state);
        self.machine.sh_until(&exec(name, "echo reached"), "reached");
    }

    fn create_starting(&self, name: &str, options: &str) {
        self.create(name, &format!("{HEALTH_CHECK} {options}"), "Starting");
    }

    /// The command that prints the state and ports of a service's tasks.
    fn status(&self, name: &str) -> String {
        format!("{} service ps --format '{{{{.CurrentState}}}} {{{{.Ports}}}}' {name}", self.docker)
    }

    /// Checks that these services are still starting, and work once they are healthy. The service
    /// `running` must still have its name and ports.
    fn finish_start(&self, names: &[&str], running: &str) {
        // When a new task runs, the engine has acted on all earlier assignments.
        self.create(&format!("after-{}", names[0]), "", "Running");
        for name in names {
            let status = self.machine.sh(&self.status(name));
            assert!(status.contains("Starting"), "{name}: {status}");
            self.machine.sh(&exec(name, "touch /ready"));
        }
        for name in names.iter().chain(&[running]) {
            let lookup = format!("nslookup -type=a {name}. 127.0.0.11");
            self.machine.sh_until(&exec("client", &lookup), "Address: 10.");
            let status = self.machine.sh_until(&self.status(name), "Running");
            assert!(status.contains("->80/tcp"), "{name}: {status}");
        }
    }
}

fn exec(service: &str, command: &str) -> String {
    let filter = format!("label=com.docker.swarm.service.name={service}");
    format!("{ENGINE} exec $({ENGINE} ps --quiet --filter {filter}) busybox {command}")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_continues_through_a_takeover_a_cancelled_drain_and_an_undo() {
    let Some(machines) = Machine::start_stock_swarm(1).await else { return };
    let machine = &machines[0];
    let mut swarm = Swarm::new(machine, ENGINE);
    swarm.create_starting("stock", ADDITIONS);
    machine.start_skepd(&[]);
    machine.sh("skep takeover run --yes");
    swarm.docker = SKEP;
    swarm.finish_start(&["stock"], "client");

    swarm.create_starting("drained", "");
    machine.sh(&format!("skep node drain --detach {}", machine.host().name()));
    machine.sh_until(&swarm.status("drained"), "Pending");
    machine.sh(&format!("skep node activate {}", machine.host().name()));
    swarm.finish_start(&["drained"], "client");

    swarm.create_starting("plain", "");
    swarm.create_starting("undone", ADDITIONS);
    let container = machine.sh(&format!("{ENGINE} inspect $({ENGINE} ps -qf name=undone)"));
    for addition in ["max-size", "org.skep.stop", "/run/skep/docker.sock"] {
        assert!(container.contains(addition), "{addition}: {container}");
    }
    let printed = machine.sh("skep takeover undo --yes");
    assert!(printed.contains("a task of plain is still starting"), "{printed}");
    swarm.docker = ENGINE;
    // A new stock leader interrupts the attached tasks that a stock leader has started.
    swarm.finish_start(&["undone", "plain"], "drained");
}

async fn upgrade_from(commit: &str) {
    let Some(release) = release(commit) else { return };
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_release(&release);
    machine.init();
    let swarm = Swarm::new(machine, SKEP);
    swarm.create_starting("plain", "");
    swarm.create_starting("added", ADDITIONS);
    machine.stop_skepd();
    machine.start_skepd(&[]);
    machine.sh_until("docker node ls", "Leader");
    swarm.finish_start(&["plain", "added"], "client");

    // The engine still watches the container.
    machine.sh(&format!("{ENGINE} kill $({ENGINE} ps -qf name=added)"));
    machine.sh_until(&swarm.status("added"), "Failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_continues_through_the_upgrade_from_0_5() {
    upgrade_from("77de5bd").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_continues_through_the_upgrade_from_0_6() {
    upgrade_from("1cac41c7").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_continues_through_the_upgrade_from_0_7() {
    upgrade_from("af160687").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_continues_through_the_upgrade_from_0_8() {
    upgrade_from("c0604c8a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_finds_a_task_whose_start_an_older_release_has_interrupted() {
    let Some(release) = release("1cac41c7") else { return };
    let Some(machines) = Machine::start_stock_swarm(1).await else { return };
    let machine = &machines[0];
    let mut swarm = Swarm::new(machine, ENGINE);
    swarm.create_starting("hidden", ADDITIONS);
    machine.start_release(&release);
    machine.sh("skep takeover run --yes");
    swarm.docker = SKEP;
    machine.sh_until(&swarm.status("hidden"), "Running");

    machine.stop_skepd();
    machine.start_skepd(&[]);
    let found = machine.sh_until("skep doctor", "a task of hidden runs, but");
    assert!(found.contains("skep service update --force hidden"), "{found}");
    assert!(!found.contains("a task of client"), "{found}");

    machine.sh("skep service update --force hidden --detach");
    machine.sh_until(&swarm.status("hidden"), "Starting");
    machine.sh_until(&exec("hidden", "touch /ready && echo done"), "done");
    machine.sh_until(&exec("client", "nslookup -type=a hidden. 127.0.0.11"), "Address: 10.");
    let (_, found) = machine.try_sh("skep doctor");
    assert!(!found.contains("has not published"), "{found}");
}
