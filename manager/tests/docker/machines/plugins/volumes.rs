//! A service finds the data of its cluster volume, whatever happens to nodes and leaders.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use skep_test_storage::messages::{CREATE, DELETE, PUBLISH, UNPUBLISH};
use skep_testkit::{
    docker_hosts,
    wait::{NotInTime, until_blocking},
};
use tokio::task::block_in_place;

use super::*;

const CREATE_DATA: &str = "volume create --driver=csi:latest --type=mount --opt=kind=ssd data";
const MOUNT: &str = "--mount=type=cluster,source=data,target=/data";

/// Enough for an election of stock managers, and for their retries.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Three managers and two workers.
struct Swarm {
    machines: Vec<Arc<Machine>>,
    storage: Storage,
    is_stock: bool,
    docker: Docker,
    /// The containers that have written to the volume.
    writers: Vec<String>,
}

fn wait<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> Result<T, NotInTime> {
    block_in_place(|| until_blocking(what, STEP_TIMEOUT, || probe().ok_or("not yet")))
}

impl Swarm {
    async fn start(is_stock: bool) -> Option<Swarm> {
        if docker_hosts::skipped_before(28, 2) {
            return None;
        }
        let (machines, storage) =
            start(5, &[("csi", plugin::CSI), ("vault", plugin::SECRETS)]).await?;
        let docker: Docker = if is_stock { Machine::engine_docker } else { Machine::docker };
        let first = &*machines[0];
        if is_stock {
            init_stock(first);
            let token = run(first, docker, "swarm join-token -q manager");
            machines[1..3].iter().for_each(|machine| machine.join_engine(first, &token));
        } else {
            machines[..3].iter().for_each(|machine| machine.start_skepd(&[]));
            first.init();
            machines[1..3].iter().for_each(|machine| machine.join(first, "manager"));
        }
        let token = run(first, docker, "swarm join-token -q worker");
        machines[3..].iter().for_each(|machine| machine.join_engine(first, &token));
        Some(Swarm { machines, storage, is_stock, docker, writers: Vec::new() })
    }

    fn run(&self, line: &str) -> String {
        run(&self.machines[0], self.docker, line)
    }

    fn create_db(&self, options: &str) {
        create_db(
            &self.machines[0],
            self.docker,
            &format!("--constraint=node.role==worker {options}"),
        );
    }

    /// Waits for a new container, which must find what all earlier ones have written.
    fn next_writer(&mut self) -> Result<Arc<Machine>, NotInTime> {
        let (machine, container) = wait("a new container", || {
            let mut up = self.machines[3..].iter().filter(|machine| machine.host().answers());
            let found =
                up.find_map(|machine| Some((machine.clone(), containers(machine, "db").pop()?)));
            found.filter(|(_, container)| !self.writers.contains(container))
        })?;
        let script = format!("echo {container} >> /data/log; sync /data/log; cat /data/log");
        let log = machine.engine_docker(&["exec", &container, "sh", "-c", &script]).unwrap();
        self.writers.push(container);
        assert_eq!(log, self.writers.join("\n"));
        Ok(machine)
    }

    /// Runs a command, kills the leader in the plugin's call, and starts it again.
    fn kill_leader_in(&self, call: &'static str, line: &str) -> Result<(), NotInTime> {
        self.storage.state().hangs_at = Some(call);
        self.run(line);
        wait(call, || self.storage.state().hangs_at.is_none().then_some(()))?;
        let nodes = self.run("node ls --format={{.Hostname}}={{.ManagerStatus}}");
        let is_leader =
            |machine: &&Arc<Machine>| nodes.contains(&format!("{}=Leader", machine.host().name()));
        let leader = self.machines.iter().find(is_leader).unwrap();
        if self.is_stock {
            leader.host().kill().unwrap();
            leader.restart_engine();
        } else {
            leader.kill_skepd();
            leader.start_skepd(&[]);
        }
        Ok(())
    }

    fn drain(
        &mut self,
        from: &Machine,
        kill_in: Option<&'static str>,
    ) -> Result<Arc<Machine>, NotInTime> {
        let (update, name) = ("node update --availability", from.host().name());
        let (drain, started) = (format!("{update}=drain {name}"), Instant::now());
        if let Some(call) = kill_in {
            self.kill_leader_in(call, &drain)?;
        } else {
            self.run(&drain);
        }
        let next = self.next_writer()?;
        println!("stock: {}, kill: {kill_in:?}, moved in {:?}", self.is_stock, started.elapsed());
        self.run(&format!("{update}=active {name}"));
        Ok(next)
    }

