//! A secret driver through a takeover, an outage and the way back.

use serde_json::Value;
use skep_test_storage::GET_SECRET;
use tonic::Status;

use super::*;

fn wait_for_tasks(machine: &Machine, count: usize) -> Vec<String> {
    let running = || Some(containers(machine, "db")).filter(|all| all.len() == count);
    let running = eventually("the tasks", || running().ok_or("too few run"));
    running.iter().for_each(|container| check_secret(machine, container));
    wait_for_text(machine, Machine::docker, "service ls", &format!("{count}/{count}"));
    running
}

#[tokio::test(flavor = "multi_thread")]
async fn each_task_gets_its_value_through_takeover_and_undo() {
    let Some((machines, storage)) = start(1, &[("vault", plugin::SECRETS)]).await else { return };
    let machine = &*machines[0];
    init_stock(machine);
    machine.start_skepd(&[]);
    run(machine, Machine::engine_docker, "secret create --driver=vault --label=path=shop key");
    let options = "--secret=key --label=tier=db --hostname=db --publish=mode=host,target=80";
    create_db(machine, Machine::engine_docker, options);
    let first = wait_for_tasks(machine, 1);
    machine.skep(&["takeover", "run", "--yes"]).unwrap();
    wait_for_text(machine, Machine::docker, "secret create --driver=other new", "not installed");

    storage.state().errors.insert(GET_SECRET, Status::unknown("it is sealed"));
    run(machine, Machine::docker, "service scale --detach db=2");
    wait_for_text(machine, Machine::skep, "service explain db", "plugin vault: it is sealed");
    storage.state().errors.clear();
    let both = wait_for_tasks(machine, 2);
    let requests = storage.state().secret_requests.clone();
    let without_task = |request: Option<&Value>| {
        let mut request = request.unwrap().clone();
        assert!(request["TaskID"].take().is_string() && request["TaskName"].take().is_string());
        request
    };
    assert_eq!(without_task(requests.last()), without_task(requests.first()), "as from stock");

    machine.kill_skepd();
    machine.start_skepd(&[]);
    run(machine, Machine::docker, "service scale --detach db=3");
    wait_for_tasks(machine, 3);
    assert_eq!(storage.state().secret_requests.len(), requests.len() + 1);
    assert!(!std::fs::read_to_string(machine.skepd_log()).unwrap().contains("value-of"));

    machine.skep(&["takeover", "undo", "--yes"]).unwrap();
    run(machine, Machine::engine_docker, "service scale --detach db=4");
    let all = wait_for_tasks(machine, 4);
    assert!(first.iter().chain(&both).all(|container| all.contains(container)));
}
