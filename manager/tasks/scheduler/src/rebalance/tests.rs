//! Plans are compared with the best of all distributions, found by trying each of them.

use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

use proptest::prelude::*;
use skep_proto::{
    ids::TaskId,
    swarmkit::{Task, TaskState},
};

use super::{MovableService, PlannedMove, spread};
use crate::{NodeIndex, SchedulerState, testing::*};

/// A service, with the node of each task.
#[derive(Clone, Debug)]
struct Spread {
    tasks: Vec<usize>,
    /// The nodes that it may run on.
    allowed: Vec<bool>,
    by_zone: bool,
    max_replicas: u64,
}

#[derive(Clone, Debug)]
struct Cluster {
    zones: Vec<u8>,
    /// Tasks of others on each node.
    others: Vec<usize>,
    services: Vec<Spread>,
}

impl Cluster {
    fn sample(&self, number: usize, make: impl Fn(Task) -> Task) -> Task {
        let service = &self.services[number];
        let task = constrained(
            make(task(&format!("s{number}.1"))),
            &[&format!("node.labels.s{number}==yes")],
        );
        let task = with_placement(task, |placement| placement.max_replicas = service.max_replicas);
        if service.by_zone { spread_over(task, &["node.labels.zone"]) } else { task }
    }

    fn plan(&self, make: impl Fn(Task) -> Task) -> Vec<PlannedMove> {
        let mut state = SchedulerState::default();
        let now = SystemTime::UNIX_EPOCH;

        for (number, zone) in self.zones.iter().enumerate() {
            let id = format!("n{number}");
            let mut labels = vec![("zone".to_owned(), zone.to_string())];
            for (s, service) in self.services.iter().enumerate() {
                let allowed = if service.allowed[number] { "yes" } else { "no" };
                labels.push((format!("s{s}"), allowed.to_owned()));
            }
            let labels: Vec<(&str, &str)> =
                labels.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            state.put_node(id.parse().unwrap(), Arc::new(labelled(&id, &labels)));
            for other in 0..self.others[number] {
                let name = format!("other.{}", number * 100 + other + 1);
                let other = on(task(&name), &id, TaskState::Running);
                state.put_task(name.parse().unwrap(), &other, now);
            }
        }

        let mut services = Vec::new();
        for (number, service) in self.services.iter().enumerate() {
            let sample = self.sample(number, &make);
            let mut tasks: BTreeMap<NodeIndex, Vec<(u64, TaskId)>> = BTreeMap::new();
            for (slot, node) in (1..).zip(&service.tasks) {
                let id: TaskId = format!("s{number}.{slot}").parse().unwrap();
                let node = format!("n{node}");
                let task = Task {
                    id: id.to_string(),
                    slot,
                    ..on(sample.clone(), &node, TaskState::Running)
                };
                state.put_task(id, &task, now);
                let index = state.nodes().index_of(&node.parse().unwrap()).unwrap();
                tasks.entry(index).or_default().push((slot, id));
            }
            let id = format!("s{number}").parse().unwrap();
            services.push(MovableService { id, sample: Arc::new(sample), tasks });
        }

        spread(state, services)
    }

    /// The tasks of each service on each node.
    fn counts(&self) -> Vec<Vec<i64>> {
        let count = |service: &Spread, node| {
            i64::try_from(service.tasks.iter().filter(|task| **task == node).count()).unwrap()
        };
        let of_service =
            |service: &Spread| (0..self.zones.len()).map(|node| count(service, node)).collect();
        self.services.iter().map(of_service).collect()
    }

    fn after(&self, moves: &[PlannedMove]) -> Vec<Vec<i64>> {
        let mut counts = self.counts();
        for planned in moves {
            let number = |id: &str| id[1..].parse::<usize>().unwrap();
            let service = &mut counts[number(planned.service.as_str())];
            service[number(planned.from.as_str())] -= 1;
            service[number(planned.to.as_str())] += 1;
        }
        counts
    }

    /// How uneven a distribution is: over zones, of each service, and of all. Then how many tasks
    /// have moved.
    fn cost(&self, counts: &[Vec<i64>]) -> [i64; 4] {
        let mut cost = [0; 4];
        let mut total: Vec<i64> = self.others.iter().map(|n| i64::try_from(*n).unwrap()).collect();
        for ((service, counts), before) in self.services.iter().zip(counts).zip(self.counts()) {
            let mut zones: BTreeMap<u8, i64> = BTreeMap::new();
            for (node, count) in counts.iter().enumerate() {
                *zones.entry(self.zones[node]).or_default() += count;
                cost[1] += count * count;
                total[node] += count;
                cost[3] += (count - before[node]).max(0);
            }
            if service.by_zone {
                cost[0] += zones.values().map(|n| n * n).sum::<i64>();
            }
        }
        cost[2] = total.iter().map(|n| n * n).sum();
        cost
    }

