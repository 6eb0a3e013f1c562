//! A dump is loaded only into a whole volume, and only with the image that then starts on it.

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
async fn a_dump_is_not_loaded_while_a_task_of_another_image_could_start_on_it() {
    let swarm = with_dump().await;
    swarm.create(dumped().image(MISSING)).await;

    assert_refused(
        swarm.start_restore("", true).await,
        "loaded with one image and started with another",
    );
}

#[tokio::test(start_paused = true)]
async fn a_dump_is_loaded_again_if_the_image_changes_during_its_load() {
    let swarm = with_dump().await;
    let mut run = swarm.end_of(swarm.start_restore("", true).await.unwrap()).await;
    assert_eq!(crate::load::check_images(&swarm.store.view(), &run), Ok(()));

    *run.loading_images.get_mut("data").unwrap() = "earlier".into();

    let checked = crate::load::check_images(&swarm.store.view(), &run);
    assert!(matches!(checked, Err(skep_volumes::VolumeError::Interrupted(_))), "{checked:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dump_that_lacks_a_database_is_saved_but_is_not_ok() {
    let mut swarm = with_dump().await;
    let progress = ResticProgress { missing: "the database blog".into(), ..Default::default() };
    swarm.set_answer(Action::Dump, progress.encode_length_delimited_to_vec());

    let run = swarm.finish(Kind::Volumes).await;
    pass(1800).await;

    assert!(run.message.contains("lacks the database blog"), "{run:?}");
    assert_eq!((swarm.saved().await.len(), swarm.verdict()), (2, backup_status::Verdict::Failed));
}
