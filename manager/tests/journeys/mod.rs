//! The tests that also run on the oldest supported engine. Each stands beside the other tests of
//! its topic.

use crate::docker::{failover, machines};

#[tokio::test(flavor = "multi_thread")]
async fn the_tutorial_works() {
    machines::tutorial::the_tutorial_works().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_runs_behind_traefik_on_three_machines() {
    machines::new_swarm::three_machines_run_the_stack_and_only_managers_give_tasks_swarm_access()
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_exported_imported_and_moved() {
    machines::volumes::archives::a_volume_is_exported_imported_and_drained_whole().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swarm_is_taken_over_and_given_back() {
    machines::sockets::containers_keep_their_answers_through_takeover_restart_and_undo().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_killed_under_a_service() {
    failover::a_service_outlasts_its_leader().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_version_is_upgraded() {
    machines::pairs::an_upgrade_moves_no_container_until_the_operator_switches().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_changes_over_time_as_under_compose() {
    machines::compose::histories::seeded_histories_give_both_containers_the_same_files().await;
}
