//! Seeds, and the removal of the volumes of a stack.

use futures::{StreamExt as _, stream};
use skep_objects::labels::STACK;
use skep_placement::sticky_slots;
use skep_store::Tables;

use super::*;

fn owns(_: &Tables, name: &str) -> bool {
    name.starts_with("shop_")
}

fn members() -> [Spec; 2] {
    let files = member("shop_a").label(STICKY).volume("shop_v1").volume("shop_v2");
    [files, member("shop_b").volume("shop_v1").folder("/media").read_only()]
}

impl Swarm {
    async fn seed(&self, name: &str, is_complete: bool) -> Result<String> {
        let services = members().map(|spec| spec.0).into();
        let (stack, name) = ("shop".into(), name.into());
        let request = SeedVolumeRequest { stack, name, services, ..Default::default() };
        let end = (!is_complete).then(|| Err(Status::aborted("the archive is incomplete")));
        let archive = stream::iter([Ok("files".into())].into_iter().chain(end)).boxed();
        Ok(self.volumes.seed(&request, 1, archive).await?.hostname)
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_is_complete_or_nothing_and_goes_where_the_group_can_run() {
    let swarm = Swarm::new().await;
    swarm.nodes.disk("node3").paths.insert("/media".into(), true);
    assert_refused(swarm.seed("shop_v1", false).await, "incomplete");
    pass(30).await;
    assert!(swarm.volumes.with_data(owns).await.is_empty() && swarm.pins().is_empty());

    for name in ["shop_v1", "shop_v2"] {
        assert_eq!(swarm.seed(name, true).await.unwrap(), "node3");
    }
    assert_refused(swarm.seed("shop_v1", true).await, "has data already");
    for spec in members() {
        swarm.create(spec).await;
    }
    assert_eq!([swarm.nodes_of("shop_a"), swarm.nodes_of("shop_b")], ["node3", "node3"]);
    swarm.remove("shop_a").await;
    swarm.lose("node3").await;
    assert_eq!(swarm.volumes.with_data(owns).await, ["shop_v1", "shop_v2"]);
}

#[tokio::test(start_paused = true)]
async fn a_seed_is_refused_if_its_volume_is_pinned_on_another_node_meanwhile() {
    let swarm = Swarm::new().await;
    swarm.nodes.disk("node3").paths.insert("/media".into(), true);
    let pin_elsewhere = async {
        // Each command to the node takes a second.
        pass(1).await;
        let pin = skep_placement::pins::new(&swarm.store.view(), "shop_v1", "node1");
        swarm.store.update(|tx| skep_records::save(tx, &pin)).await.unwrap();
    };
    let (seeded, ()) = tokio::join!(swarm.seed("shop_v1", true), pin_elsewhere);
    assert_refused(seeded, "pinned on another node meanwhile");
    assert!(swarm.nodes.disk("node3").others.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_the_volumes_of_the_stack_are_removed() {
    let swarm = Swarm::new().await;
    let compose = "com.docker.compose.project";
    for (name, label, value) in [
        ("shop_plain", STACK, "shop"),
        ("shop_adopted", compose, "shop"),
        ("shop_unknown", compose, "shop"),
        ("shop_external", STACK, "shop"),
        ("shop_eu_data", STACK, "shop_eu"),
        ("shop_by_hand", "note", ""),
        ("shop_used", STACK, "shop"),
        ("blog_data", STACK, "blog"),
    ] {
        swarm.nodes.disk("node1").others.insert(name.into(), [(label.into(), value.into())].into());
    }
    pass(15).await;
    swarm.create(of_project("shop_db").label(STICKY).volume("shop_plain")).await;
    swarm.create(service("other").volume("shop_used").replicas(0)).await;
    swarm.remove("shop_db").await;

    let request = RemoveStackVolumesRequest {
        stack: "shop".into(),
        own_names: vec!["shop_adopted".into(), "blog_data".into()],
        external_names: vec!["shop_external".into()],
        dry_run: false,
    };
    let response = swarm.volumes.remove_of_stack(&request, owns, None).await.unwrap();

    let results = response.volumes.iter().map(|one| (one.name.as_str(), one.problem.is_empty()));
    assert_eq!(
        Vec::from_iter(results),
        [("shop_adopted", true), ("shop_plain", true), ("shop_used", false)]
    );
    assert_eq!((response.warnings.len(), swarm.nodes.disk("node1").others.len()), (1, 6));
    assert!(swarm.pins().is_empty());
    assert!(sticky_slots::numbers(&swarm.store.view(), "shop_db").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_deployer_removes_no_volume_that_its_stack_may_only_mount() {
    let swarm = Swarm::new().await;
    for name in ["data", "uploads"] {
        let labels = [(skep_objects::labels::STACK.to_owned(), "shop".to_owned())].into();
        swarm.nodes.disk("node1").others.insert(name.into(), labels);
    }
    pass(15).await;
    let own_names = vec!["data".into(), "uploads".into()];
    let request =
        RemoveStackVolumesRequest { stack: "shop".into(), own_names, ..Default::default() };
    let removal = swarm.volumes.remove_of_stack(&request, |_, _| false, Some(&Deployer("shop")));
    let warnings = removal.await.unwrap().warnings;
    assert!(matches!(&warnings[..], [only] if only.contains("uploads stays")), "{warnings:?}");
    assert!(swarm.nodes.disk("node1").others.contains_key("uploads"));
}

#[tokio::test(start_paused = true)]
async fn no_removal_of_a_stack_and_no_prune_takes_an_external_volume() {
    // The stack has created both, and only the first has a name that is reserved for it.
    for name in ["shop_data", "orders"] {
        let swarm = Swarm::new().await;
        for name in [name, "shop_cache"] {
            let labels = [(STACK.into(), "shop".into())].into();
            swarm.nodes.disk("node1").others.insert(name.into(), labels);
        }
        pass(15).await;
        swarm.create(of_project("shop_db").label(STICKY).volume(name).on("node1")).await;
        swarm.remove("shop_db").await;
        assert_eq!(swarm.volumes.unused("").await.unwrap().volumes[0].name, name);
        let external_volumes = vec![name.to_owned()];
        let record = ProjectRecord { stack: "shop".into(), external_volumes, ..Default::default() };
        swarm.store.update(|tx| skep_records::save(tx, &record)).await.unwrap();

        let request = RemoveStackVolumesRequest { stack: "shop".into(), ..Default::default() };
        for _ in 0..2 {
            swarm.volumes.remove_of_stack(&request, owns, None).await.unwrap();
        }
        assert_eq!(Vec::from_iter(swarm.nodes.disk("node1").others.keys()), [name]);

        assert_eq!(swarm.volumes.unused("").await.unwrap().volumes, []);
        let (name, node_id) = (name.into(), "node1".into());
        let request = RemoveLocalVolumeRequest { name, node_id, ..Default::default() };
        assert_refused(swarm.volumes.prune(&request).await, "as external");
    }
}
