//! Services with real containers on stock engines. Each file has one subject; `scene` has the
//! helpers.

pub mod command;
mod detection;
mod failing_updates;
mod global;
mod jobs;
mod logs;
mod lost;
mod notes;
mod placement;
mod recording;
mod replicated;
mod restarts;
mod rolling_updates;
pub mod scene;
mod secrets;
pub mod spec;

use scene::Scene;

/// Each of them waits most of the time, so they share a cluster.
#[tokio::test(flavor = "multi_thread")]
async fn containers_are_updated_and_restarted_as_the_spec_says() {
    let Some(scene) = Scene::new(2).await else { return };
    tokio::join!(
        failing_updates::failed_updates_are_paused_rolled_back_or_continued(&scene),
        rolling_updates::updates_keep_the_number_of_running_tasks_within_limits(&scene),
        restarts::exited_containers_are_replaced_according_to_the_policy(&scene),
    );
}
