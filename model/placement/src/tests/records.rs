//! When slots and pins are written, moved and removed.

use skep_objects::{service::one_off, task::task_source::TaskSource};
use skep_proto::{
    skep::{DataMark, FoundData, PinnedData, pinned_data::State},
    sticky::pinned_node,
};

use super::{state::SAVED_PATH, *};

/// The slots, with `+` if they have had their path, the pinned volumes, and the tasks that wait for
/// a node.
fn records(tx: &Tx) -> String {
    let mut all = Vec::new();
    for slot in sticky_slots::readable(tx) {
        let name = slot.service_name.trim_start_matches("shop_");
        let node = if slot.node_id.is_empty() { "any" } else { &slot.node_id };
        let path = if slot.host_paths.is_empty() { "" } else { "+" };
        all.push(format!("{name}.{}@{node}{path}", slot.slot));
    }
    all.extend(pins::readable(tx).map(|pin| format!("{}@{}", pin.name, pin.node_id)));
    let awaited = tx.all::<Task>().filter_map(|task| pinned_node(task));
    all.extend(awaited.map(|node| format!("task@{node}")));
    if all.is_empty() { "nothing".into() } else { all.join(" ") }
}

/// The request is `SERVICE[.SLOT][ to NODE]`.
fn freed(tx: &mut Tx, _: &Case, request: &str) -> String {
    let (name, to) = request.split_once(" to ").unwrap_or((request, ""));
    let (name, slot) = name.split_once('.').unwrap_or((name, ""));
    match free_slots(tx, &format!("shop_{name}"), slot.parse().ok(), to.parse().ok()) {
        Ok(_) => records(tx),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn an_assignment_binds_only_sticky_data_and_nothing_on_trial() {
    let table = "
        data             |                          | nothing
        sticky data path |                          | db.1@a+ data@a
        sticky data path | unchecked@a              | nothing
        sticky data path | unchecked@b              | db.1@a+ data@a
        sticky data      | damaged-slot             | data@a
        sticky data      | damaged-pin@a            | db.1@a
        group data       |                          | data@a
        group data       | copy:files@b             | data@a files@a
        group data       | copy:files@b pin:files@b | data@a files@b
        group data       | app:group                | nothing
    ";
    check(table, |tx, case, _| {
        record::assignment(tx, &case.service, &case.task, node("a")).unwrap();
        records(tx)
    })
    .await;
}

#[tokio::test]
async fn a_trial_does_not_take_a_slot_back_that_has_moved() {
    let table = "
        sticky path | task:unchecked@a        | db.1@a+
        sticky path | task:unchecked@a slot@b | db.1@b+
        sticky path | task@a                  | nothing
    ";
    check(table, |tx, _, _| {
        record::after_trial(tx, "t0").unwrap();
        records(tx)
    })
    .await;
}

#[tokio::test]
async fn a_slot_takes_the_node_only_of_a_task_that_shows_its_data() {
    let table = "
        sticky data            | slot@a task@b                 | db.1@b data@b
        sticky data            | slot@a task@b down@b          | db.1@a data@a
        sticky data            | slot@a task:replaced@b        | db.1@a data@a
        sticky data            | slot@a task:must-stop@b       | db.1@a data@a
        sticky data            | slot@a task:failed@b          | db.1@a data@a
        sticky data            | slot@a pin@b task:failed@a    | db.1@a data@b
        sticky data            | task@a pin@b                  | db.1@a data@a data@b
        sticky data            | freed task:failed@b        | db.1@any
        sticky data            | task:failed@b task:rejected@c | db.1@b data@b
        sticky data            | damaged-slot task@b           | nothing
        sticky data            | task:no-mounts@b              | nothing
        sticky data no-compose | task:no-mounts@b              | db.1@b
        sticky                 | task@b                        | db.1@b
        sticky path            | task@b                        | db.1@b+
        sticky path            | task:assigned@b               | db.1@b
        sticky path            | task:assigned,unchecked@b     | nothing
        sticky path            | task:unchecked@b              | db.1@b+
        sticky path            | task:rejected,lacks-path@b    | nothing
        sticky data group      | task@b                        | db.1@b data@b
        sticky data group      | task:assigned@b               | nothing
        sticky data group      | task@b pin:files@c            | files@c
        sticky path            | slot@a task:failed@a          | db.1@a+
        sticky data            | task:failed@b task:pending    | db.1@b data@b
    ";

    check(table, |tx, case, _| {
        let tasks: Vec<_> = tx.all::<Task>().cloned().collect();
        let source = TaskSource::of_task(&case.service, &case.task);
        record::slot(tx, source, 1, &tasks.iter().collect::<Vec<_>>()).unwrap();
        records(tx)
    })
    .await;
}

#[tokio::test]
async fn freeing_slots_takes_only_slots_that_wait_or_are_named_and_do_not_run() {
    let table = "
        sticky |                               | db          | shop_db is not kept…
        sticky |                               | db.1        | shop_db.1 is not kept…
        sticky |                               | db.1 to c   | db.1@c
        sticky |                               | gone.1 to c | shop_gone.1 is not kept…
        sticky | damaged-slot                  | db.1        | db.1@any
        sticky | slot@a slot2@b                | db          | db.1@any db.2@any
        sticky | slot@a slot2@b task:pending@a | db to c     | db.1@c db.2@b task@c
        sticky | slot@a slot2@b task:pending@a | db.2        | db.1@a db.2@any task@a
        sticky | slot@a slot2@b task@a         | db.2        | db.1@a db.2@any
        sticky | slot@a task@a                 | db          | shop_db.1 is running…
        sticky | slot@a task@a                 | db.1        | shop_db.1 is running…
        sticky | slot@a task@a down@a          | db          | no task of shop_db waits…
        sticky | slot@a task@a down@a          | db.1 to c   | db.1@c
        sticky | slot@a task:failed@a          | db          | db.1@any
        sticky | slot@a task:pending           | db          | no task of shop_db waits…
    ";
    check(table, freed).await;
}

#[tokio::test]
async fn freeing_slots_changes_only_pins_that_nobody_else_needs() {
    let table = "
        data | slot@a db-pin@a                          | db        | db.1@any
        data | slot@a db-pin@a                          | db.1 to c | db.1@c data@c
        data | slot@a db-pin@a task:pending@a           | db        | db.1@any
        data | slot@a db-pin@b db-pin:logs@a            | db        | db.1@any data@b logs@a
        data | slot@a db-pin@a slot2@a                  | db.1      | db.1@any db.2@a data@a
        data | slot@a gone-pin@a                        | db        | db.1@any
        data | slot@a pin@a                             | db        | volume data was…
        data | slot@a app-pin@a                         | db        | volume data was…
        data | slot@a db-pin@a import:stopped@a         | db        | volume data was…
        data | slot@a db-pin@a task:foreign@a           | db        | volume data was…
        data | slot@a db-pin@a task:foreign@b           | db        | db.1@any
        data | slot@a db-pin@a task:foreign,job@a       | db        | db.1@any
        data | slot@a db-pin@a task:foreign,failed@a    | db        | db.1@any
        data | slot@a db-pin@a task:foreign,no-mounts@a | db        | db.1@any
             | gone-slot@a gone-pin@a db-pin:logs@a     | gone      | logs@a
             | gone-slot@a gone-pin@a                   | gone to c | gone.1@c data@c
    ";
    check(table, freed).await;
}

#[tokio::test]
async fn the_slots_of_a_data_group_are_freed_together() {
    let table = "
        group        |                           | db      | shop_db is not kept…
        group sticky | freed                  | db      | shop_db is not kept…
        group        |                           | db to c | app.1@c
        group        | app-slot@a task:pending@a | db      | app.1@any
        group sticky | app-slot@a damaged-slot   | db      | app.1@any db.1@any
        group        | app-pin:files@a           | db      | app.1@any
        group        | app-pin:files@a task@c    | db to c | app.1@c files@c
        group        | app-pin:files@a task@a    | db to c | shop_db.1 is running…
        group        | pin:files@a               | db to c | volume files was…
        group        | pin:files@c               | db to c | app.1@c files@c
    ";
    check(table, freed).await;
}

#[tokio::test]
async fn a_pin_takes_the_slots_along_that_depend_on_it() {
    let table = "
        data       | pin@a slot@a slot2@b app-slot@a | c | app.1@a db.1@c db.2@b data@c
        data group | pin@a slot@a app-slot@a         | c | app.1@c db.1@c data@c
                   | gone-pin@a gone-slot@a          | c | gone.1@c data@c
                   | db-pin@a slot@a                 | c | db.1@a data@c
        data path  | pin@a slot@a                    | c | db.1@c data@c
        data path  | pin@a slot@a                    |   | db.1@a+
        data       | pin@a slot@a                    |   | db.1@any
    ";
    check(table, |tx, _, to| {
        let pin = pins::get(tx, "data", "a").unwrap().unwrap();
        pins::relocate(tx, &pin, to.parse().ok()).unwrap();
        records(tx)
    })
    .await;
}

#[tokio::test]
async fn a_restored_path_takes_the_slots_of_its_service_and_group_along() {
    let table = "
        path       | slot@a slot2@b app-slot@a   | app.1@a db.1@c+ db.2@b
        path group | slot@a app-slot@a           | app.1@c db.1@c+
        data       | slot@a                      | db.1@a
        path       | slot@a app-slot@a app:path  | app.1@a db.1@c+
        path group | slot@a app-slot@a app:files | app.1@a db.1@c+
    ";
    check(table, |tx, _, _| {
        paths::saved::relocate(tx, SAVED_PATH, "a", node("c")).unwrap();
        records(tx)
    })
    .await;
}

#[tokio::test]
async fn a_pin_that_moves_expects_its_data_unless_the_volume_was_new() {
    let table = "
        data | marked-pin@a | Some(Claimed)
        data | new-pin@a    | None
    ";
    check(table, |tx, _, _| {
        let pin = pins::get(tx, "data", "a").unwrap().unwrap();
        pins::relocate(tx, &pin, Some(node("c"))).unwrap();
        format!("{:?}", pinned_data::state(&pins::get(tx, "data", "c").unwrap().unwrap()))
    })
    .await;
}

#[test]
fn a_move_does_not_mark_other_data_of_a_lower_generation_as_its_own() {
    let pinned = PinnedData { id: "a".into(), generation: 5, state: State::Raised.into() };
    for is_old in [false, true] {
        let mark = Some(DataMark { id: "b".into(), generation: 1, is_old });
        let found = FoundData { exists: true, mark, ..Default::default() };
        let other = pinned_data::in_state(&pinned, State::Other);
        assert_eq!(identity::next(Some(&pinned), &found), identity::Step::Store(other));
    }
}

#[test]
fn accepted_data_gets_an_id_before_its_node_gets_a_mark() {
    let pinned = PinnedData { generation: 5, state: State::Accepted.into(), ..Default::default() };
    for (mark, id) in [(None, ""), (Some(DataMark { id: "b".into(), ..Default::default() }), "b")] {
        let found = FoundData { exists: true, mark, ..Default::default() };
        let accepted = PinnedData { id: id.into(), ..pinned.clone() };
        assert_eq!(identity::next(Some(&pinned), &found), identity::Step::Accept(accepted));
    }
}

#[tokio::test]
async fn a_slot_remembers_the_node_whose_data_it_has_given_up() {
    let table = "
        sticky | slot@a freed slot@b | a
        sticky | slot@a freed slot@a |
    ";
    check(table, |tx, _, _| sticky_slots::get(tx, "shop_db", 1).unwrap().unwrap().left_node_id)
        .await;
}

#[tokio::test]
async fn freeing_slots_takes_at_most_200_slots_and_pins() {
    let table = "
        sticky                         | slots:200@a          | db | db.1@any…
        sticky                         | slots:201@a          | db | 201 slots are too many…
        sticky group data 200-replicas | slots:200@a          | db | app.1@any…
        sticky group data 200-replicas | slots:200@a db-pin@a | db | 200 slots are too many…
    ";
    check(table, freed).await;
}

#[tokio::test]
async fn a_pin_of_a_removed_service_goes_only_with_its_own_slot() {
    let table = "
        sticky | gone-slot@a gone-slot2@a gone-pin@a | gone.1 | gone.2@a
        sticky | gone-slot2@a gone-pin@a             | gone.2 | data@a
    ";
    check(table, freed).await;
}

#[tokio::test]
async fn a_one_off_job_binds_the_slot_of_its_service() {
    let table = "
        sticky data path |  | db.1@a+ data@a
        data             |  | nothing
    ";
    check(table, |tx, case, _| {
        let spec = one_off::run(case.service.spec.as_ref().unwrap(), "1", &Default::default());
        let job = Service { id: "job".into(), spec: Some(spec), ..Default::default() };
        record::assignment(tx, &job, &pending_task(&job), node("a")).unwrap();
        records(tx)
    })
    .await;
}
