//! How tasks, nodes and operations change where a task may start.

use skep_objects::service::one_off;

use super::*;

fn admitted_on_a(tx: &mut Tx, case: &Case, _: &str) -> String {
    let admission = admit(tx, &case.service, &case.task, node("a"), at(0));
    admission.map_or_else(variant, |admission| format!("{admission:?}"))
}

fn node_of(tx: &Tx, service: &Service, task: &Task) -> String {
    match locate(tx, Subject::Task(service, task)) {
        Ok(node) => node.map_or("any".into(), |node| node.to_string()),
        Err(wait) => variant(wait),
    }
}

fn located(tx: &mut Tx, case: &Case, _: &str) -> String {
    node_of(tx, &case.service, &case.task)
}

#[tokio::test]
async fn a_volume_without_its_data_admits_only_the_job_that_restores_it() {
    let table = "
        job data stops-users manual                | empty-pin@a own-lock@a  | Ask(Volumes)
        job data stops-users manual                | empty-pin@a             | InUse
        job data stops-users manual                | raised-pin@a own-lock@a | WrongData
        job data stops-users                       | empty-pin@a own-lock@a  | WrongData
        job data manual                            | empty-pin@a             | WrongData
        job data read-only logs stops-users manual | empty-pin@a own-lock@a  | WrongData
        data                                       | pin@a restored-swarm    | WrongData
    ";
    check(table, admitted_on_a).await;
}

#[tokio::test]
async fn only_a_node_that_can_tell_is_asked_and_only_a_pin_makes_a_copy_outdated() {
    let table = "
        data        | pin@a skepd@a               | Ask(Volumes)
        path        | simulated@a                 | Assign
        data        | old-copy@a                  | Assign
        data        | old-copy@a pin@a            | Assign
        global data | old-copy@a pin@b assigned@a | Assign
        group       | app:group,path              | Ask(Paths)
        group       | app:group,path task@a       | Assign
    ";
    check(table, admitted_on_a).await;
}

#[tokio::test]
async fn no_task_starts_on_a_host_path_that_an_operation_needs() {
    let table = "
        path       | snapshot:preparing@a | Ask(Paths)
        path       | snapshot:stopping@a  | Locked
        path       | snapshot:stopped@a   | Locked
        path       | snapshot:stopped@b   | Ask(Paths)
        path       | snapshot:starting@a  | Ask(Paths)
        path       | import:preparing@a   | Locked
        path       | import:in-use@a      | Ask(Paths)
        other-path | snapshot:stopped@a   | Ask(Paths)
        socket     | snapshot:stopped@a   | Ask(Paths)
    ";
    check(table, admitted_on_a).await;
}

#[tokio::test]
async fn a_slot_keeps_its_copy_and_a_new_slot_gets_the_next_one() {
    let table = "
        data              | pin@b pin@c second         | c
        data              | pin@b pin@c task:failed@c  | c
        data not-b        | pin@b pin@c                | c
        data not-b        | pin@b                      | b
        data              | pin@b damaged-slot         | b
        data              | replica-pin@b              | b
        data              | gone-pin@b second          | b
        sticky data       | gone-pin@b                 | b
        sticky data       | gone-pin@b second          | any
        sticky data       | app-pin@b second           | b
        sticky data       | pin@b second               | b
        sticky data       | slot@b                     | b
        sticky data       | slot@b label@c             | c
        sticky data       | slot@b pin@b pin@c label@c | c
        sticky data not-b | copy@b copy@c              | c
    ";
    check(table, located).await;
}

#[tokio::test]
async fn a_job_for_existing_data_never_gets_a_new_volume() {
    let table = "
        job data read-only backup | copy@b        | b
        job data read-only backup | copy@b pin@c  | c
        job data read-only backup | copy@b copy@c | NotPinned
        job data read-only backup |               | NotPinned
        job data read-only        |               | any
        job data backup           |               | any
        job data stops-users      | copy@b        | b
        job data stops-users      |               | NotPinned
        job data read-only backup | pin@c         | c
    ";
    check(table, located).await;
}

#[tokio::test]
async fn only_a_replica_with_data_waits_for_a_machine_that_reboots() {
    let table = "
        data            | task@b rebooting@b               | b
        data            | task:pending@b rebooting@b       | b
        data            | task@b                           | any
        data            | task:failed@b task@c rebooting@b | any
        data not-sticky | task@b rebooting@b               | any
        data job        | task@b rebooting@b               | any
                        | task@b rebooting@b               | any
    ";
    check(table, located).await;
}

