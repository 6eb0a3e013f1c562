//! `skep-bench images`: `skep up` with a build, beside `docker push` to a registry and
//! `docker stack deploy`. Each has three new managers and a client with its own engine.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Instant,
};

use skep_testkit::{
    docker_hosts::{DockerHosts, HostProcess},
    skepd_process::SETTLE_LIMIT,
    wait::until_blocking,
};

use crate::{
    clusters::named_skepd_programs,
    machine::{Machine, programs_of},
    statistics::Summary,
};

const DOCKERFILE: &str = "FROM scratch
COPY busybox /
COPY large /
COPY small /
ARG RELEASE
LABEL release=$RELEASE
CMD [\"/busybox\", \"sleep\", \"9999\"]
";
const COMPOSE: &str = "services:
  web:
    image: ${REGISTRY}/web:latest
    build: { context: ., args: [RELEASE] }
    stop_signal: KILL
    deploy: { mode: global, update_config: { parallelism: 0, monitor: 100ms } }
";

/// Measure deployments of a built image.
#[derive(Debug, clap::Args)]
pub struct Images {
    /// The skepd to start, with skep beside it; can be repeated [default: the one beside this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Size of the image, which has the programs and libraries of this machine
    #[arg(long, default_value_t = 500)]
    megabytes: u64,
    /// How often the first deployment is measured
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How often a change of 1 MB follows each
    #[arg(long, default_value_t = 3)]
    changes: usize,
}

/// One deployment, until all nodes run it.
struct Deployment {
    seconds: f64,
    /// By the client.
    sent_megabytes: f64,
}

impl Images {
    /// Prints medians and ranges.
    pub fn run(self) -> anyhow::Result<()> {
        let mut tools = vec![("docker push and stack deploy".to_owned(), None, Vec::new())];
        for (name, skepd) in named_skepd_programs(&self.skepd)? {
            tools.push((name, Some(skepd.canonicalize()?), Vec::new()));
        }
        for _ in 0..self.rounds {
            for (_, skepd, rounds) in &mut tools {
                rounds.push(self.measure(skepd.as_deref())?);
            }
        }
        for (name, _, rounds) in tools {
            println!("{name}");
            let first = Vec::from_iter(rounds.iter().map(|round| &round[0]));
            let later = Vec::from_iter(rounds.iter().flat_map(|round| &round[1..]));
            for (what, all) in [("first image", first), ("change of 1 MB", later)] {
                let seconds = Summary::shown(all.iter().map(|one| one.seconds), 2);
                let sent = Summary::shown(all.iter().map(|one| one.sent_megabytes), 1);
                println!("  {what}: {seconds} s, {sent} MB sent");
            }
        }
        Ok(())
    }

    /// Measures one round of deployments. Without `skepd`, the images go through a registry.
    fn measure(&self, skepd: Option<&Path>) -> anyhow::Result<Vec<Deployment>> {
        let insecure: &[&str] = &["--insecure-registry", "10.0.0.0/8"];
        let hosts = DockerHosts::start_with(&[insecure; 4])?;
        let programs = programs_of(skepd);
        let all = Vec::from_iter(hosts.hosts().iter().map(|host| Machine(host, programs)));
        let (managers, client) = (&all[..3], all[3]);
        let (_processes, command) = match skepd {
            Some(skepd) => start_skep(skepd, managers)?,
            None => start_stock(managers)?,
        };
        client.0.install_buildx()?;
        let project = client.0.lib_dir().join("shop");
        fs::create_dir(&project)?;
        fs::write(project.join("Dockerfile"), DOCKERFILE)?;
        fs::write(project.join("compose.yaml"), COMPOSE)?;
        client.sh(&format!(
            "cd shop; cp /bin/busybox .; head -c {}MB <(tar -c /usr/lib /usr/bin /usr/share 2> /dev/null) > large",
            self.megabytes
        ))?;
        let deploy = |release| deploy(client, managers, &command, release);
        let deployments = (0..=self.changes).map(deploy).collect();
        if skepd.is_some() {
            let peaks: anyhow::Result<Vec<_>> =
                managers.iter().map(|it| it.memory("VmHWM")).collect();
            println!("peak memory of the managers: {}", peaks?.join(", "));
        }
        deployments
    }
}

/// Returns the daemons, and the command that deploys.
fn start_skep(
    skepd: &Path,
    managers: &[Machine<'_>],
) -> anyhow::Result<(Vec<HostProcess>, String)> {
    let (first, addr) = (managers[0], managers[0].0.addr());
    let daemons = first.form_swarm(skepd, &[(managers[1], "manager"), (managers[2], "manager")])?;
    let token = first.sh(
        "{ skep user create ci && skep user grant ci deployer --stack shop && skep stack allow shop placement; } > log && skep user token ci",
    )?;
    for manager in managers {
        let joined = "docker info --format '{{.Swarm.LocalNodeState}}' | grep -x active";
        until_blocking("the engine to join", SETTLE_LIMIT, || manager.sh(joined))?;
    }
    Ok((daemons, format!("SKEP_HOST={addr} SKEP_TOKEN={token} skep up --quiet --detach")))
}

fn start_stock(managers: &[Machine<'_>]) -> anyhow::Result<(Vec<HostProcess>, String)> {
    let (first, addr) = (managers[0], managers[0].0.addr());
    first.sh(&format!("docker swarm init --advertise-addr {addr}"))?;
    let token = first.sh("docker swarm join-token -q manager")?;
    for manager in &managers[1..] {
        manager.sh(&format!("docker swarm join --token {token} {addr}"))?;
    }
    let settings = "version: 0.1\nstorage: {filesystem: {rootdirectory: /var/lib/registry}}\nhttp: {addr: ':5000'}\n";
    fs::write(first.0.lib_dir().join("registry.yaml"), settings)?;
    let mut command = first.0.command("docker-registry");
    command.args(["serve", "/var/lib/registry.yaml"]);
    let registry =
        HostProcess::spawn(&mut command, &first.0.log_path().with_file_name("registry.log"))?;
    let ping = format!("curl -sf --noproxy '*' http://{addr}:5000/v2/");
    until_blocking("the registry", SETTLE_LIMIT, || first.sh(&ping))?;
    let manager = first.0.socket().display().to_string();
    let deploy = format!(
        "docker-compose build --quiet && docker push --quiet $REGISTRY/web:latest && \
         docker -H unix://{manager} stack deploy --detach -c compose.yaml shop"
    );
    Ok((vec![registry], deploy))
}

/// The image is built before, so both commands find it in the cache.
fn deploy(
    client: Machine<'_>,
    managers: &[Machine<'_>],
    command: &str,
    release: usize,
) -> anyhow::Result<Deployment> {
    let registry = managers[0].0.addr();
    let start = format!(
        "cd shop; export REGISTRY={registry}:5000 RELEASE={release} BUILDX_NO_DEFAULT_ATTESTATIONS=1"
    );
    client.sh(&format!(
        "{start}; head -c 1MB /dev/urandom > small; docker-compose build --quiet; sync"
    ))?;
    let (before, began) = (sent_bytes(client)?, Instant::now());
    client.sh(&format!("{start}; {command}"))?;
    for manager in managers {
        let runs = || match manager.0.containers(&format!("release={release}"), false) {
            Ok(found) if !found.is_empty() => Ok(()),
            _ => Err("no container"),
        };
        until_blocking("the new release", 10 * SETTLE_LIMIT, runs)?;
    }
    let seconds = began.elapsed().as_secs_f64();
    Ok(Deployment { seconds, sent_megabytes: (sent_bytes(client)? - before) as f64 / 1e6 })
}

fn sent_bytes(client: Machine<'_>) -> anyhow::Result<u64> {
    let device = "$(ip -o route show default | grep -oP 'dev \\K\\S+')";
    Ok(client
        .sh(&format!("awk -v name={device}: '$1 == name {{ print $10 }}' /proc/net/dev"))?
        .parse()?)
}
