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
