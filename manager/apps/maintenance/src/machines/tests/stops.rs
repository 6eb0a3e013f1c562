//! One step of the stop of node2.

use skep_proto::swarmkit::{Node, Task, node_spec::Availability};
use skep_volumes::testing::pass;

use super::*;
use crate::machines::returns;

/// The step of the stop, the availability of the node, and whether a task waits for its node.
fn outcome(case: &Case) -> String {
    let view = case.maintenance.store.view();
    let step = match skep_records::get::<MachineStop>(&view, &["node2"]).unwrap() {
        None => "no record",
        Some(stop) if stop.returned_at > 0 => "returned",
        Some(stop) if stop.is_empty => "empty",
        Some(stop) if stop.stop_by > 0 => "stopping",
        Some(_) => "moving",
    };
    let mut outcome = vec![step.to_owned()];
    let spec = view.get_text::<Node>("node2").and_then(|node| node.spec.as_ref());
    outcome.extend(spec.map(|spec| format!("{:?}", spec.availability())));
    if view.all::<Task>().any(|task| skep_placement::waits_for_node(task)) {
        outcome.push("task waits".into());
    }
    outcome.join(", ")
}

/// With `again=SECONDS`, a second step follows after that time.
async fn step(case: &Case) -> String {
    let mut alone = Default::default();
    returns::pass(&case.maintenance, &mut alone).await.unwrap();
    if let Some(seconds) = case.state.value("again") {
        pass(seconds.parse().unwrap()).await;
        returns::pass(&case.maintenance, &mut alone).await.unwrap();
    }
    outcome(case)
}

#[tokio::test(start_paused = true)]
async fn tasks_are_stopped_only_when_none_can_move_any_more() {
    let table = "
        moving task                   | moving, Pause
        moving task drained           | stopping, Drain
        moving task replaced          | stopping, Drain
        moving task paused@1 paused@3 | stopping, Drain
        moving bound-task             | stopping, Drain
        moving data-task              | stopping, Drain
        moving global-task            | stopping, Drain
        moving job-task               | stopping, Drain
        moving task active            | returned, Active
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_machine_is_empty_when_its_tasks_have_ended_or_had_their_time() {
    let table = "
        stopping task            | stopping, Drain
        stopping task exited     | empty, Drain
        stopping task no-service | empty, Drain
        stopping task grace-over | empty, Drain
        moving task down         | empty, Drain
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_machine_takes_tasks_again_only_when_its_engine_is_back() {
    let table = "
        empty                         | empty, Drain
        empty overdue                 | returned, Active
        empty rebooted                | returned, Active
        empty rebooted down           | empty, Drain
        empty rebooted no-engine      | empty, Drain
        empty silent again=89         | empty, Drain
        empty silent again=90         | returned, Active
        empty silent again=90 down    | empty, Drain
        stopping task silent again=90 | stopping, Drain
        returned                      | returned, Active
        returned-long-ago             | no record, Active
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn an_availability_that_was_set_during_the_stop_stays() {
    let table = "
        empty rebooted was-drained active  | returned, Active
        empty rebooted was-draining active | returned, Active
        empty rebooted paused              | returned, Pause
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_task_leaves_its_data_only_if_the_machine_stays_empty() {
    let table = "
        empty rebooted data-task pending              | returned, Active, task waits
        empty rebooted data-task pending was-drained  | returned, Drain
        empty rebooted data-task pending was-draining | returned, Pause
        empty data-task pending removed               | returned
        empty data-task@3 pending removed             | returned, task waits
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_begins_once_for_each_run_and_keeps_the_first_availability() {
    let table = "
        task                 | moving, Pause, later Active
        task drained         | stopping, Drain, later Drain
        task empty           | empty, Drain, later Active
        task empty restarted | stopping, Drain, later Active
    ";
    check(table, async |case| {
        let run_id = case.state.has("restarted").into();
        let request = EmptyMachineRequest { run_id, will_return: true, is_engine_only: false };
        case.maintenance.empty("node2", &request).await.unwrap();
        let stop = reboots::open_stop(&case.maintenance.store.view(), "node2").unwrap().unwrap();
        let later = Availability::try_from(stop.availability).unwrap();
        format!("{}, later {later:?}", outcome(case))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_begins_during_a_step_is_neither_ended_nor_deleted() {
    let case = Case::new(State("empty")).await;
    let former = MachineStop { node_id: "node2".into(), run_id: 7, ..Default::default() };
    case.maintenance.write(|tx| returns::end_or_advance(tx, &former, true)).await.unwrap();
    assert_eq!(outcome(&case), "empty, Drain");
    case.maintenance.write(|tx| returns::delete_ended(tx, &former)).await.unwrap();
    assert_eq!(outcome(&case), "empty, Drain");
}
