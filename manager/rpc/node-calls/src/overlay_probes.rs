//! Tells the nodes which others to probe through their overlay networks. Only the leader knows
//! which engines are up, and their addresses there. The results come with the nodes' reports.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_objects::{
    network::{
        is_ingress,
        overlay::{self, Member, Overlay},
    },
    task::containers::reporter,
};
use skep_proto::{
    skep::{NodeCommand, OverlayPlan, OverlayProbes, OverlayTarget},
    swarmkit::{Node, Task},
};
use skep_resource_usage::Reports;
use skep_store::{Store, Tables};
use tokio::time::{Instant, sleep};

use crate::containers::Links;

/// A node probes once for each plan. It gets an unchanged one again after this time.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Plans are made at this interval, and less often in a swarm with many tasks and nodes.
const PLAN_INTERVAL: Duration = Duration::from_secs(10);
const PLAN_INTERVAL_PER_OBJECT: Duration = Duration::from_millis(2);
/// In a network with up to this many members, each probes all others.
const ALL_PAIRS_MEMBERS_MAX: usize = 9;
/// In a larger one, each probes the next few. A stable sample keeps the findings stable.
const SAMPLE_TARGETS: usize = 3;
/// The probes of one node, in all networks.
const TARGETS_MAX: usize = 24;

/// Sends the plans while this manager leads. Never returns; safe to drop.
pub async fn run(store: Store, reports: Reports, links: Links) {
    let mut sent: HashMap<String, (OverlayPlan, Instant)> = HashMap::new();
    let mut interval = PLAN_INTERVAL;
    loop {
        sleep(interval).await;
        let (view, samples, now) = (store.view(), reports.samples(), Instant::now());
        let objects = count(view.count::<Task>() + view.count::<Node>());
        interval = PROBE_INTERVAL.min(PLAN_INTERVAL + PLAN_INTERVAL_PER_OBJECT * objects);
        let mut before = std::mem::take(&mut sent);
        if samples.is_empty() {
            continue;
        }
        // A node reports overlays only if it runs probes.
        let can_probe =
            |node: &Node| samples.of_node(node).is_some_and(|report| report.overlays.is_some());
        for (node_id, plan) in plans(&view, can_probe) {
            let recent = before.remove(&node_id).filter(|(_, at)| now - *at < PROBE_INTERVAL);
            let entry = recent.filter(|(old, _)| *old == plan).unwrap_or_else(|| {
                let command = NodeCommand { overlays: Some(plan.clone()), ..Default::default() };
                links.send(&node_id, command);
                (plan, now)
            });
            sent.insert(node_id, entry);
        }
    }
}

/// Builds the probe plans, by the ID of the daemon that runs them. Plans without a target are left
/// out.
fn plans(tables: &Tables, can_probe: impl Fn(&Node) -> bool) -> HashMap<String, OverlayPlan> {
    let mut plans: HashMap<String, OverlayPlan> = HashMap::new();
    let mut covered = HashSet::new();
    for overlay in overlay::all(tables) {
        let (members, format) = (&overlay.members, overlay.packet_format());
        let others = if members.len() > ALL_PAIRS_MEMBERS_MAX {
            SAMPLE_TARGETS
        } else {
            members.len().saturating_sub(1)
        };
        for (index, from) in members.iter().enumerate().filter(|(_, from)| can_probe(from.node)) {
            let daemon = reporter(from.node);
            let planned = plans.get(daemon).into_iter().flat_map(|plan| &plan.networks);
            let planned: usize = planned.map(|probes| probes.targets.len()).sum();
            let targets: Vec<OverlayTarget> = (1..=others)
                .map(|distance| &members[(index + distance) % members.len()])
                .filter(|to| covered.insert((format, id(from), id(to))))
                .take(TARGETS_MAX.saturating_sub(planned))
                .map(target)
                .collect();
            if !targets.is_empty() {
                let plan = plans.entry(daemon.to_owned()).or_default();
                plan.networks.push(probes(&overlay, from, targets));
            }
        }
    }
    plans
}

fn id<'t>(member: &Member<'t>) -> &'t str {
    &member.node.id
}

fn probes(overlay: &Overlay<'_>, from: &Member<'_>, targets: Vec<OverlayTarget>) -> OverlayProbes {
    OverlayProbes {
        network_id: overlay.network.id.clone(),
        is_ingress: is_ingress(overlay.network),
        address: from.address.into(),
        packet_bytes: overlay.packet_bytes(),
        members: count(overlay.members.len()),
        targets,
    }
}

fn target(member: &Member<'_>) -> OverlayTarget {
    let status = member.node.status.as_ref();
    OverlayTarget {
        node_id: member.node.id.clone(),
        address: member.address.into(),
        machine_address: status.map(|status| status.addr.clone()).unwrap_or_default(),
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Driver, Network, NetworkAttachment, NetworkSpec, NodeStatus, node_status::State,
    };
    use skep_store::solo::lead_alone;

    use super::*;

    #[tokio::test]
    async fn ready_nodes_probe_all_others_or_a_sample() {
        for (ready, expected) in [(1, 0), (2, 1), (9, 8), (40, SAMPLE_TARGETS)] {
            let store = Store::system();
            let _solo = lead_alone(&store);
            let network = Network {
                id: "ingress".into(),
                spec: Some(NetworkSpec { ingress: true, ..Default::default() }),
                driver_state: Some(Driver { name: "overlay".into(), ..Default::default() }),
                ..Default::default()
            };
            store.update(|tx| tx.create(network.clone())).await.unwrap();

            for number in 0..=ready {
                let state = if number == 0 { State::Down } else { State::Ready };
                let node = Node {
                    id: format!("n{number}"),
                    status: Some(NodeStatus { state: state.into(), ..Default::default() }),
                    attachments: vec![NetworkAttachment {
                        network: Some(network.clone().into()),
                        addresses: vec![format!("10.0.0.{number}/24")],
                        ..Default::default()
                    }],
                    ..Default::default()
                };
                store.update(|tx| tx.create(node)).await.unwrap();
            }

            let plans = plans(&store.view(), |_| true);
            let probes: Vec<_> = plans.values().flat_map(|plan| &plan.networks).collect();
            let targets: Vec<_> = probes.iter().flat_map(|probes| &probes.targets).collect();
            assert_eq!(targets.len(), ready * expected, "{ready} nodes");
            assert!(targets.iter().all(|target| target.node_id != "n0"));
            assert!(probes.iter().all(|probes| probes.packet_bytes == 1450));
        }
    }
}
