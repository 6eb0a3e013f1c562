//! One measurement: workers join, services are created, and the time is taken until all tasks run.
//! Then come the faults, and the search for workers and tasks that were disturbed without one.

use std::time::Instant;

use anyhow::Context as _;
use skep_proto::swarmkit::control_client::ControlClient;
use tonic::transport::Channel;

use super::{
    cluster::Cluster,
    faults::{FaultResult, settled, step_since},
    listers::Listers,
    load::{Load, assigned, create, join_workers, remove, wait, wait_for_reports},
    measured::Measured,
    moves::moves,
    networks,
    node_states::NodeStates,
    record::{Step, now_us},
    usage::{Reading, Usage},
    worker_process::WorkerProcesses,
    workers::Request,
};
use crate::{
    manager::Manager,
    statistics::{Summary, quantile},
};

/// Measures one load on one cluster.
pub async fn measure(cluster: &mut Cluster, load: &Load) -> anyhow::Result<Measured> {
    let socket = cluster.target().sockets.first().context("the target has no socket")?;
    let mut control = Manager::open(socket, 1).await?.control();
    // All tasks, services and load balancers of nodes may be in one network.
    let addresses = load.tasks + load.services + load.nodes;
    let networks = networks::create(&mut control, load.networks, addresses).await?;
    let mut workers = join_workers(&mut control, load.nodes, load.faults.freezing()).await?;
    let mut states = NodeStates::follow(&cluster.watched_socket()).await?;
    let survivor = Manager::open(&cluster.watched_socket(), 1).await?;

    let managers_before = Reading::of(&cluster.target().pids)?;
    let workers_before = Reading::of(&workers.pids())?;
    let listers = Listers::start(&cluster.docker_socket(), load.faults.listers);
    let (start, start_us) = (Instant::now(), now_us());
    let services = create(&mut control, load, &networks).await?;
    let created_seconds = start.elapsed().as_secs_f64();
    let mut killed = None;
    let mut managers = Reading::of(&cluster.target().pids)?;
    if load.faults.kill_leader {
        wait_for_reports(&mut workers, load.tasks / 2, load, start).await?;
        managers = Reading::of(&cluster.target().pids)?;
        killed = Some((Instant::now(), now_us()));
        cluster.kill_leader().await?;
        control = survivor.control();
    }
    let running = wait(&mut control, &mut workers, &services, load, start).await?;
    let all_seconds = start.elapsed().as_secs_f64();
    managers.update(Reading::of(&cluster.target().pids)?);
    let workers_usage = Usage::sum(Reading::of(&workers.pids())?.since(&workers_before));
    let assignment_messages = workers.count(&Request::Messages)?;
    let reports = workers.count(&Request::Reports)?;
    let times = workers.running_times()?;
    let times: Vec<f64> =
        times.into_iter().map(|time_us| (time_us as f64 - start_us as f64) / 1e6).collect();
    let at = |share| quantile(&times, share).unwrap_or(f64::NAN);

    let mut after = Aftermath { control: &mut control, workers: &mut workers, states: &mut states };
    let (lost_nodes, started_twice, faults) = after.run(load, &services, killed).await?;
    let measured = Measured {
        target: cluster.target().name.clone(),
        round: load.round,
        nodes: load.nodes,
        tasks: load.tasks,
        services: services.len(),
        networks: networks.len(),
        running,
        lost_nodes,
        started_twice,
        faults,
        lists: listers.stop(),
        joined_seconds: workers.joined().as_secs_f64(),
        created_seconds,
        first_seconds: at(0.0),
        p50_seconds: at(0.5),
        p99_seconds: at(0.99),
        all_seconds,
        assignment_messages,
        reports,
        managers: managers.since(&managers_before),
        workers: workers_usage,
        curve: thinned(&times),
    };
    remove(&mut control, services).await?;
    networks::remove(&mut control, networks).await?;
    Ok(measured)
}

/// The state that the measurement still needs once all tasks are running.
struct Aftermath<'m> {
    control: &'m mut ControlClient<Channel>,
    workers: &'m mut WorkerProcesses,
    states: &'m mut NodeStates,
}

impl Aftermath<'_> {
    /// Freezes workers if the load says so, and waits until the cluster has settled. Returns how
    /// often healthy workers were lost, the tasks that were started twice, and what followed from
    /// the faults.
    async fn run(
        &mut self,
        load: &Load,
        services: &[String],
        killed: Option<(Instant, u64)>,
    ) -> anyhow::Result<(usize, usize, Option<FaultResult>)> {
        let Aftermath { control, workers, states } = self;
        let mut faults = FaultResult { leader_killed: killed.is_some(), ..Default::default() };
        let mut fault = killed.map(|(time, _)| time);
        if let Some((_, killed_us)) = killed {
            faults.assigned_seconds = step_since(Step::Assigned, workers, killed_us, load).await?;
            faults.registered_seconds =
                step_since(Step::InSession, workers, killed_us, load).await?;
            let connected = workers.step_times(Step::Connected)?;
            faults.reconnected = connected.iter().filter(|time| **time >= killed_us).count();
            let steps = [Step::Connected, Step::InSession, Step::Assigned];
            for (step, summary) in steps.into_iter().zip(&mut faults.steps) {
                let times = workers.step_times(step)?.into_iter();
                let later = times.filter_map(|time| time.checked_sub(killed_us));
                *summary = Summary::of(later.map(|micros| micros as f64 / 1e6));
            }
        }
        if let Some(freeze) = load.faults.freeze {
            workers.set_frozen(true)?;
            tokio::time::sleep(freeze.time).await;
            workers.set_frozen(false)?;
            fault = Some(Instant::now());
        }
        if let Some(fault) = fault {
            faults.settled_seconds = settled(control, states, services, load, fault).await?;
        }
        tokio::time::sleep(load.observe).await;

        let frozen = workers.freezing();
        let mut given = workers.given()?;
        given.extend(assigned(control, services).await?);
        let moves = moves(&given, &frozen);
        let (lost, (frozen_unknown, frozen_down)) = states
            .read(|record| (record.lost(&frozen, killed.is_some()), record.away_of(&frozen)))
            .await?;
        faults.frozen = frozen.len();
        (faults.frozen_unknown, faults.frozen_down) = (frozen_unknown, frozen_down);
        faults.moved = moves.moved;
        Ok((lost, moves.started_twice, fault.map(|_| faults)))
    }
}

/// Picks at most a thousand of these times at equal distances, including the last.
fn thinned(times: &[f64]) -> Vec<f64> {
    let step = times.len().div_ceil(1_000).max(1);
    let mut few: Vec<f64> = times.iter().rev().step_by(step).copied().collect();
    few.reverse();
    few
}
