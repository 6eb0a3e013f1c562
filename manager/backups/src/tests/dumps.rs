//! A dump is loaded only into a whole volume.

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