#[tokio::test]
async fn a_task_that_would_return_to_its_node_is_not_moved() {
    let table = "
        data        | assigned@b                   | moves
        data        | assigned@b pin@b             | stays
        data        | assigned@b rebooting@b       | stays
        sticky      | assigned@b                   | stays
        group       | assigned@b                   | stays
                    | assigned@b rebooting@b       | moves
        data global | assigned@b pin@b rebooting@b | moves
    ";
    check(table, |tx, case, _| {
        if stays_on_node(tx, &case.task) { "stays" } else { "moves" }.into()
    })
    .await;
}

#[tokio::test]
async fn a_group_without_pins_follows_the_tasks_that_stay() {
    let table = "
        group                       | task@b                              | b
        group                       | task:replaced@b task@c              | c
        group                       | task@b down@b                       | any
        group                       | task@b drained@b                    | any
        group                       | task:no-group@b                     | any
        group data                  | task:no-group@b                     | b
        group                       | task:complete@b                     | any
        group                       | task:job,complete@b                 | b
        group                       | task:job,failed@b                   | any
        group sticky                | task:job,complete@b freed        | any
        group data                  | copy@b copy@c task@c                | c
        group data                  | copy@b copy@c task:failed@c         | Group
        group data                  | copy@b copy@c task:no-mounts@c      | Group
        group data                  | copy@b task@c                       | b
        group data not-b            | copy@b copy@c                       | c
        group sticky data           | freed pin@b copy:files@c         | Group
        group sticky path read-only | slot@b pin:files@c                  | c
        group                       | app:files pin:files@b               | any
        group                       | app:group,files copy:files@b        | any
        group sticky                | slot2@b                             | any
        group data                  | pin@b copy@c                        | b
        group sticky path read-only | slot@b app:sticky,group,path task@c | c
    ";
    check(table, located).await;
}

#[tokio::test]
async fn services_become_a_group_only_if_no_task_uses_their_data_elsewhere() {
    let table = "
        group data           | pin:files@b task@b                                   | allowed
        group data           | pin:files@b task@c                                   | refused
        group data           | pin:files@b task:replaced@c                          | allowed
        group data           | pin:files@b task:pending@c                           | allowed
        group path           | pin:files@b task@c                                   | refused
        group path read-only | pin:files@b task@c                                   | allowed
        group data           | app:group task@b task@c                              | allowed
        group data           | task@b task@c                                        | refused
        group path read-only | app:sticky,group,files,other-path pin:files@b task@c | allowed
    ";
    check(table, |tx, case, _| {
        let members = Members::of_service(tx, &case.service).unwrap();
        members.check(tx).map_or("refused", |()| "allowed").into()
    })
    .await;
}

#[tokio::test]
async fn a_one_off_job_runs_where_its_service_has_its_files() {
    let table = "
        sticky         | slot@b                     | b
                       | task@b                     | any
        data           | task@b task:failed@c       | b
        data           | task@b down@b              | any
        data           | task@b drained@b           | any
        data not-b     | task@b                     | any
        data           | copy@b                     | b
        path read-only | task@b                     | b
        path           | task:rejected,lacks-path@b | any
        path           | task:no-mounts@b           | any
    ";
    check(table, |tx, case, _| {
        let spec = one_off::run(case.service.spec.as_ref().unwrap(), "1", &Default::default());
        let job = Service { id: "run".into(), spec: Some(spec), ..Default::default() };
        node_of(tx, &job, &pending_task(&job))
    })
    .await;
}

#[tokio::test]
async fn a_command_means_the_copy_that_is_pinned_or_else_in_use() {
    let table = "
        data        | pin@a replica-pin@b task@c | b
        data        | copy@a task@c              | c
        data        | copy@a task:replaced@c     | a
        data        | copy@a task:pending@c      | a
        data        | copy@a task:no-mounts@c    | a
        data global | copy@a task@c              | a
    ";
    check(table, |tx, _, _| {
        let hosts = existing::hosts(tx, "data", |pin| pin.slot == 2).unwrap();
        hosts.into_iter().map(|host| host.id).collect()
    })
    .await;
}

#[tokio::test]
async fn a_service_keeps_its_nodes_only_if_something_binds_it() {
    let table = "
        sticky |                     | true
        path   |                     | true
        data   | pin@b task@b        | true
        data   | pin@b task:failed@b | false
        data   | task@b              | false
    ";
    check(table, |tx, case, _| keeps_its_nodes(tx, &case.service).to_string()).await;
}
