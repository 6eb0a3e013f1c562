//! Reports of a manager whose engine resolves no names.

use std::sync::Arc;

use skep_proto::{
    ids::{NodeId, TaskId},
    pairing::{ENGINE_LABEL, labels_mut},
    skep::DiagnosisReportRequest,
    swarmkit::{Driver, NetworkAttachment, TaskSpec, TaskStatus, task_spec::Runtime},
};
use skep_store::{Store, solo::lead_alone};

use super::*;
use crate::testing::{FakeEngine, LOCALHOST, Machine};

fn task(state: TaskState, desired_state: TaskState) -> Task {
    let driver_state = Some(Driver { name: "overlay".into(), ..Default::default() });
    let network = Some(Network { driver_state, ..Default::default() }.into());
    Task {
        id: TaskId::random(&mut rand::rng()).to_string(),
        status: Some(TaskStatus { state: state.into(), ..Default::default() }),
        desired_state: desired_state.into(),
        networks: vec![NetworkAttachment { network, ..Default::default() }],
        ..Default::default()
    }
}

/// Puts `tasks` on a manager's engine, and returns those that its report lists as having no name.
async fn unnamed_tasks(tasks: &[Task], task_names: bool) -> Vec<String> {
    let (_machine, node) = Machine::manager_at(LOCALHOST).await;
    let mut reporter = node.manager().unwrap().diagnosis().reporter.clone();
    reporter.engine.set(Arc::new(FakeEngine::default()));

    // The leader would clean up tasks without a service in its own store.
    let store = Store::system();
    let _solo = lead_alone(&store);
    let engine_id = NodeId::random(&mut rand::rng()).to_string();
    let mut daemon = Node { id: reporter.node_id(), ..Default::default() };
    labels_mut(&mut daemon).insert(ENGINE_LABEL.into(), engine_id.clone());
    let created = store.update(|tx| {
        for task in tasks {
            tx.create(Task { node_id: engine_id.clone(), ..task.clone() })?;
        }
        tx.create(daemon.clone())
    });
    created.await.unwrap();
    reporter.manager.as_mut().unwrap().store = store.clone();
    reporter
        .report(&DiagnosisReportRequest { task_names, ..Default::default() })
        .await
        .unnamed_tasks
}

#[tokio::test]
async fn only_a_task_that_runs_and_is_to_stay_must_have_a_name() {
    use TaskState::{Running, Shutdown, Starting};
    let runtime = Some(Runtime::Attachment(Default::default()));
    let spec = Some(TaskSpec { runtime, ..Default::default() }.into());
    let attachment = Task { spec, ..task(Running, Running) };
    let tasks =
        [task(Running, Running), task(Starting, Running), task(Running, Shutdown), attachment];
    assert_eq!(unnamed_tasks(&tasks, true).await, [tasks[0].id.as_str()]);
}

#[tokio::test]
async fn names_are_checked_only_on_request() {
    assert!(unnamed_tasks(&[task(TaskState::Running, TaskState::Running)], false).await.is_empty());
}
