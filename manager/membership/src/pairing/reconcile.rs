//! Keeps the labels of pairs and the form of role constraints up to date.
//!
//! The role manager runs this before it changes a role. The order of the writes is such that a
//! manager that does not know pairs can become the leader after any of them without stopping a
//! task.

use skep_objects::{node::is_engine, task};
use skep_proto::{
    pairing::{is_managers_engine, partner_id},
    role_constraint::Form,
    swarmkit::{Node, Service, Task, TaskState},
};
use skep_store::{By, Change, Commit, Event, Object, Store, StoreError, Tables, Tx, UpdateError};
use skep_work::Activity;

use super::labels;

type Written = Result<(), UpdateError<StoreError>>;

/// Tracks whether anything needs to be written.
pub struct Reconciler {
    /// The form of the stored constraints. `None` while a pass is due.
    form: Option<Form>,
}

impl Reconciler {
    /// Starts with a pass due.
    pub fn new() -> Reconciler {
        Reconciler { form: None }
    }

    /// Notes the changes of nodes and services in a commit.
    pub fn observe(&mut self, commit: &Commit) {
        self.form.take_if(|form| {
            commit.events.iter().any(|event| match event {
                Event::Node(change) => affects_labels(change),
                Event::Service(change) => change.new.iter().any(|new| form.changes_service(new)),
                _ => false,
            })
        });
    }

    /// Makes a pass if one is due. Returns false if it has to be retried.
    pub async fn run(&mut self, store: &Store) -> bool {
        if self.form.is_none() {
            match reconcile(store).await {
                Ok(form) => {
                    Activity::Pairing.succeeded();
                    self.form = Some(form);
                }
                Err(error) => {
                    tracing::warn!(failing = Activity::Pairing.id(), %error, "updating paired nodes failed; retrying")
                }
            }
        }
        self.form.is_some()
    }
}

/// Returns whether a node's change requires a pass. A pass visits all nodes, so changes of workers
/// cause none, unless half of a pair is removed.
fn affects_labels(change: &Change<Node>) -> bool {
    let is_manager = |node: &Node| labels::is_or_becomes_manager(node) || is_managers_engine(node);
    match (change.old.as_deref(), change.new.as_deref()) {
        (Some(old), Some(new)) => {
            (is_manager(old) || is_manager(new))
                && (old.role, &old.spec, is_engine(old)) != (new.role, &new.spec, is_engine(new))
        }
        (old, new) => old.or(new).is_some_and(|n| is_manager(n) || partner_id(n).is_some()),
    }
}

async fn reconcile(store: &Store) -> Result<Form, UpdateError<StoreError>> {
    write_each(store, labels::has_stale_pair_labels, labels::update_pair).await?;
    let form = labels::constraint_form(&store.view());
    // The labels must exist for as long as any constraint names them. So constraints are translated
    // before the labels are removed, and after they are added.
    if form == Form::Role {
        translate_services(store, form).await?;
    }
    let is_stale = |_: &Tables, node: &Node| labels::has_stale_constraint_labels(node, form);
    write_each(store, is_stale, |tx, id| labels::update_for_constraints(tx, id, form)).await?;
    if form == Form::Label {
        translate_services(store, form).await?;
    }
    Ok(form)
}

/// Rewrites the role constraints of services and their unassigned tasks in this form. The versions
/// of the specs stay the same, so no task becomes outdated.
async fn translate_services(store: &Store, form: Form) -> Written {
    let services = select(store, |_, service: &Service| form.changes_service(service));
    let translate =
        |tx: &mut Tx, id: &str| modify(tx, id, |service| form.apply_to_service(service));
    write(store, &services, translate).await?;
    // Schedulers read the constraints of the task.
    let unassigned: Vec<String> = {
        let view = store.view();
        let services = services.iter().filter_map(|id| id.parse().ok());
        let tasks = services.flat_map(|service| view.find::<Task>(By::Service(service)));
        let tasks = tasks.filter(|task| is_unassigned(task));
        tasks.map(|task| task.id.clone()).collect()
    };
    write(store, &unassigned, |tx, id| modify(tx, id, |task| translate_task(task, form))).await
}

fn is_unassigned(task: &Task) -> bool {
    task::state(task) < TaskState::Assigned as i32
}

/// Rewrites a task's role constraints, unless the task was assigned since it was selected. The spec
/// of an assigned task must not change.
fn translate_task(task: &mut Task, form: Form) {
    if is_unassigned(task)
        && let Some(spec) = &mut task.spec
    {
        form.apply_to_task(spec);
    }
}

fn modify<T: Object>(tx: &mut Tx, id: &str, change: impl Fn(&mut T)) -> Result<(), StoreError> {
    let Some(stored) = tx.get_text::<T>(id) else { return Ok(()) };
    let mut object = T::clone(stored);
    change(&mut object);
    tx.update(object).map(drop)
}

async fn write_each(
    store: &Store,
    is_stale: impl Fn(&Tables, &Node) -> bool,
    update: impl Fn(&mut Tx, &str) -> Result<(), StoreError>,
) -> Written {
    write(store, &select(store, is_stale), update).await
}

fn select<T: Object>(store: &Store, is_selected: impl Fn(&Tables, &T) -> bool) -> Vec<String> {
    let view = store.view();
    let selected = view.all::<T>().filter(|object| is_selected(&view, object));
    selected.map(|object| object.id().to_owned()).collect()
}

async fn write(
    store: &Store,
    ids: &[String],
    update: impl Fn(&mut Tx, &str) -> Result<(), StoreError>,
) -> Written {
    store.batch_of_any_size(ids, |tx, id| update(tx, id)).await.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Placement, TaskSpec, TaskStatus};

    use super::*;

    #[test]
    fn a_task_that_was_assigned_meanwhile_keeps_its_spec() {
        for (state, is_changed) in [(TaskState::Pending, true), (TaskState::Assigned, false)] {
            let constraints = vec!["node.role==manager".to_owned()];
            let placement = Some(Placement { constraints, ..Default::default() });
            let before = Task {
                spec: Some(TaskSpec { placement, ..Default::default() }.into()),
                status: Some(TaskStatus { state: state.into(), ..Default::default() }),
                ..Default::default()
            };
            let mut after = before.clone();
            translate_task(&mut after, Form::Label);
            assert_eq!(after != before, is_changed, "{state:?}");
        }
    }
}