    fn lose_nodes(&mut self) -> Result<(), NotInTime> {
        self.run(CREATE_DATA);
        self.create_db(MOUNT);
        let first = self.next_writer()?;
        let second = self.drain(&first, None)?;
        second.host().kill().unwrap();
        self.storage.state().disks.values_mut().for_each(|disk| disk.mounted.clear());
        let (manager, name) = (&*self.machines[0], second.host().name());
        wait_for_text(manager, self.docker, "service ps db", "no suitable node");
        if self.is_stock {
            self.run(&format!("node rm --force {name}"));
        } else {
            wait_for_text(manager, Machine::skep, "service explain db", "skep volume detach");
            manager.skep(&["volume", "detach", "--node", name, "data"]).unwrap();
        }
        self.next_writer().map(drop)
    }

    fn lose_leaders(&mut self) -> Result<(), NotInTime> {
        self.kill_leader_in(CREATE, CREATE_DATA)?;
        self.create_db(MOUNT);
        let mut machine = self.next_writer()?;
        for call in [UNPUBLISH, PUBLISH] {
            machine = self.drain(&machine, Some(call))?;
        }
        self.run("service rm db");
        wait("the release", || {
            self.storage.state().disks["id-data"].attached.is_empty().then_some(())
        })?;
        self.kill_leader_in(DELETE, "volume rm data")?;
        wait("the removal", || self.run("volume ls -q").is_empty().then_some(()))
    }

    fn violations(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.storage.state().violations).into_iter().collect()
    }
}

/// Skep must pass. With `SKEP_TEST_STOCK_ENGINE`, what stock managers do is printed: they need
/// minutes, because they do not recover from every step.
async fn compare(script: fn(&mut Swarm) -> Result<(), NotInTime>) {
    let has_stock = std::env::var_os("SKEP_TEST_STOCK_ENGINE").is_some();
    for is_stock in [false].into_iter().chain(has_stock.then_some(true)) {
        let Some(mut swarm) = Swarm::start(is_stock).await else { return };
        let (result, violations) = (script(&mut swarm), swarm.violations());
        println!(
            "stock: {is_stock}, {} containers, {result:?} {violations:?}",
            swarm.writers.len()
        );
        assert!(is_stock || result.is_ok() && violations.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn data_survives_a_drain_and_a_lost_node() {
    compare(Swarm::lose_nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_survives_a_leader_that_is_killed_in_each_call() {
    compare(Swarm::lose_leaders).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_and_undo_keep_a_container_with_a_volume_and_a_secret() {
    let Some(mut swarm) = Swarm::start(true).await else { return };
    let managers = swarm.machines[..3].to_vec();
    swarm.run(CREATE_DATA);
    swarm.run("secret create --driver=vault key");
    swarm.create_db(&format!("{MOUNT} --secret=key"));
    let first = swarm.next_writer().unwrap();
    let inspect = "volume inspect --format={{json\t.ClusterVolume}}{{.Options}}{{.Scope}} data";
    let as_on_stock = swarm.run(inspect);

    managers.iter().for_each(|machine| machine.start_skepd(&[]));
    for other in &managers[1..] {
        other.skep(&["takeover", "run", "--yes", "--until", "join"]).unwrap();
    }
    managers[0].skep(&["takeover", "run", "--yes"]).unwrap();
    swarm.docker = Machine::docker;
    assert_eq!(swarm.run(inspect), as_on_stock);
    assert_eq!(containers(&first, "db"), swarm.writers);

    swarm.run("service update --detach --no-resolve-image --force db");
    swarm.next_writer().unwrap();
    assert_eq!(swarm.storage.state().count(PUBLISH), 1, "an update keeps the volume attached");
    let elsewhere = format!("--constraint-add=node.hostname!={}", first.host().name());
    let plan = managers[0].skep(&["service", "update", "--dry-run", &elsewhere, "db"]).unwrap();
    assert!(!plan.contains("pending"), "{plan}");
    managers[0].skep(&["node", "drain", "--wait=2m", first.host().name()]).unwrap();
    assert!(!swarm.storage.state().disks["id-data"].mounted.contains(first.host().name()));
    let second = swarm.next_writer().unwrap();

    managers[0].skep(&["takeover", "undo", "--yes"]).unwrap();
    swarm.docker = Machine::engine_docker;
    wait_for_text(&managers[0], swarm.docker, "volume ls --cluster", "in use (1 node)");
    assert_eq!(containers(&second, "db"), swarm.writers[2..]);
    check_secret(&second, &swarm.writers[2]);
    assert_eq!(swarm.violations(), BTreeSet::new());
}
