//! Tasks follow their pinned volumes.

use skep_proto::skep::{PinVolumeRequest, UnpinVolumeRequest, VolumePin};
use skep_records::Typed as _;
use skep_volumes::pins;

use super::{
    sticky::{crowded, release},
    *,
};

const STICKY: &[&str] = &["skep.sticky=true"];

/// Adds a volume, given as `NAME` or `NAME:ro`.
fn with_volume(wanted: Wanted, volume: &str) -> Wanted {
    let source = volume.trim_end_matches(":ro");
    let mount = Mount {
        r#type: mount::Type::Volume.into(),
        source: source.into(),
        target: format!("/{}", source.len()),
        readonly: source != volume,
        ..Default::default()
    };
    wanted.with_task(|task| container(task).unwrap().mounts.push(mount))
}

fn user(name: &str, replicas: u64, labels: &[&str]) -> Wanted {
    with_volume(labelled(name, "image:1", replicas, labels), "data")
}

fn job(image: &str, labels: &[&str]) -> Wanted {
    let mode = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 1, total_completions: 1 });
    without_restarts(with_volume(labelled("job", image, 1, labels), "data:ro"))
        .with(|spec| (spec.mode, spec.update) = (Some(mode), None))
}

fn without_restarts(wanted: Wanted) -> Wanted {
    wanted.with_task(|task| {
        task.restart.get_or_insert_default().set_condition(restart_policy::RestartCondition::None)
    })
}

impl World {
    /// The nodes of the running tasks, by slot.
    fn nodes_of(&self, name: &str) -> String {
        Vec::from_iter(self.running(name).iter().map(|task| task.node_id.clone())).join(" ")
    }

    fn pins(&self) -> Vec<VolumePin> {
        skep_records::list(&self.store.view(), &[]).flatten().collect()
    }

    #[track_caller]
    fn assert_explained(&self, name: &str, text: &str) {
        assert!(self.explained(name).contains(text), "{}", self.explained(name));
    }
}

#[tokio::test(start_paused = true)]
async fn every_task_follows_a_pin_that_outlasts_its_label_and_its_service() {
    let world = crowded(user("db", 1, STICKY)).await;
    world.create("job", job(world::EXITS, &[])).await;
    assert_eq!(world.tasks("job")[0].node_id, "node1");
    world.change("db", |spec| spec.annotations.as_mut().unwrap().labels.clear()).await;
    world.hotfix("db", "image:2").await;
    assert_eq!(world.nodes_of("db"), "node1");
    world.remove("db").await;
    world.create("app", user("app", 2, &["skep.sticky=false"])).await;
    assert_eq!(world.nodes_of("app"), "node1 node1");
    assert_eq!(
        skep_orchestrator::rebalance(
            &world.store.view(),
            &["app".parse().unwrap()],
            world.clock.now()
        ),
        []
    );

    world.remove("load").await;
    world.empty("node1").await;
    pass(30).await;
    assert_eq!(world.nodes_of("app"), "");
    world.assert_explained("app", "skep volume move data --to NODE");
    let request = UnpinVolumeRequest { name: "data".into(), ..Default::default() };
    world.store.update(|tx| pins::unpin(tx, &request)).await.unwrap();
    pass(10).await;
    assert_eq!(world.nodes_of("app"), "node2 node2");
}

#[tokio::test(start_paused = true)]
async fn the_labels_for_backups_pin_volumes_and_restart_nothing() {
    let world = crowded(user("db", 1, &[])).await;
    for text in ["skep.volume-backup=stop", "skep.volume-backup.keep=last=1"] {
        world.change("db", |spec| label(spec, text)).await;
    }
    assert_eq!(world.starts("db"), 1);
    let pins = Vec::from_iter(world.pins().into_iter().map(|pin| (pin.name, pin.node_id)));
    assert_eq!(pins, [("data".to_owned(), "node1".to_owned())]);
    world.assert_explained("db", "the swarm has no repository");
}

