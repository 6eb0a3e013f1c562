//! A swarm with seven tasks, whose engines have their default settings.

use std::path::PathBuf;

use anyhow::ensure;
use skep_testkit::{
    docker_hosts::{DockerHosts, HostProcess},
    skepd_process::SETTLE_LIMIT,
    wait::until_blocking,
};

use super::{features, reading::Reading};
use crate::machine::{IMAGE, Machine, SERVICE_LABEL, programs_of};

/// The replicas of each service.
const REPLICAS: [usize; 3] = [3, 3, 1];

pub struct Swarm {
    // Dropped before their hosts.
    _daemons: Vec<HostProcess>,
    hosts: DockerHosts,
}

impl Swarm {
    /// Starts a swarm of `count` machines. Without `skepd`, the engines are the managers.
    pub fn start(count: u8, skepd: Option<PathBuf>, has_features: bool) -> anyhow::Result<Swarm> {
        let hosts = DockerHosts::start_untuned(count)?;
        let programs = programs_of(skepd.as_deref());
        let machines = Vec::from_iter(hosts.hosts().iter().map(|host| Machine(host, programs)));
        for host in hosts.hosts() {
            host.import_busybox(IMAGE)?;
        }

        let (daemons, client) = match &skepd {
            Some(skepd) => {
                let others = Vec::from_iter(machines[1..].iter().map(|other| (*other, "manager")));
                (machines[0].form_swarm(skepd, &others)?, "skep")
            }
            None => {
                hosts.form_swarm()?;
                (Vec::new(), "docker")
            }
        };

        for (number, replicas) in REPLICAS.into_iter().enumerate() {
            machines[0].sh(&format!(
                "{client} service create --detach --no-resolve-image --name s{number} \
                 --replicas {replicas} --mount src=data{number},dst=/data {IMAGE} httpd -f -h /etc"
            ))?;
        }
        until_blocking("all tasks to run", SETTLE_LIMIT, || {
            let running = containers(&hosts)?.len();
            ensure!(running == REPLICAS.iter().sum::<usize>(), "{running} containers run");
            Ok(())
        })?;

        if has_features {
            features::set_up(&machines)?;
        }
        Ok(Swarm { _daemons: daemons, hosts })
    }

    /// The counters of each machine.
    pub fn read(&self) -> anyhow::Result<Vec<Reading>> {
        self.hosts.hosts().iter().map(Reading::of).collect()
    }

    /// The IDs of the running containers of tasks.
    pub fn containers(&self) -> anyhow::Result<Vec<String>> {
        containers(&self.hosts)
    }
}

fn containers(hosts: &DockerHosts) -> anyhow::Result<Vec<String>> {
    let mut ids = Vec::new();
    for host in hosts.hosts() {
        let running = host.containers(SERVICE_LABEL, false)?;
        ids.extend(running.iter().map(|container| container.id().to_owned()));
    }
    ids.sort();
    Ok(ids)
}
