//! Tests that new networks fit the routes and the MTU that the machines have reported.

use ipnet::IpNet;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use skep_objects::network::{overlay::MTU_OPTION, subnets};
use skep_proto::{
    skep::machine_routes::Route,
    swarmkit::{Cluster, ClusterSpec},
};
use skep_records::machine_routes;

use super::*;

impl Running {
    async fn report_machine(&self, id: &str, routes: &[IpNet], mtu: u32) {
        let route = |net: &IpNet| Route { subnet: net.to_string(), ..Default::default() };
        let record =
            MachineRoutes { node_id: id.into(), routes: routes.iter().map(route).collect(), mtu };
        let written = self.store.update(|tx| {
            if tx.get_text::<Node>(id).is_none() {
                tx.create(Node { id: id.into(), ..Default::default() })?;
            }
            machine_routes::set(tx, &record)
        });
        written.await.unwrap();
    }

    /// Creates a network, and returns it as the allocator leaves it.
    async fn allocated(&self, network: Network) -> Network {
        let id = network.id.clone();
        self.put(network).await;
        self.settle().await;
        Network::clone(self.store.view().get_text(&id).unwrap())
    }

    async fn choose_pool(&mut self, pool: &str) {
        let annotations = Some(Annotations { name: "default".into(), ..Default::default() });
        let spec = Some(ClusterSpec { annotations, ..Default::default() });
        let default_address_pool = vec![pool.to_owned()];
        self.put(Cluster { id: "c".into(), spec, default_address_pool, ..Default::default() })
            .await;
        self.change_leader();
    }
}

fn nets(texts: &str) -> Vec<IpNet> {
    texts.split_whitespace().map(|text| text.parse().unwrap()).collect()
}

/// Returns a route within a private range, most often at the start of the default pool.
fn random_route(rng: &mut StdRng) -> IpNet {
    let near = [10, rng.random_range(0..3), rng.random_range(0..12), rng.random()];
    let anywhere = [10, rng.random(), rng.random(), rng.random()];
    let other = [172, 16, rng.random_range(0..4), rng.random()];
    let address = [near, near, anywhere, other][rng.random_range(0..4)];
    let prefix =
        if address[0] == 10 { rng.random_range(8..=32) } else { rng.random_range(20..=32) };
    IpNet::new_assert(address.into(), prefix).trunc()
}

#[tokio::test(start_paused = true)]
async fn no_new_network_overlaps_a_known_route_and_each_later_overlap_is_reported() {
    let (mut later_overlaps, mut outside_the_pool) = (0, 0);
    for seed in 0..20 {
        let (mut running, mut rng) = (Running::begin().await, StdRng::seed_from_u64(seed));
        let mut machines = [const { Vec::new() }; 3];
        running.settle().await;
        for step in 0..25 {
            match rng.random_range(0..6) {
                0 | 1 => {
                    let at = rng.random_range(0..machines.len());
                    machines[at] = Vec::from_iter((0..3).map(|_| random_route(&mut rng)));
                    running.report_machine(&format!("m{at}"), &machines[at], 1500).await;
                }
                2 => running.change_leader(),
                kind => {
                    let size = if kind == 3 { &["0.0.0.0/22"][..] } else { &[] };
                    let new = running.allocated(sized(&format!("s{step}"), size)).await;
                    let subnet = subnets::of_network(&new).next().expect("it has a subnet");
                    let hidden = machines.iter().flatten().find(|it| subnets::overlap(it, &subnet));
                    assert_eq!(hidden, None, "seed {seed}: {subnet}");
                    outside_the_pool += usize::from(!nets("10.0.0.0/8")[0].contains(&subnet));
                }
            }

            // Each pair is compared here, where the product searches a sorted list.
            let view = running.store.view();
            let networks = || view.all::<Network>().map(|network| &**network);
            let mut expected = BTreeSet::new();
            for subnet in networks().flat_map(subnets::of_network) {
                let hides =
                    |at: &usize| machines[*at].iter().any(|it| subnets::overlap(it, &subnet));
                expected
                    .extend((0..machines.len()).filter(hides).map(|at| (subnet, format!("m{at}"))));
            }
            let reported = machine_routes::overlaps(&view, networks()).into_iter();
            let reported =
                reported.filter(|it| !it.is_deliberate).map(|it| (it.subnet, it.node_id));
            assert_eq!(BTreeSet::from_iter(reported), expected, "seed {seed}");
            later_overlaps += expected.len();
        }
    }
    assert!(later_overlaps > 100 && outside_the_pool > 5, "{later_overlaps} {outside_the_pool}");
}

#[tokio::test(start_paused = true)]
async fn a_subnet_keeps_away_from_routes_unless_its_pool_was_chosen_within_one() {
    for (pool, routes, expected) in [
        ("10.0.0.0/8", "10.0.8.0/24", "10.1.0.0/24"),
        ("10.0.0.0/8", "10.0.0.0/8", "172.16.0.0/24"),
        ("10.0.0.0/8", "10.0.0.0/8 172.16.0.0/12", "192.168.128.0/24"),
        ("10.20.0.0/16", "10.20.0.0/23", "10.20.2.0/24"),
        ("10.20.0.0/16", "10.0.0.0/8 10.20.0.5/32", "10.20.1.0/24"),
        ("10.20.0.0/16", "10.20.0.0/16", ""),
    ] {
        let mut running = Running::begin().await;
        running.settle().await;
        running.choose_pool(pool).await;
        running.report_machine("m", &nets(routes), 1500).await;

        let new = running.allocated(sized("new", &[])).await;

        assert_eq!(Vec::from_iter(subnets::of_network(&new)), nets(expected), "{pool} {routes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_that_waits_for_a_subnet_gets_one_when_the_route_is_gone() {
    let mut running = Running::begin().await;
    running.settle().await;
    running.choose_pool("10.20.0.0/16").await;
    running.report_machine("m", &nets("10.20.0.0/16"), 1500).await;
    assert_eq!(running.allocated(sized("new", &[])).await.ipam, None);

    running.report_machine("m", &[], 1500).await;

    let subnets = |tables: &Tables| {
        subnets::of_network(tables.get_text::<Network>("n-new").unwrap()).collect()
    };
    running.eventually(nets("10.20.0.0/24"), subnets).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_network_gets_the_smallest_mtu_unless_it_names_one() {
    for (mtus, named, expected) in [
        ([1500, 9000], None, None),
        ([1500, 0], None, None),
        ([1420, 1280], None, Some("1280")),
        ([1420, 1280], Some("1400"), Some("1400")),
    ] {
        let running = Running::begin().await;
        running.settle().await;
        for (id, mtu) in ["a", "b"].into_iter().zip(mtus) {
            running.report_machine(id, &[], mtu).await;
        }
        let mut wanted = sized("new", &[]);
        let driver = wanted.spec.as_mut().unwrap().driver_config.as_mut().unwrap();
        driver.options.extend(named.map(|mtu: &str| (MTU_OPTION.to_owned(), mtu.to_owned())));

        let options = running.allocated(wanted).await.driver_state.unwrap().options;

        assert_eq!(options.get(MTU_OPTION).map(String::as_str), expected, "{mtus:?}");
    }
}