    /// The lowest cost of all distributions.
    fn lowest_cost(&self) -> [i64; 4] {
        let choices: Vec<Vec<Vec<i64>>> = self.services.iter().map(|s| self.choices(s)).collect();
        let mut lowest = [i64::MAX; 4];
        let mut at = vec![0; choices.len()];
        loop {
            let counts: Vec<Vec<i64>> =
                choices.iter().zip(&at).map(|(all, at)| all[*at].clone()).collect();
            lowest = lowest.min(self.cost(&counts));
            let Some(next) = (0..at.len()).find(|i| at[*i] + 1 < choices[*i].len()) else {
                return lowest;
            };
            at[next] += 1;
            at[..next].fill(0);
        }
    }

    /// Every distribution of a service that its rules allow.
    fn choices(&self, service: &Spread) -> Vec<Vec<i64>> {
        let mut all = vec![(Vec::new(), i64::try_from(service.tasks.len()).unwrap())];
        for node in 0..self.zones.len() {
            let most = match (service.allowed[node], service.max_replicas) {
                (false, _) => 0,
                (true, 0) => i64::MAX,
                (true, max) => i64::try_from(max).unwrap(),
            };
            let longer = |(counts, left): (Vec<i64>, i64)| {
                (0..=left.min(most)).map(move |here| {
                    let mut counts = counts.clone();
                    counts.push(here);
                    (counts, left - here)
                })
            };
            all = all.into_iter().flat_map(longer).collect();
        }
        all.into_iter().filter(|(_, left)| *left == 0).map(|(counts, _)| counts).collect()
    }
}

fn any_cluster() -> impl Strategy<Value = Cluster> {
    let node = (0u8..2, 0usize..4);
    prop::collection::vec(node, 2..5).prop_flat_map(|nodes| {
        let count = nodes.len();
        let service = (
            prop::collection::vec(0..count, 1..4),
            prop::collection::vec(prop::bool::weighted(0.7), count),
            any::<bool>(),
            0u64..3,
        );
        prop::collection::vec(service, 1..4).prop_map(move |services| {
            let (zones, others) = nodes.iter().copied().unzip();
            let spread =
                |(tasks, mut allowed, by_zone, more): (Vec<usize>, Vec<bool>, bool, u64)| {
                    tasks.iter().for_each(|node| allowed[*node] = true);
                    let on = |node| tasks.iter().filter(|task| **task == node).count() as u64;
                    let most = (0..count).map(on).max().unwrap_or(0);
                    let max_replicas = if more == 0 { 0 } else { most + more - 1 };
                    Spread { tasks, allowed, by_zone, max_replicas }
                };
            Cluster { zones, others, services: services.into_iter().map(spread).collect() }
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_distribution_is_more_even_and_none_as_even_needs_fewer_moves(cluster in any_cluster()) {
        let moves = cluster.plan(|task| task);
        let cost = cluster.cost(&cluster.after(&moves));
        prop_assert_eq!(cost, cluster.lowest_cost(), "{:?}", moves);
        prop_assert_eq!(cost[3], i64::try_from(moves.len()).unwrap(), "each task moves once");
    }

    /// The new tasks fit beside all old ones, so that the order of the moves does not matter.
    #[test]
    fn no_node_is_given_more_than_is_free(cluster in any_cluster(), cpus in 1i64..3) {
        let moves = cluster.plan(|task| reserving(task, cpus * CPU, 0, Vec::new()));
        prop_assert!(cluster.cost(&cluster.after(&moves)) <= cluster.cost(&cluster.counts()));
        for node in 0..cluster.zones.len() {
            let before: i64 = cluster.counts().iter().map(|service| service[node]).sum();
            let id = format!("n{node}");
            let more = moves.iter().filter(|planned| planned.to.as_str() == id).count() as i64;
            prop_assert!(more == 0 || (before + more) * cpus <= 4, "{:?}", moves);
        }
    }
}

#[test]
fn forty_services_on_one_of_five_nodes_need_thirty_two_moves() {
    let service =
        Spread { tasks: vec![0], allowed: vec![true; 5], by_zone: false, max_replicas: 0 };
    let cluster = Cluster { zones: vec![0; 5], others: vec![0; 5], services: vec![service; 40] };
    let moves = cluster.plan(|task| task);
    assert_eq!(moves.len(), 32);
    let counts = cluster.after(&moves);
    let total = |node: usize| counts.iter().map(|service| service[node]).sum::<i64>();
    assert_eq!([0, 1, 2, 3, 4].map(total), [8; 5]);
}

#[test]
fn nothing_moves_to_a_host_port_that_is_in_use() {
    let service = |tasks| Spread { tasks, allowed: vec![true; 3], by_zone: false, max_replicas: 0 };
    let services = vec![service(vec![0]), service(vec![0]), service(vec![0])];
    let cluster = Cluster { zones: vec![0; 3], others: vec![0; 3], services };
    let moves = cluster.plan(|task| crate::tests::publishing(task, 0, 80));
    let mut goals: Vec<&str> = moves.iter().map(|planned| planned.to.as_str()).collect();
    goals.sort_unstable();
    assert_eq!(goals, ["n1", "n2"]);
}
