//! Three machines with a stack of ten services, and what happens to them.

use std::{fs, path::Path, thread::sleep, time::Duration};

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::json;
use skep_testkit::{
    docker_hosts::{DockerHost, HostProcess},
    wait::until_blocking,
};

use super::engine_log::{self, Wait};
use crate::machine::{IMAGE, Machine, SERVICE_LABEL};

/// The first service has a replica for each machine, the others one.
const SERVICES: usize = 10;
const WEB: &str = "shop_s0";
const WEB_REPLICAS: usize = 3;

const WAIT_LIMIT: Duration = Duration::from_secs(180);
/// The times come from the logs, so this adds no error.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time for the engines to clean up before the next event.
const REST: Duration = Duration::from_secs(3);

pub struct Swarm<'s> {
    /// The hosts that are running.
    pub hosts: &'s [DockerHost],
    /// `None` for stock managers.
    skepd: Option<&'s Path>,
    daemons: Vec<HostProcess>,
}

impl<'s> Swarm<'s> {
    /// Makes all hosts managers.
    pub fn form(hosts: &'s [DockerHost], skepd: Option<&'s Path>) -> anyhow::Result<Swarm<'s>> {
        let mut swarm = Swarm { hosts, skepd, daemons: Vec::new() };
        swarm.start_daemons()?;
        let first = hosts[0].addr();
        for (place, host) in hosts.iter().enumerate() {
            host.import_busybox(IMAGE)?;
            until_blocking("the daemon to answer", WAIT_LIMIT, || swarm.docker(place, "version"))?;
            let words = match place {
                0 => "init".to_owned(),
                _ => format!(
                    "join --token {} {first}:2377",
                    swarm.docker(0, "swarm join-token -q manager")?
                ),
            };
            swarm.docker(place, &format!("swarm {words} --advertise-addr {}", host.addr()))?;
        }
        // An engine creates this bridge when it has its session.
        let ingress = || {
            hosts.iter().try_for_each(|host| {
                host.docker(&["network", "inspect", "docker_gwbridge"]).map(drop)
            })
        };
        until_blocking("all engines to be in the swarm", WAIT_LIMIT, ingress)?;
        sleep(REST);
        Ok(swarm)
    }

    /// The first deployment. The time counts from the creation of the first service.
    pub fn deploy(&mut self) -> anyhow::Result<Wait> {
        let service = |number| {
            let replicas = if number == 0 { WEB_REPLICAS } else { 1 };
            let deploy = json!({ "replicas": replicas, "restart_policy": { "delay": "0s" } });
            (
                format!("s{number}"),
                json!({ "image": IMAGE, "command": ["sleep", "9999"], "stop_signal": "SIGKILL", "deploy": deploy }),
            )
        };
        let services = serde_json::Map::from_iter((0..SERVICES).map(service));
        fs::write(
            self.hosts[0].lib_dir().join("shop.yml"),
            json!({ "version": "3.8", "services": services }).to_string(),
        )?;
        self.docker(0, "stack deploy --resolve-image never -c shop.yml shop")?;
        self.wait_for_containers(&[])?;
        let created = self.docker(
            0,
            &format!(
                "service inspect shop_s{{0..{}}} --format '{{{{json .CreatedAt}}}}'",
                SERVICES - 1
            ),
        )?;
        let times = created.lines().filter_map(|time| time.trim_matches('"').parse().ok());
        self.wait_since(times.min().context("the stack has no time of creation")?, None)
    }

    /// A rolling update of three replicas, one after the other. The time counts from the write.
    pub fn update(&mut self) -> anyhow::Result<Wait> {
        let old = self.containers(&format!("{SERVICE_LABEL}={WEB}"))?;
        self.docker(
            0,
            &format!("service update --detach --no-resolve-image --env-add VERSION=2 {WEB}"),
        )?;
        self.wait_for_containers(&old)?;
        let started = self.docker(
            0,
            &format!("service inspect {WEB} --format '{{{{json .UpdateStatus.StartedAt}}}}'"),
        )?;
        self.wait_since(started.trim_matches('"').parse()?, None)
    }

    /// The process of a container is killed.
    pub fn crash(&mut self) -> anyhow::Result<Wait> {
        let last = self.hosts.len() - 1;
        let victim = self.hosts[last]
            .containers(SERVICE_LABEL, false)?
            .pop()
            .context("the last machine has no container")?;
        let start = self.kill_process(last, victim.id())?;
        self.wait_for_containers(&[victim.id().to_owned()])?;
        self.wait_since(start, Some("RUNNING->FAILED"))
    }

    /// Like `crash`, but for an additional service with a pinned volume, whose data is checked
    /// before each task starts.
    pub fn crash_sticky_task(&mut self) -> anyhow::Result<Wait> {
        let last = self.hosts.len() - 1;
        let create = format!(
            "service create --detach --no-resolve-image --name db --label skep.sticky=true \
             --constraint node.hostname=={} --mount src=data,dst=/data --restart-delay 0s \
             --stop-signal KILL {IMAGE} sleep 9999",
            self.hosts[last].name()
        );
        self.docker(0, &create)?;
        let victim = self.wait_for_database("")?;
        let start = self.kill_process(last, &victim)?;
        self.wait_for_database(&victim)?;
        let wait = self.wait_since(start, Some("RUNNING->FAILED"))?;
        self.docker(0, "service rm db")?;
        self.wait_for_containers(&[])?;
        Ok(wait)
    }

    /// Kills the process of a container, and returns the time of that.
    fn kill_process(&self, place: usize, container: &str) -> anyhow::Result<Timestamp> {
        let pid =
            self.hosts[place].docker(&["inspect", "--format", "{{.State.Pid}}", container])?;
        let start = Timestamp::now();
        self.machine(place).sh(&format!("kill -9 {}", pid.trim()))?;
        Ok(start)
    }

    /// Waits until the service `db` runs in another container than the `old` one, and returns it.
    fn wait_for_database(&self, old: &str) -> anyhow::Result<String> {
        let container = until_blocking("the database to run", WAIT_LIMIT, || {
            sleep(POLL_INTERVAL);
            let running = self.containers(&format!("{SERVICE_LABEL}=db"))?;
            running.into_iter().find(|id| id != old).context("it has no new container")
        })?;
        sleep(REST);
        Ok(container)
    }

    /// All machines lose power, and start again together.
    pub fn cut_power(&mut self) -> anyhow::Result<Wait> {
        let old = self.containers(SERVICE_LABEL)?;
        self.hosts.iter().try_for_each(|host| host.network().unplug())?;
        self.daemons.clear();
        self.hosts.iter().try_for_each(DockerHost::kill)?;
        self.hosts.iter().try_for_each(|host| host.network().plug_in())?;
        self.hosts.iter().try_for_each(DockerHost::boot)?;
        let start = Timestamp::now();
        self.hosts.iter().try_for_each(DockerHost::start)?;
        self.start_daemons()?;
        self.wait_for_containers(&old)?;
        self.wait_since(start, Some("Loading containers: done"))
    }

    /// A follower goes silent for good: it closes no connection.
    pub fn lose_node(&mut self) -> anyhow::Result<Wait> {
        let leader = self.docker(
            0,
            "node ls --format '{{.ManagerStatus}} {{.Hostname}}' | sed -n 's/^Leader //p'",
        )?;
        let last = self.hosts.len() - 1;
        let (lost, others) = if self.hosts[last].name() == leader {
            (0, &self.hosts[1..])
        } else {
            (last, &self.hosts[..last])
        };
        self.hosts[lost].network().unplug()?;
        let start = Timestamp::now();
        if self.skepd.is_some() {
            drop(self.daemons.remove(lost));
        }
        self.hosts[lost].kill()?;
        self.hosts = others;
        self.wait_for_containers(&[])?;
        self.wait_since(start, None)
    }

    fn start_daemons(&mut self) -> anyhow::Result<()> {
        if let Some(skepd) = self.skepd {
            self.daemons = (0..self.hosts.len())
                .map(|place| self.machine(place).start_skepd(skepd))
                .collect::<Result<_, _>>()?;
        }
        Ok(())
    }

    pub fn machine(&self, place: usize) -> Machine<'s> {
        Machine(
            &self.hosts[place],
            self.skepd.and_then(Path::parent).unwrap_or(Path::new("/usr/bin")),
        )
    }

    /// Runs Docker's client at the manager of a machine.
    pub fn docker(&self, place: usize, words: &str) -> anyhow::Result<String> {
        let socket =
            if self.skepd.is_some() { "/run/skep/docker.sock" } else { "/var/run/docker.sock" };
        self.machine(place).sh(&format!("docker -H unix://{socket} {words}"))
    }

    /// The IDs of the running containers with a label.
    pub fn containers(&self, label: &str) -> anyhow::Result<Vec<String>> {
        let mut ids = Vec::new();
        for host in self.hosts {
            ids.extend(
                host.containers(label, false)?.iter().map(|container| container.id().to_owned()),
            );
        }
        Ok(ids)
    }

    /// Waits until each replica has a running container that is none of the `old` ones.
    pub fn wait_for_containers(&self, old: &[String]) -> anyhow::Result<()> {
        until_blocking("all replicas to run", WAIT_LIMIT, || {
            sleep(POLL_INTERVAL);
            let running = self.containers(SERVICE_LABEL)?;
            ensure!(!running.iter().any(|id| old.contains(id)), "an old container runs");
            ensure!(
                running.len() == SERVICES - 1 + WEB_REPLICAS,
                "{} containers run",
                running.len()
            );
            Ok(())
        })?;
        sleep(REST);
        Ok(())
    }

    fn wait_since(&self, start: Timestamp, begins_with: Option<&str>) -> anyhow::Result<Wait> {
        let read = |host: &DockerHost| {
            Ok(String::from_utf8_lossy(&fs::read(host.log_path())?).into_owned())
        };
        let logs: Vec<String> = self.hosts.iter().map(read).collect::<anyhow::Result<_>>()?;
        engine_log::wait(&logs, start, begins_with)
            .context("the logs of the engines show no task that has started")
    }
}
