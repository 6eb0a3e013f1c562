//! Probes other nodes through the overlay networks, as the leader plans it, and reports what fails.
//! While all probes pass, the engine is not called.

mod engine_view;
mod probe;
mod sandbox;

use std::{collections::HashMap, io, thread, time::Duration};

use futures::future::join_all;
use skep_docker_client::Engine;
use skep_proto::skep::{
    NodeReport, OverlayFailure, OverlayPlan, OverlayProbes, OverlayReport, OverlayTarget,
    overlay_failure::Kind,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use self::{
    engine_view::EngineView,
    probe::{Reach, Reply},
};
use crate::net_namespace;

/// The leader repeats a plan every minute or two. Without one, the last results are dropped.
const PLAN_TIMEOUT: Duration = Duration::from_secs(180);
/// A target is reported once it has been unreachable for this long. An engine that has just started
/// finds its peers sooner, and a node that has stopped leaves the plan sooner.
const CONFIRM_DELAY: Duration = Duration::from_secs(50);
/// The maximum number of probes, each of which takes a thread. The leader plans fewer.
const PROBES_MAX: usize = 32;

/// Runs each plan once, and puts the result into the report. Safe to drop.
pub async fn run(
    engine: Engine,
    mut plans: watch::Receiver<OverlayPlan>,
    report: watch::Sender<NodeReport>,
) {
    let mut unreachable = Unreachable::default();
    loop {
        let plan = match timeout(PLAN_TIMEOUT, plans.changed()).await {
            Ok(Ok(())) => plans.borrow_and_update().clone(),
            Ok(Err(_)) => return,
            Err(_) => OverlayPlan::default(),
        };
        let started = Instant::now();
        let mut targets = 0;
        let networks = plan.networks.iter().take_while(|probes| {
            targets += probes.targets.len().max(1);
            targets <= PROBES_MAX
        });
        let checks: Vec<_> = networks.map(|probes| check(&engine, probes)).collect();
        let mut result = OverlayReport::default();
        for network in join_all(checks).await {
            result.passed += network.passed;
            result.failures.extend(network.failures);
        }
        unreachable.keep_confirmed(&mut result.failures, started);
        // The result is sent with the next sample.
        report.send_if_modified(|report| {
            if let Some(overlays) = &mut report.overlays {
                *overlays = result;
            }
            false
        });
    }
}

/// Since when nodes have been unreachable, by their ID.
#[derive(Default)]
struct Unreachable(HashMap<String, Instant>);

impl Unreachable {
    /// Keeps only the failures that have lasted long enough. A small MTU needs no such
    /// confirmation, because the search for it has tried many packets.
    fn keep_confirmed(&mut self, failures: &mut Vec<OverlayFailure>, now: Instant) {
        let before = std::mem::take(&mut self.0);
        failures.retain(|failure| {
            if !matches!(failure.kind(), Kind::NotPeer | Kind::Blocked) {
                return true;
            }
            let since = before.get(&failure.node_id).copied().unwrap_or(now);
            self.0.insert(failure.node_id.clone(), since);
            now - since >= CONFIRM_DELAY
        });
    }
}

async fn check(engine: &Engine, probes: &OverlayProbes) -> OverlayReport {
    let mut reaches = measure(engine, probes).await;
    let has_failed = reaches.iter().any(|reach| matches!(reach, None | Some(Reach::Nothing)));
    let view = if has_failed { EngineView::read(engine, &probes.network_id).await } else { None };
    let corrected = view.as_ref().map(|view| view.with_addresses_in_use(probes));
    if let Some(corrected) = corrected.filter(|corrected| corrected != probes) {
        reaches = measure(engine, &corrected).await;
    }

    let peers = view.as_ref().and_then(EngineView::peers);
    let mut report = OverlayReport::default();
    for (target, reach) in probes.targets.iter().zip(reaches) {
        let is_peer = peers.as_deref().map(|peers| is_peer(peers, probes, target));
        let (kind, packet_bytes_max) = match (reach, is_peer) {
            (Some(Reach::All), _) => {
                report.passed += 1;
                continue;
            }
            (Some(Reach::UpTo { packet_bytes, full_size: Reply::TooLarge }), _) => {
                (Kind::LargeRefused, packet_bytes)
            }
            (Some(Reach::UpTo { packet_bytes, .. }), _) => (Kind::LargeLost, packet_bytes),
            (_, Some(false)) => (Kind::NotPeer, 0),
            (Some(Reach::Nothing), Some(true)) => (Kind::Blocked, 0),
            _ => continue,
        };
        report.failures.push(OverlayFailure {
            network_id: probes.network_id.clone(),
            node_id: target.node_id.clone(),
            kind: kind.into(),
            packet_bytes_max,
        });
    }
    report
}

/// Probes the targets, and returns a result for each. It is `None` if the probe could not be sent.
async fn measure(engine: &Engine, probes: &OverlayProbes) -> Vec<Option<Reach>> {
    send_probes(engine, probes).await.unwrap_or_else(|error| {
        tracing::debug!(network = probes.network_id, %error, "cannot probe an overlay network");
        vec![None; probes.targets.len()]
    })
}

async fn send_probes(engine: &Engine, probes: &OverlayProbes) -> io::Result<Vec<Option<Reach>>> {
    let namespace = sandbox::open(engine, probes).await.ok_or(io::ErrorKind::NotFound)?;
    let (from, bytes) = (probes.address, probes.packet_bytes);
    let targets: Vec<u32> = probes.targets.iter().map(|target| target.address).collect();
    net_namespace::run_in(namespace, move || {
        // A new thread is in the namespace of the one that starts it.
        let start = |to: u32| {
            thread::Builder::new().spawn(move || probe::measure(from.into(), to.into(), bytes))
        };
        let threads: Vec<_> = targets.into_iter().map(start).collect();
        threads.into_iter().map(|thread| thread.ok()?.join().ok()?.ok()).collect()
    })
    .await
}

/// Returns whether the target is among the engine's peers. An engine may advertise a different
/// address than the leader sees, so a complete peer list counts too.
fn is_peer(peers: &[String], probes: &OverlayProbes, target: &OverlayTarget) -> bool {
    peers.contains(&target.machine_address) || peers.len() >= probes.members as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_reported_when_it_stays_unreachable() {
        let (mut unreachable, start) = (Unreachable::default(), Instant::now());
        for (second, kind, is_reported) in [
            (0, Kind::NotPeer, false),
            (10, Kind::Blocked, false),
            (70, Kind::Blocked, true),
            (130, Kind::LargeLost, true),
            (190, Kind::NotPeer, false),
        ] {
            let mut failures = vec![OverlayFailure { kind: kind.into(), ..Default::default() }];
            unreachable.keep_confirmed(&mut failures, start + Duration::from_secs(second));
            assert_eq!(failures.len(), usize::from(is_reported), "after {second} s");
        }
    }
}
