//! `skep-bench`: load and measurement against any manager that serves SwarmKit's control interface,
//! and against Nomad.
//!
//! Each [`Command`] has a module of its name. The clusters that it starts are stopped when it ends,
//! even after an error.

#![forbid(unsafe_code)]

mod all;
mod backups;
mod clusters;
mod commands;
mod docker_api;
mod exec;
mod failover;
mod holder;
mod http;
mod idle;
mod images;
mod kv;
mod lists;
mod machine;
mod manager;
mod nomad;
mod objects;
mod output;
mod ports;
mod process;
mod samples;
mod scale;
mod statistics;
mod target;
mod train;
mod up;
mod users;
mod volumes;
mod waits;
mod writes;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// As in `skepd`: thousands of simulated workers must use little CPU compared with the managers.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Measure managers that speak SwarmKit's protocol.
#[derive(Debug, Parser)]
#[command(name = "skep-bench", version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run all measurements of docs/reference/performance.md; needs root, Docker Engine and Nomad
    All(all::All),
    /// Measure deploys, updates and recovery on three real engines, beside stock Docker; needs root
    Waits(waits::Waits),
    /// Measure what small swarms on real engines cost at rest, beside stock Docker; needs root
    Idle(idle::Idle),
    /// Measure the time and the memory of lists of all tasks
    Lists(lists::Lists),
    /// Measure creates per second, latency and CPU with concurrent writers
    Writes(writes::Writes),
    /// Measure how long writes pause when the leader is killed, stopped or cut off
    Failover(failover::Failover),
    /// Measure how fast the tasks of services start on simulated workers
    Scale(scale::Scale),
    /// Measure Docker's Engine API: requests per second, latency, CPU and memory
    DockerApi(docker_api::DockerApi),
    /// Measure the commands for a project and for nodes, in a swarm of simulated workers
    Commands(commands::Commands),
    /// Compare exec and cp through a follower with local ones, on real engines; needs root
    Exec(exec::Exec),
    /// Compare a task with a holder to a plain one, on a real engine; needs root
    Holder(holder::Holder),
    /// Compare a port on one address with one of Docker, on a real engine; needs root
    Ports(ports::Ports),
    /// Compare moves of volumes with rsync, on real engines; needs root
    Volumes(volumes::Volumes),
    /// Compare backups of PostgreSQL with restic by hand, on real engines and MinIO; needs root
    Backups(backups::Backups),
    /// Compare 'skep up' of a built image with a registry and 'docker stack deploy'; needs root
    Images(images::Images),
    /// Compare 'skep up' of a small project with 'docker compose up'; needs root
    Up(up::Up),
    /// Measure the CPU that the usage reports of simulated nodes cost each manager
    Samples(samples::Samples),
    /// Compare the example key/value store with etcd: requests per second, latency and CPU
    Kv(kv::Kv),
    /// Run the mixed load that profile-guided optimization is trained on
    Train(train::Train),
    /// Run the server or a client of `ports`
    #[command(hide = true, subcommand)]
    PortPeer(ports::Peer),
    /// Run the simulated workers of `scale`
    #[command(hide = true)]
    Workers(scale::Workers),
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let work = async {
        match arguments.command {
            Command::All(all) => all.run().await,
            Command::Waits(waits) => tokio::task::spawn_blocking(|| waits.run()).await?,
            Command::Idle(idle) => tokio::task::spawn_blocking(|| idle.run()).await?,
            Command::Lists(lists) => lists.run().await,
            Command::Writes(writes) => writes.run().await,
            Command::Failover(failover) => failover.run().await,
            Command::Scale(scale) => scale.run().await,
            Command::DockerApi(docker_api) => docker_api.run().await,
            Command::Commands(commands) => commands.run().await,
            Command::Holder(holder) => tokio::task::spawn_blocking(|| holder.run()).await?,
            Command::Ports(ports) => tokio::task::spawn_blocking(|| ports.run()).await?,
            Command::PortPeer(peer) => tokio::task::spawn_blocking(|| peer.run()).await?,
            Command::Exec(exec) => tokio::task::spawn_blocking(|| exec.run()).await?,
            Command::Volumes(volumes) => tokio::task::spawn_blocking(|| volumes.run()).await?,
            Command::Backups(backups) => tokio::task::spawn_blocking(|| backups.run()).await?,
            Command::Images(images) => tokio::task::spawn_blocking(|| images.run()).await?,
            Command::Up(up) => tokio::task::spawn_blocking(|| up.run()).await?,
            Command::Samples(samples) => samples.run().await,
            Command::Kv(kv) => kv.run().await,
            Command::Train(train) => train.run().await,
            Command::Workers(workers) => workers.run().await,
        }
    };
    // On an interrupt, dropping the work stops the clusters that it started.
    let done = tokio::select! {
        done = work => done,
        _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("Error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
