//! A dump counts as loaded only if the node has loaded it, into the whole volume.

use super::*;

fn dumped() -> Spec {
    service("db").label("skep.volume-backup.command=dump")
}

async fn with_dump() -> Swarm {
    let swarm = Swarm::with_repository(dumped()).await;
    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
    swarm
}

#[tokio::test(start_paused = true)]
async fn a_dump_is_not_loaded_into_a_volume_of_which_only_a_part_is_mounted() {
    let swarm = with_dump().await;
    let mut spec = dumped();
    let mount = &mut spec.0.container_mut().unwrap().mounts[0];
    mount.volume_options.get_or_insert_default().subpath = "db".into();
    swarm.create(spec).await;
    assert_refused(swarm.start_restore("", true).await, "only a part of its volume is mounted");
}

#[tokio::test(start_paused = true)]
async fn a_restore_says_that_a_node_is_too_old_to_load_a_dump() {
    let mut swarm = with_dump().await;
    // An older node runs a plain drill, which neither loads nor fails.
    let progress = ResticProgress { drill: Some(DrillResult::default()), ..Default::default() };
    swarm.set_answer(Action::Drill, progress.encode_length_delimited_to_vec());
    let number = swarm.start_restore("", true).await.unwrap();
    assert_failed(swarm.end_of(number).await, "the skepd of node1 is too old");
}

#[tokio::test(start_paused = true)]
async fn a_drill_proves_a_dump_only_if_the_node_has_counted_its_rows() {
    let mut swarm = with_dump().await;
    assert_failed(swarm.drill("").await, "node1 cannot load a dump by itself");

    let drill = Some(DrillResult { has_counted_rows: true, ..Default::default() });
    let progress = ResticProgress { drill, ..Default::default() };
    swarm.set_answer(Action::Drill, progress.encode_length_delimited_to_vec());
    assert_eq!(swarm.drill("").await.phase(), RunPhase::Done);
}