#[tokio::test(start_paused = true)]
async fn replicas_keep_a_volume_each_also_under_another_name() {
    for volume in ["data", "data-{{ .Task.Slot }}"] {
        let replicas = |name, count| with_volume(labelled(name, "image", count, STICKY), volume);
        let world = crowded(replicas("db", 1)).await;
        world.change("db", |spec| scale(spec, 2)).await;
        assert_eq!(world.nodes_of("db"), "node1 node2");
        world.remove("db").await;
        world.create("new", replicas("new", 2)).await;
        assert_eq!((world.nodes_of("new"), world.pins().len()), ("node1 node2".into(), 2));
    }
}

#[tokio::test(start_paused = true)]
async fn slots_of_an_older_version_get_pins_and_a_release_removes_them() {
    let mut world = crowded(user("db", 1, STICKY)).await;
    world.change("db", |spec| scale(spec, 0)).await;
    let pins = world.pins();
    world.store.update(|tx| skep_records::delete::<VolumePin>(tx, &pins[0].key())).await.unwrap();
    world.restart_loops();
    pass(1).await;
    assert_eq!(world.pins(), pins);
    assert_eq!(release(&world, None, "").await, Ok(1));
    world.change("db", |spec| scale(spec, 1)).await;
    assert_eq!(world.nodes_of("db"), "node2");
    assert_eq!(Vec::from_iter(world.pins().iter().map(|pin| &pin.node_id)), ["node2"]);
}

#[tokio::test(start_paused = true)]
async fn a_sticky_service_and_a_backup_find_a_volume_without_a_pin() {
    let world = crowded(user("old", 1, &[])).await;
    world.remove("old").await;
    world.create("job", job(world::EXITS, &["skep.backup=true"])).await;
    assert_eq!(world.tasks("job")[0].node_id, "node1");
    world.create("db", user("db", 1, STICKY)).await;
    assert_eq!(world.nodes_of("db"), "node1");
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_while_its_volumes_are_apart_or_unknown() {
    let world = crowded(user("db", 1, STICKY)).await;
    let pin = async |node: &str, force| {
        let request = PinVolumeRequest {
            name: "other".into(),
            node_id: node.into(),
            force,
            ..Default::default()
        };
        let pinned = world.store.update(|tx| pins::pin(tx, &Default::default(), &request)).await;
        pass(10).await;
        pinned.is_ok()
    };
    world.create("job", with_volume(job("image", &["skep.backup=true"]), "other:ro")).await;
    world.assert_explained("job", "other, which is on no node or on several");
    assert!(!pin("node2", false).await && pin("node2", true).await);
    world.assert_explained("job", "pinned on node2, apart from its other data");
    assert!(pin("node1", true).await);
    assert_eq!(world.nodes_of("job"), "node1");
}

#[tokio::test(start_paused = true)]
async fn warnings_follow_the_nodes_that_constraints_allow() {
    let world = World::new().await;
    world.set_cluster_label("skep.sticky-default", "false").await;
    world.create("any", user("any", 1, &[]).constraint("node.hostname!=other")).await;
    world.assert_explained("any", "without its local data");
    world.remove("any").await;
    world.create("db", user("db", 1, &[]).constraint("node.hostname!=node2")).await;
    assert!(!world.explained("db").contains("without its local data"));
    world.create("job", job(world::EXITS, &[]).constraint("node.id==node2")).await;
    world.assert_explained("job", "on another node than db");
    world.change("db", |spec| label(spec, STICKY[0])).await;
    world.assert_explained("job", "its constraints exclude node1");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_one_pin_names_the_others() {
    let world = crowded(user("db", 1, STICKY)).await;
    world.change("db", |spec| scale(spec, 2)).await;
    let request =
        PinVolumeRequest { name: "data".into(), node_id: "node1".into(), ..Default::default() };
    let change = world.store.update(|tx| pins::pin(tx, &Default::default(), &request)).await;
    assert!(change.unwrap().warnings[0].contains("stays pinned on node2"));
}
