//! Tests of the events that let a waiting task continue.

use std::sync::Arc;

use skep_proto::sticky::pinned_node;

use super::*;
use crate::paths::{
    request::{self, Request},
    rules::Verdict,
};

fn task(tx: &Tx) -> Arc<Task> {
    tx.get_text::<Task>("t0").unwrap().clone()
}

/// The node in the task's label, and why the task waits.
fn outcome(tx: &Tx) -> String {
    let node = pinned_node(&task(tx)).map_or("any".into(), |node| node.to_string());
    WaitKind::of(&task(tx)).map_or(node.clone(), |wait| format!("{node}, {wait:?}"))
}

#[tokio::test]
async fn a_changed_pin_wakes_only_the_tasks_that_need_it() {
    let table = "
        data | pin@b task:pending@a          | b
        data | pin@b task:pending,held@b     | b
        data | pin@b task:pending,replaced@a | a
        logs | pin@b task:pending,held@a     | a, Volume
    ";
    check(table, |tx, _, _| {
        update_waiting_tasks(tx, &["data".into()]).unwrap();
        outcome(tx)
    })
    .await;
}

#[tokio::test]
async fn an_unassigned_task_follows_its_group() {
    let table = "
        group      | pin:files@b task:pending@a           | b
        group      | pin:files@b task:pending,split@b     | b
        group      | pin:files@b task:pending,replaced@a  | a
        group      | task:pending@a                       | any
        group path | task:pending,answered@a              | a
        group data | pin@b pin:files@c task:pending,split | any
        group data | pin@b pin:files@c task:pending@a     | a
    ";
    check(table, |tx, _, _| {
        follow_group(tx, "t0".into()).unwrap();
        outcome(tx)
    })
    .await;
}

#[tokio::test]
async fn the_paths_are_checked_again_only_if_the_task_is_stuck_and_may_go_elsewhere() {
    let table = "
        path        | task:pending,asked@a                   | true
        path        | task:pending,answered@a                | false
        path        | task:pending,answered,no-room@a        | true
        path        | task:pending,answered,held@a           | false
        path sticky | task:pending,answered,no-room@a slot@a | false
        path        | task:asked@a                           | false
    ";
    check(table, |tx, _, _| request::needs_answer(tx, &task(tx)).to_string()).await;
}

#[tokio::test]
async fn a_verdict_about_paths_counts_only_for_the_task_as_it_was() {
    let table = "
        path        | task:pending,asked@a        | a         | a
        path        | task:pending,answered@a     | b         | b
        path        | task:pending,asked@a        | wait      | any, MissingPath
        path sticky | task:pending,asked@a slot@c | wait      | c, MissingPath
        path        | task:pending,asked@a        | withdrawn | any
    ";
    check(table, |tx, _, answer| {
        let request = Request::of(tx, &task(tx)).unwrap();
        if answer == "withdrawn" {
            request::withdraw(tx, "t0".into()).unwrap();
        }
        let verdict = match answer {
            "wait" | "withdrawn" => Verdict::Wait("/srv/db".into()),
            node => Verdict::Run { node_id: node.into(), create: Vec::new() },
        };
        request::write(tx, (request, verdict)).unwrap();
        outcome(tx)
    })
    .await;
}

#[tokio::test]
async fn only_an_unassigned_task_of_a_project_looks_for_its_paths_on_other_nodes() {
    let table = "
        path             | task:pending,asked@a                   | all nodes
        path             | task:pending,asked@a blocked           | back to the scheduler
        path             | task:asked@a                           | its node
        no-compose group | app:group,path task:pending,asked@a    | its node
        no-compose group | app:group,path task:pending,answered@a | back to the scheduler
    ";
    check(table, |tx, _, _| match Request::of(tx, &task(tx)) {
        Some(request) if request.looks_elsewhere => "all nodes".into(),
        Some(_) => "its node".into(),
        None => "back to the scheduler".into(),
    })
    .await;
}

#[tokio::test]
async fn only_a_task_that_is_still_held_returns_to_the_scheduler() {
    let table = "
        path | task:pending,asked@a             | any
        path | task:pending@a                   | a
        path | task:pending,answered,replaced@a | a
        path | task:pending,answered,assigned@a | a
    ";
    check(table, |tx, _, _| {
        request::withdraw(tx, "t0".into()).unwrap();
        outcome(tx)
    })
    .await;
}

#[tokio::test]
async fn what_a_slot_has_recorded_counts_for_its_paths_only_while_the_service_is_sticky() {
    let table = "
        path sticky | task:pending,asked@a slot@c | c
        path        | task:pending,asked@a slot@c |
    ";
    check(table, |tx, _, _| {
        Request::of(tx, &task(tx)).unwrap().slots.into_iter().map(|slot| slot.node_id).collect()
    })
    .await;
}
