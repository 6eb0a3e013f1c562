//! `skepd dev`: a cluster on loopback, in a temporary folder. Each manager is a normal `skepd`
//! process. The workers live in this process: they join as real ones do, and simulate their tasks.
//! One of them is paired with each of the first managers, as its engine.

mod actions;
mod commands;
mod demo;
mod folder;
mod group;
mod manager;
mod next_steps;
mod socket;
mod usage;
mod wait;

use std::time::Duration;

use anyhow::Context as _;
use skep_agent::fleet::{Fleet, FleetOptions, default_description};
use skep_ca::{JoinToken, SecurityConfig};
use skep_host::outln;
use skep_objects::node::SIMULATED_LABEL;
use skep_proto::{
    skep::{PairRequest, pairing_client::PairingClient},
    swarmkit::NodeDescription,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

pub use self::manager::exit_with_parent;
use self::{folder::Folder, group::Group, manager::Launcher};
use crate::options::DevOptions;

/// The demo takes about 10 s.
const DEMO_TIMEOUT: Duration = Duration::from_secs(120);

/// The simulated nodes. Dropping it stops them.
struct Workers {
    /// The address of the manager through which they have joined.
    addr: String,
    token: String,
    /// The engines of the managers, and the other workers.
    fleets: [Fleet; 2],
    /// For each engine, the identity of its manager.
    daemons: Vec<SecurityConfig>,
}

/// Runs the cluster until `shutdown`. With an action, sends that to a running cluster instead.
pub async fn run(options: &DevOptions, shutdown: CancellationToken) -> anyhow::Result<()> {
    if let Some(action) = &options.action {
        let result = shutdown.run_until_cancelled(socket::request(action)).await;
        return result.context("interrupted; the swarm finishes the action")?;
    }
    let launcher = Launcher {
        program: std::env::current_exe().context("cannot find the path of skepd")?,
        log_format: options.log_format,
        log_level: options.log_level.clone(),
    };
    let mut terminal_closed = signal(SignalKind::hangup())?;
    let mut group = Group::new(launcher, Folder::create()?);
    let result = tokio::select! {
        result = run_swarm(options, &mut group) => result,
        _ = terminal_closed.recv() => Ok(()),
        () = shutdown.cancelled() => {
            outln!("stopping");
            Ok(())
        }
    };
    group.stop().await;
    result
}

/// Starts the managers and workers, and serves actions. Returns only after an error.
async fn run_swarm(options: &DevOptions, group: &mut Group) -> anyhow::Result<()> {
    let listener = socket::bind(&group.folder)?;
    group.init().await?;
    for _ in 1..options.managers {
        group.join().await?;
    }
    let workers = join_workers(group, usize::from(options.workers)).await?;
    let serving = async {
        introduce(group, &workers, options).await?;
        socket::serve(&listener, group, &workers.fleets).await
    };
    let all = workers.fleets.iter().flat_map(Fleet::workers);
    tokio::select! {
        result = serving => result,
        () = usage::report(&workers.daemons, all) => Ok(()),
    }
}

/// Adds an engine for each manager, and `count` other workers.
async fn join_workers(group: &Group, count: usize) -> anyhow::Result<Workers> {
    let (leader, _) = group.leader().await?;
    let (addr, token) = (leader.status().await?.advertise_addr, leader.join_tokens().await?.worker);
    let parsed: JoinToken = token.parse()?;
    let fleet =
        || FleetOptions { describe, ..FleetOptions::new(vec![addr.clone()], parsed.clone()) };
    let engines = FleetOptions { hostname: "manager-".to_owned(), ..fleet() };
    let engines = Fleet::join(engines, group.managers.len()).await?;
    let mut daemons = Vec::new();
    for (manager, engine) in group.managers.iter().zip(engines.workers()) {
        let daemon = manager.security()?;
        let request = PairRequest { engine_node_id: engine.id().to_owned(), ..Default::default() };
        PairingClient::new(leader.connect_as(&daemon).await?).pair(request).await?;
        daemons.push(daemon);
    }
    let others = Fleet::join(fleet(), count).await?;
    engines.wait_until_registered(wait::TIMEOUT).await?;
    others.wait_until_registered(wait::TIMEOUT).await?;
    Ok(Workers { addr, token, fleets: [engines, others], daemons })
}

/// Describes a worker as simulated, so that the managers refuse what needs a machine.
fn describe(_: usize, hostname: &str) -> NodeDescription {
    let mut description = default_description(hostname);
    let labels = &mut description.engine.get_or_insert_default().labels;
    labels.insert(SIMULATED_LABEL.to_owned(), "true".to_owned());
    description
}

/// Starts the demo if it was asked for, and prints the next steps.
async fn introduce(group: &Group, workers: &Workers, options: &DevOptions) -> anyhow::Result<()> {
    let mut compose_file = None;
    if options.demo {
        outln!("Deploying the sample project, which takes about 10 s.\n");
        let backend = group.managers[0].backend();
        let started = timeout(DEMO_TIMEOUT, demo::start(&backend, group.folder.path()));
        let started = async { started.await? };
        compose_file = Some(started.await.context("cannot deploy the sample project")?);
    }
    next_steps::print(group, workers, compose_file.as_deref());
    Ok(())
}
