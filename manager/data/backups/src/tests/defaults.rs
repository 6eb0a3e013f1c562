//! The backups of services that have no label for them.

use skep_proto::skep::backup_run::Mode;

use super::*;
use crate::sources;

fn project_database() -> Spec {
    of_project("db").volume("data").label(STICKY)
}

/// Returns the mode and the data of each run.
fn planned(swarm: &testing::Swarm) -> Vec<(Mode, String)> {
    let all = sources::all(&swarm.store.view());
    all.iter().map(|source| (source.run.mode(), source.run.names().join(" "))).collect()
}

#[tokio::test(start_paused = true)]
async fn a_project_is_saved_with_a_pause_once_there_is_a_repository() {
    assert_eq!(planned(&testing::Swarm::with(project_database()).await), []);

    let swarm = Swarm::with_repository(project_database()).await;
    pass(3700).await;

    assert_eq!(planned(&swarm), [(Mode::Pause, "data".to_owned())]);
    assert_eq!(swarm.saved().await.first(), Some(&1));
}

#[tokio::test(start_paused = true)]
async fn the_default_covers_only_a_projects_volumes_and_its_own_folder() {
    let in_place = project_database().label("org.skep.folder=/srv/shop");
    for (spec, expected) in [
        (project_database().label("skep.volume-backup=off"), None),
        (database(), None),
        (project_database().folder("/srv/photos"), Some("data")),
        (in_place.folder("/srv/shop/uploads"), Some("data db:/srv/shop/uploads")),
    ] {
        let swarm = Swarm::with_repository(spec).await;
        let expected = expected.map(|names| (Mode::Pause, names.to_owned()));
        assert_eq!(planned(&swarm), expected.as_slice());
    }
}

#[tokio::test(start_paused = true)]
async fn a_label_decides_also_for_a_service_that_shares_the_volume() {
    let swarm = Swarm::with_repository(project_database().label("skep.volume-backup=files")).await;
    swarm.create(of_project("worker").volume("data").label(STICKY)).await;

    assert_eq!(planned(&swarm), [(Mode::Files, "data".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn the_dump_of_a_project_follows_the_hourly_backups_of_its_uploads() {
    let dumped = || project_database().label("skep.volume-backup.command=dump");
    for (database, expected) in [
        (dumped(), "@hourly"),
        (dumped().label("skep.volume-backup.schedule=@weekly"), "@weekly"),
        (project_database().label("skep.volume-backup=stop"), "0 3 * * *"),
    ] {
        let in_stack = |spec: Spec| spec.label("com.docker.stack.namespace=shop");
        let swarm = Swarm::with_repository(in_stack(database)).await;
        swarm.create(in_stack(of_project("web").volume("uploads").label(STICKY))).await;

        let all = sources::all(&swarm.store.view());
        assert_eq!(all.iter().find(|source| source.has("data", 1)).unwrap().schedule, expected);
    }
}
