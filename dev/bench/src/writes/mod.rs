//! `skep-bench writes`: runs the same load on each target in turn, in several rounds, so that noise
//! affects all targets alike.

mod load;
mod report;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;

use crate::{
    clusters::{Via, named_skepd_programs, skepd_programs, start_docker, start_skep},
    manager::{Kind, open_all},
    nomad::Nomad,
    objects::{HttpApi, Server},
    output::write_json,
    process::peak_resident_bytes,
    target::Target,
};
use load::{Load, Measured};
use report::{Memory, Report};

/// Duration of the load before the first round, to open connections and fill caches.
const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_WRITERS: usize = 16;

/// The target whose writers have the token of a user.
const DEPLOYER: &str = "deployer";

/// Measure creates per second, latency and CPU with concurrent writers.
#[derive(Debug, clap::Args)]
pub struct Writes {
    /// A running cluster, such as skep=unix:///a.sock,unix:///b.sock,pid=12,pid=34; TLS is detected
    #[arg(long, value_name = "TARGET")]
    target: Vec<Target>,
    /// Start this many skepd managers on loopback, as target "skep"
    #[arg(long, value_name = "MANAGERS")]
    self_cluster: Option<usize>,
    /// Start this many Docker Engines as managers, as target "docker" (needs root)
    #[arg(long, value_name = "MANAGERS")]
    docker_cluster: Option<u8>,
    /// Start this many Nomad servers, as target "nomad", and write variables over HTTP (needs root)
    #[arg(long, value_name = "SERVERS", value_parser = clap::value_parser!(u8).range(1..=7))]
    nomad_cluster: Option<u8>,
    /// Path of nomad
    #[arg(long, value_name = "PROGRAM", default_value = "nomad")]
    nomad: PathBuf,
    /// Write to skepd through Docker's Engine API over HTTP, with a connection for each writer,
    /// instead of gRPC
    #[arg(long, requires = "self_cluster", conflicts_with_all = ["target", "users", "docker_cluster"])]
    http: bool,
    /// Path of skepd; repeat it to compare programs in turn [default: in the folder of this
    /// program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Vec<PathBuf>,
    /// Start another cluster with this many users and an audit log, as targets "audited" (root
    /// writes) and "deployer"
    #[arg(long, value_name = "NUMBER", requires = "self_cluster")]
    users: Option<u16>,
    /// Managers that the writers use, in clusters started by this command
    #[arg(long, default_value = "leader")]
    via: Via,
    /// Numbers of concurrent writers
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256])]
    writers: Vec<usize>,
    /// Duration of each measurement
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = humantime::parse_duration)]
    window: Duration,
    /// Number of rounds; the report shows medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Type of the created objects
    #[arg(long, default_value = "config")]
    object: Kind,
    /// Size of each object
    #[arg(long, value_name = "BYTES", default_value_t = 64)]
    payload: usize,
    /// Connections per socket, shared by the writers
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    connections: u16,
    /// Target to compare the others with [default: docker, or the last one]
    #[arg(long, value_name = "NAME")]
    baseline: Option<String>,
    /// Also write all results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

