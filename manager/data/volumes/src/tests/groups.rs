//! Data groups.

use std::collections::BTreeSet;

use skep_objects::volumes::data_group::outline;
use skep_placement::{Members, free_slots};
use skep_records::save;

use super::*;

const NAMES: [&str; 3] = ["shop_a", "shop_b", "shop_c"];

/// They share their data only through `shop_b`, and `shop_c` only reads.
fn chain() -> [Spec; 3] {
    [
        member("shop_a").label(STICKY).volume("shop_v1").replicas(2),
        member("shop_b").label(STICKY).volume("shop_v1").volume("shop_v2"),
        member("shop_c").volume("shop_v2").read_only(),
    ]
}

impl Swarm {
    async fn with_chain() -> Swarm {
        let swarm = Swarm::new().await;
        swarm.nodes.disk("node1").others.insert("shop_v1".into(), Default::default());
        pass(15).await;
        for spec in chain() {
            swarm.write(spec).await;
        }
        pass(30).await;
        assert_eq!(swarm.node_of_chain(), "node1");
        swarm
    }

    #[track_caller]
    fn node_of_chain(&self) -> String {
        let all = NAMES.map(|name| self.nodes_of(name)).join(" ");
        let nodes = BTreeSet::from_iter(all.split(' '));
        assert_eq!((all.split(' ').count(), nodes.len()), (4, 1), "{all}");
        nodes.first().unwrap().to_string()
    }

    /// Stores what the plan of a deployment stores.
    pub async fn announce(&self, specs: &[Spec]) {
        let group_members = specs.iter().map(|spec| outline(&spec.0)).collect();
        let deployment =
            Deployment { stack: "shop".into(), number: 1, group_members, ..Default::default() };
        self.store.update(|tx| save(tx, &deployment)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn members_of_a_data_group_get_one_node_in_any_order() {
    for (order, pause) in [([0, 1, 2], 0), ([2, 0, 1], 0), ([2, 0, 1], 10), ([0, 2, 1], 10)] {
        let (swarm, mut specs) = (Swarm::new().await, chain().map(Some));
        for index in order {
            swarm.write(specs[index].take().unwrap()).await;
            pass(pause).await;
        }
        pass(20).await;
        swarm.node_of_chain();
        assert_eq!(swarm.pins().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_of_a_later_member_attracts_the_first_one() {
    let swarm = Swarm::new().await;
    swarm.nodes.disk("node3").others.insert("shop_v2".into(), Default::default());
    pass(15).await;
    swarm.announce(&chain()).await;
    let [first, ..] = chain();
    swarm.create(first).await;
    assert_eq!(swarm.nodes_of("shop_a"), "node3 node3");
}

#[tokio::test(start_paused = true)]
async fn without_a_group_more_tasks_are_scanned_less_often() {
    let swarm = Swarm::new().await;
    let is_due = |ms| crate::groups::is_scan_due(&swarm.store.view(), Duration::from_millis(ms));
    swarm.create(service("web")).await;
    assert!(is_due(1));
    swarm.create(service("workers").replicas(20)).await;
    assert!(!is_due(1) && is_due(3));
    swarm.create(member("shop_a")).await;
    assert!(is_due(0), "a group does not wait longer");
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_group_means_nothing_in_another_stack() {
    let swarm = Swarm::with_chain().await;
    swarm.create(member("shop_eu_a").label("com.docker.stack.namespace=shop_eu")).await;
    assert!(["node2", "node3"].contains(&swarm.nodes_of("shop_eu_a").as_str()));
}

#[tokio::test(start_paused = true)]
async fn one_volume_moves_the_whole_group_and_no_job_runs_again() {
    for is_drain in [false, true] {
        let swarm = Swarm::with_chain().await;
        swarm.create(member("shop_init").label(STICKY).volume("shop_v3").once()).await;
        swarm.create(member("shop_helper")).await;
        let request = if is_drain {
            MoveVolumesRequest { from_node_ids: vec!["node1".into()], ..Default::default() }
        } else {
            MoveVolumesRequest { names: vec!["shop_v2".into()], ..Swarm::move_request("node2") }
        };
        let operations = swarm.volumes.start_moves(&request).await.unwrap().operations;
        assert_eq!(operations.len(), 1);
        assert_eq!(operations[0].volumes, ["shop_v1", "shop_v2", "shop_v3"]);
        let ended = swarm.until(Phase::Done).await;
        assert_eq!(ended.phase(), Phase::Done, "{ended:?}");
        swarm.set_availability("node1", Availability::Drain).await;
        pass(20).await;
        assert_eq!([swarm.node_of_chain(), swarm.nodes_of("shop_helper")], ["node2", "node2"]);
        assert_eq!(swarm.starts("shop_init").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_returns_to_its_data_after_a_removal_and_a_move() {
    let swarm = Swarm::with_chain().await;
    for name in NAMES {
        swarm.remove(name).await;
    }
    let names = vec!["shop_v1".into(), "shop_v2".into()];
    let request = MoveVolumesRequest { names, ..Swarm::move_request("node3") };
    swarm.volumes.start_moves(&request).await.unwrap();
    swarm.until(Phase::Done).await;
    swarm.announce(&chain()).await;
    for spec in chain().into_iter().rev() {
        swarm.create(spec).await;
    }
    assert_eq!(swarm.node_of_chain(), "node3");
}

#[tokio::test(start_paused = true)]
async fn a_group_waits_for_its_node_until_it_is_freed_as_a_whole() {
    let swarm = Swarm::with_chain().await;
    let free = async || swarm.store.update(|tx| free_slots(tx, "shop_c", None, None)).await;
    assert!(free().await.unwrap_err().to_string().contains("only as a whole"));
    swarm.lose("node1").await;
    pass(60).await;
    NAMES.iter().for_each(|name| swarm.assert_waits(name, "waiting for node node1"));
    assert_eq!(free().await.unwrap().len(), 3);
    pass(60).await;
    assert_ne!(swarm.node_of_chain(), "node1");
}

#[tokio::test(start_paused = true)]
async fn a_data_group_does_not_join_data_that_is_on_two_nodes() {
    let swarm = Swarm::with_chain().await;
    swarm.nodes.disk("node2").others.insert("shop_v3".into(), Default::default());
    pass(15).await;
    let joined = || member("shop_d").volume("shop_v3");
    let members = Members::of(&swarm.store.view(), &joined().0).unwrap();
    let advice = "'skep volume move shop_v3 --to node1'";
    assert!(members.check(&swarm.store.view()).unwrap_err().to_string().contains(advice));

    swarm.create(joined()).await;
    swarm.assert_waits("shop_d", advice);
    let request =
        MoveVolumesRequest { names: vec!["shop_v3".into()], ..Swarm::move_request("node1") };
    swarm.volumes.start_moves(&request).await.unwrap();
    pass(40).await;
    assert_eq!(swarm.nodes_of("shop_d"), "node1");
}
