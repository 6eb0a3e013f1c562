//! `skepd dev`: a cluster on loopback, in one process and a temporary folder. The managers are
//! normal daemons. The workers join as real ones do, and simulate their tasks. One of them is
//! paired with each manager, as its engine.

mod commands;
mod demo;
mod next_steps;
mod usage;

use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context as _;
use skep_agent::fleet::{Fleet, FleetOptions};
use skep_ca::{Clock, JoinToken};
use skep_client::entrance::Entrance;
use skep_engine::local_engine;
use skep_node::{
    config::Config,
    control_socket,
    daemon::{Daemon, InitOptions, JoinOptions, State},
    node::NewClusterOptions,
    request_path::RequestPath,
};
use skep_proto::{skep::PairRequest, swarmkit::node_spec};
use tokio::{task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    docker_api,
    options::{DevOptions, DockerOptions},
};

/// Timeout for the start of each daemon.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The demo takes about 10 s.
const DEMO_TIMEOUT: Duration = Duration::from_secs(120);

/// A temporary folder, deleted when it is dropped.
struct Folder(PathBuf);

impl Folder {
    fn create() -> io::Result<Folder> {
        use std::os::unix::fs::DirBuilderExt as _;
        let name = format!("skep-dev-{}-{:08x}", std::process::id(), rand::random::<u32>());
        let path = std::env::temp_dir().join(name);
        fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Folder(path))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("{} is left behind: {error}", self.0.display());
        }
    }
}

/// One daemon of the cluster, with its control socket.
struct Member {
    daemon: Daemon,
    control: PathBuf,
}

/// All daemons that were started.
#[derive(Default)]
struct Daemons {
    all: Vec<Daemon>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

impl Daemons {
    /// Ends all sessions before any manager stops, so that no node reports the loss of another.
    async fn stop(mut self) {
        for daemon in &self.all {
            if let State::Active(node) = daemon.state() {
                node.prepare_swarm_stop().await;
            }
        }
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
    }
}

struct Swarm {
    members: Vec<Member>,
    addr: String,
    worker_token: String,
    /// The engines of the managers, and the other workers.
    fleets: [Fleet; 2],
}

/// Runs the cluster until `shutdown`, and prints the next steps once it is up.
pub async fn run(options: &DevOptions, shutdown: CancellationToken) -> anyhow::Result<()> {
    let folder = Folder::create()?;
    let mut daemons = Daemons::default();
    // Dropping it stops the workers.
    let mut swarm = None;
    let mut result = tokio::select! {
        result = form(options, &folder.0, &mut daemons) => {
            result.map(|formed| swarm = Some(formed))
        }
        () = shutdown.cancelled() => Ok(()),
    };
    if let Some(swarm) = &swarm {
        let managers = Vec::from_iter(swarm.members.iter().map(|member| member.daemon.clone()));
        let workers = swarm.fleets.iter().flat_map(Fleet::workers);
        tokio::select! {
            Err(error) = introduce(swarm, options, &folder.0) => result = Err(error),
            () = usage::report(&managers, workers) => {}
            () = shutdown.cancelled() => {}
        }
    }
    if result.is_ok() {
        println!("stopping");
    }
    drop(swarm);
    daemons.stop().await;
    result
}

/// Starts the demo if it was asked for, and prints the next steps.
async fn introduce(swarm: &Swarm, options: &DevOptions, folder: &Path) -> anyhow::Result<()> {
    let mut compose_file = None;
    if options.demo {
        println!("Deploying the sample project, which takes about 10 s.\n");
        let daemon = swarm.members[0].daemon.clone();
        let backend = RequestPath::from(daemon).backend(Entrance::ControlSocket);
        let started = async { timeout(DEMO_TIMEOUT, demo::start(&backend, folder)).await? };
        compose_file = Some(started.await.context("cannot deploy the sample project")?);
    }
    next_steps::print(swarm, usize::from(options.workers), compose_file.as_deref());
    Ok(())
}

async fn form(options: &DevOptions, folder: &Path, daemons: &mut Daemons) -> anyhow::Result<Swarm> {
    let first = member(folder, "manager-1", daemons).await?;
    let init = InitOptions { cluster: NewClusterOptions::default(), ..Default::default() };
    let node = first.daemon.init(init).await?;
    let keys = node.keys().await?;
    let addr = node.advertised_addr();
    let mut members = vec![first];
    for number in 2..=options.managers {
        let name = format!("manager-{number}");
        members.push(joined(folder, &name, &addr, &keys.manager_join_token, daemons).await?);
    }
    let token: JoinToken = keys.worker_join_token.parse()?;
    let fleet = || FleetOptions::new(vec![addr.clone()], token.clone());
    let engines = FleetOptions { hostname: "manager-".to_owned(), ..fleet() };
    let engines = Fleet::join(engines, members.len()).await?;
    for (member, engine) in members.iter().zip(engines.workers()) {
        let State::Active(node) = member.daemon.state() else {
            anyhow::bail!("{} has stopped", engine.hostname());
        };
        let request = PairRequest { engine_node_id: engine.id().to_owned(), ..Default::default() };
        local_engine::pair(&node, request).await?;
    }
    let workers = Fleet::join(fleet(), usize::from(options.workers)).await?;
    engines.wait_until_registered(START_TIMEOUT).await?;
    workers.wait_until_registered(START_TIMEOUT).await?;
    let worker_token = keys.worker_join_token.clone();
    Ok(Swarm { members, addr, worker_token, fleets: [engines, workers] })
}

async fn joined(
    folder: &Path,
    name: &str,
    addr: &str,
    token: &str,
    daemons: &mut Daemons,
) -> anyhow::Result<Member> {
    let member = member(folder, name, daemons).await?;
    let join = JoinOptions {
        remotes: vec![addr.to_owned()],
        token: token.to_owned(),
        ..JoinOptions::default()
    };
    member.daemon.join(join).await?;
    Ok(member)
}

/// Starts a daemon that is part of nothing yet.
async fn member(folder: &Path, name: &str, daemons: &mut Daemons) -> anyhow::Result<Member> {
    let dir = folder.join(name);
    let config = Config {
        state_dir: dir.join("state"),
        listen: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
        advertise: None,
        control: dir.join("control.sock"),
        metrics: None,
        hostname: name.to_owned(),
        // Tasks run on its simulated engine.
        availability: node_spec::Availability::Drain,
        unlock_key_file: None,
        force_new_cluster: false,
        engine: Default::default(),
        backups: Default::default(),
        reserves_disk_space: false,
        address: Default::default(),
    };
    fs::create_dir_all(&dir)?;
    let control = config.control.clone();
    let Daemons { all, tasks, stop } = daemons;
    let (daemon, actor) = Daemon::start(config, Clock::system(), stop.clone())?;
    all.push(daemon.clone());
    tasks.spawn(actor);
    let socket = control_socket::bind(&control)?;
    tasks.spawn(control_socket::serve(socket, daemon.clone(), stop.clone()));
    let docker = docker_api::bind(&DockerOptions::default(), &control).await?;
    tasks.spawn(docker_api::run(docker, daemon.clone(), stop.clone()));
    let mut state = daemon.watch_state();
    let inactive = state.wait_for(|state| matches!(state, State::Inactive { .. }));
    timeout(START_TIMEOUT, inactive).await??;
    Ok(Member { daemon, control })
}