impl Writes {
    /// Measures and prints.
    pub async fn run(self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.writers.iter().all(|w| *w > 0) && !self.writers.is_empty(),
            "--writers: each number must be at least 1"
        );
        let (mut targets, mut servers) = (self.target.clone(), Vec::new());
        // Dropping these stops the clusters.
        let (mut own, mut docker, mut nomad) = (Vec::new(), None, None);
        if let Some(count) = self.self_cluster {
            for (name, program) in named_skepd_programs(&self.skepd)? {
                let (cluster, target) = start_skep(&program, count, self.via).await?;
                own.push(cluster);
                targets.push(Target { name, ..target });
            }
        }
        let mut token = None;
        if let Some((count, users)) = self.self_cluster.zip(self.users) {
            let (cluster, target) =
                start_skep(&skepd_programs(&self.skepd)?[0], count, self.via).await?;
            token = Some(crate::users::create(&target.sockets[0], users).await?);
            own.push(cluster);
            targets.extend(
                ["audited", DEPLOYER]
                    .map(|name| Target { name: name.to_owned(), ..target.clone() }),
            );
        }
        if let Some(count) = self.docker_cluster {
            let (hosts, target) = start_docker(count, self.via).await?;
            docker = Some(hosts);
            targets.push(target);
        }
        for target in &targets {
            let opened = open_all(&target.sockets, usize::from(self.connections)).await;
            let mut opened = opened.with_context(|| format!("target {}", target.name))?;
            for manager in opened.iter_mut().filter(|_| token.is_some()) {
                manager.write_in_stack(token.clone().filter(|_| target.name == DEPLOYER));
            }
            let beside = |socket: &PathBuf| {
                Server::Http(HttpApi::Docker(socket.with_file_name("docker.sock")))
            };
            servers.push(if self.http {
                target.sockets.iter().map(beside).collect()
            } else {
                opened.into_iter().map(Server::Control).collect()
            });
        }
        if let Some(count) = self.nomad_cluster {
            let nomad = nomad.insert(Nomad::start(&self.nomad, count.into()).await?);
            let (leader, apis) = (nomad.leader().await?, nomad.apis());
            let used = if self.via == Via::Leader { &apis[leader..=leader] } else { &apis };
            servers
                .push(used.iter().map(|api| Server::Http(HttpApi::Nomad(api.clone()))).collect());
            targets.push(Target { name: "nomad".into(), sockets: Vec::new(), pids: nomad.pids() });
        }
        anyhow::ensure!(
            !targets.is_empty(),
            "nothing to measure: set --target, --self-cluster, --docker-cluster or --nomad-cluster"
        );
        let measured = self.measure(&targets, &servers).await?;
        let report = Report {
            object: self.object,
            payload_bytes: self.payload,
            window_seconds: self.window.as_secs_f64(),
            connections: self.connections,
            baseline: self.baseline(&targets),
            memory: memory(&targets)?,
            measured,
        };
        println!("{}", report.table());
        write_json(self.json.as_deref(), &report.json())?;
        drop(own);
        match docker {
            Some(hosts) => Ok(tokio::task::spawn_blocking(|| hosts.stop()).await??),
            None => Ok(()),
        }
    }

    async fn measure(
        &self,
        targets: &[Target],
        managers: &[Vec<Server>],
    ) -> anyhow::Result<Vec<Measured>> {
        let load = |target, managers| Load {
            target,
            managers,
            kind: self.object,
            payload_bytes: self.payload,
        };

        for (target, managers) in targets.iter().zip(managers) {
            load(target, managers).run(WARM_UP_WRITERS, WARM_UP).await?;
        }

        let mut measured = Vec::new();
        for round in 1..=self.rounds {
            for writers in &self.writers {
                for (target, managers) in targets.iter().zip(managers) {
                    let result = load(target, managers).run(*writers, self.window).await;
                    let result = result.with_context(|| {
                        format!("round {round}, {writers} writers, target {}", target.name)
                    })?;
                    eprintln!(
                        "round {round}/{}: {:>8} {writers:>4} writers {:>9.0} creates/s",
                        self.rounds,
                        target.name,
                        result.per_second()
                    );
                    measured.push(result);
                }
            }
        }
        Ok(measured)
    }

    fn baseline(&self, targets: &[Target]) -> String {
        let named = self.baseline.clone();
        let docker = targets.iter().find(|t| t.name == "docker").map(|t| t.name.clone());
        named.or(docker).or(targets.last().map(|t| t.name.clone())).unwrap_or_default()
    }
}

/// Peak memory of each process over the whole run.
fn memory(targets: &[Target]) -> anyhow::Result<Vec<Memory>> {
    let mut all = Vec::new();
    for target in targets {
        for pid in &target.pids {
            let peak_bytes = peak_resident_bytes(*pid).with_context(|| {
                format!("target {}: cannot read the memory of {pid}", target.name)
            })?;
            all.push(Memory { target: target.name.clone(), pid: *pid, peak_bytes });
        }
    }
    Ok(all)
}
