//! The sources of bind mounts.

use skep_placement::free_slots;

use super::*;

const PATH: &str = "/srv/files";

fn writer() -> Spec {
    of_project("shop_db").label(STICKY).folder(PATH)
}

impl Swarm {
    fn put_path(&self, node: &str, has_files: bool) {
        self.nodes.disk(node).paths.insert(PATH.into(), has_files);
    }

    fn nodes_with_path(&self) -> String {
        let all = ["node1", "node2", "node3"].into_iter();
        Vec::from_iter(all.filter(|node| self.nodes.disk(node).paths.contains_key(PATH))).join(" ")
    }

    async fn crash(&self, name: &str) {
        let tasks = self.tasks(name);
        let task = tasks.iter().find(|task| skep_objects::task::is_alive(task)).unwrap();
        self.end(task, TaskState::Failed).await;
        pass(30).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_runs_where_its_path_has_files() {
    let swarm = Swarm::new().await;
    swarm.put_path("node1", false);
    swarm.put_path("node3", true);
    swarm.create(writer()).await;
    assert_eq!([swarm.nodes_of("shop_db"), swarm.nodes_with_path()], ["node3", "node1 node3"]);
}

#[tokio::test(start_paused = true)]
async fn readers_spread_over_the_nodes_with_the_path() {
    let swarm = Swarm::new().await;
    swarm.put_path("node2", true);
    swarm.put_path("node3", true);
    swarm.create(of_project("shop_web").folder(PATH).read_only().replicas(6)).await;
    let nodes = swarm.nodes_of("shop_web");
    assert!(nodes.matches("node2").count() >= 2 && nodes.matches("node3").count() >= 2, "{nodes}");
    assert_eq!((nodes.split(' ').count(), swarm.nodes_with_path().as_str()), (6, "node2 node3"));
}

#[tokio::test(start_paused = true)]
async fn a_group_creates_its_path_on_one_node() {
    let swarm = Swarm::new().await;
    swarm.write(member("shop_a").label(STICKY).folder(PATH).replicas(2)).await;
    swarm.create(member("shop_b").folder(PATH).read_only()).await;
    let node = swarm.nodes_with_path();
    assert_eq!(
        [swarm.nodes_of("shop_a"), swarm.nodes_of("shop_b")],
        [format!("{node} {node}"), node]
    );
}

#[tokio::test(start_paused = true)]
async fn the_path_of_a_later_member_attracts_the_first_one() {
    let swarm = Swarm::new().await;
    swarm.put_path("node3", true);
    let first = || member("shop_a").label(STICKY).volume("shop_v1");
    swarm.announce(&[first(), member("shop_b").volume("shop_v1").folder(PATH).read_only()]).await;
    swarm.create(first()).await;
    assert_eq!(swarm.nodes_of("shop_a"), "node3");

    let request =
        MoveVolumesRequest { names: vec!["shop_v1".into()], ..Swarm::move_request("node2") };
    swarm.create(member("shop_b").volume("shop_v1").folder(PATH).read_only()).await;
    assert_refused(swarm.volumes.start_moves(&request).await, "whose files node2 lacks");
}

#[tokio::test(start_paused = true)]
async fn no_folder_is_created_while_a_node_may_have_the_data() {
    let mut swarm = Swarm::new().await;
    swarm.put_path("node3", true);
    swarm.lose("node3").await;
    swarm.create(writer()).await;
    let version = swarm.store.view().version();
    pass(600).await;
    swarm.assert_waits("shop_db", "may have data on node3");
    assert_eq!((swarm.store.view().version(), swarm.nodes_with_path()), (version, "node3".into()));
    swarm.change_leader();
    swarm.bring_back("node3").await;
    pass(20).await;
    assert_eq!(swarm.nodes_of("shop_db"), "node3");
}

#[tokio::test(start_paused = true)]
async fn a_path_that_has_gone_is_not_created_again() {
    let swarm = Swarm::new().await;
    swarm.put_path("node2", true);
    swarm.create(writer()).await;
    swarm.nodes.disk("node2").paths.clear();
    swarm.crash("shop_db").await;
    swarm.assert_waits("shop_db", "node2 has had, and lacks now");
    swarm.remove("shop_db").await;
    swarm.create(writer()).await;
    assert_eq!([swarm.nodes_of("shop_db"), swarm.nodes_with_path()], ["", ""]);
    swarm.put_path("node2", true);
    pass(20).await;
    assert_eq!(swarm.nodes_of("shop_db"), "node2");

    swarm.lose("node2").await;
    pass(30).await;
    swarm.store.update(|tx| free_slots(tx, "shop_db", None, None)).await.unwrap();
    pass(30).await;
    assert!(["node1", "node3"].contains(&swarm.nodes_of("shop_db").as_str()));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_gets_its_first_path_goes_there() {
    for node in ["node1", "node2"] {
        let swarm = Swarm::new().await;
        swarm.create(of_project("shop_db")).await;
        swarm.put_path(node, true);
        swarm.create(writer()).await;
        pass(20).await;
        assert_eq!([swarm.nodes_of("shop_db"), swarm.nodes_with_path()], [node, node]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_does_not_keep_the_slot_on_a_node_without_skepd() {
    for has_it in ["node1", "node2", "node3"] {
        let swarm = Swarm::new().await;
        ["node1", "node2", "node3"].iter().for_each(|node| swarm.nodes.disk(node).is_stock = true);
        swarm.put_path(has_it, true);
        pass(1).await;
        swarm.create(writer().volume("shop_v1")).await;
        pass(60).await;
        assert_eq!(swarm.nodes_of("shop_db"), has_it);
        assert_eq!(Vec::from_iter(swarm.pins().iter().map(|pin| &pin.node_id)), [has_it]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_skepd_that_has_the_path_gets_the_next_task_too() {
    let swarm = Swarm::new().await;
    ["node1", "node2", "node3"].iter().for_each(|node| swarm.nodes.disk(node).is_stock = true);
    swarm.put_path("node2", true);
    pass(1).await;
    swarm.create(of_project("shop_web").folder(PATH).read_only()).await;
    pass(60).await;
    swarm.crash("shop_web").await;
    assert_eq!(swarm.nodes_of("shop_web"), "node2");
}

#[tokio::test(start_paused = true)]
async fn a_folder_is_created_when_the_nodes_without_skepd_lack_it() {
    let swarm = Swarm::new().await;
    ["node1", "node2"].iter().for_each(|node| swarm.nodes.disk(node).is_stock = true);
    pass(1).await;
    swarm.create(writer()).await;
    pass(60).await;
    assert_eq!([swarm.nodes_of("shop_db"), swarm.nodes_with_path()], ["node3", "node3"]);
}

#[tokio::test(start_paused = true)]
async fn another_service_gets_its_folder_on_each_of_its_nodes() {
    let swarm = Swarm::new().await;
    swarm.put_path("node1", true);
    swarm.create(of_project("shop_web").label("skep.compose=false").folder(PATH).replicas(3)).await;
    assert_eq!(swarm.nodes_of("shop_web").split(' ').count(), 3);
    assert_eq!(swarm.nodes_with_path(), "node1 node2 node3");
}
