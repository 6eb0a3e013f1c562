//! Which tasks a selector means, and whether a message may come from the node that sent it. Pure.

use std::collections::BTreeSet;

use skep_proto::{
    ids::{NodeId, ServiceId, TaskId},
    swarmkit::{LogContext, LogSelector, Node, Task, TaskState, node_status::State},
};
use skep_store::{By, Tables};
use tonic::Status;

use super::sources::Presence;

/// Maximum number of services, nodes and tasks in a selector: more than anybody types, and few
/// enough to check at every change of a task.
pub const SELECTOR_IDS_MAX: usize = 1_000;

/// A selector with ids that can be ids.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The services whose tasks are all selected.
    pub services: BTreeSet<ServiceId>,
    /// The nodes whose tasks are all selected.
    pub nodes: BTreeSet<NodeId>,
    /// The tasks that are selected individually.
    pub tasks: BTreeSet<TaskId>,
}

/// Where the logs of a selection are.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The nodes that have tasks of it.
    pub nodes: BTreeSet<NodeId>,
    /// Tasks that are wanted and have no node.
    pub unscheduled: BTreeSet<TaskId>,
}

impl Selection {
    /// Validates a selector.
    pub fn of(selector: Option<&LogSelector>) -> Result<Selection, Status> {
        let Some(selector) = selector else {
            return Err(Status::invalid_argument("log selector must be provided"));
        };
        let LogSelector { service_ids, node_ids, task_ids } = selector;
        let count = service_ids.len() + node_ids.len() + task_ids.len();
        if count == 0 {
            return Err(Status::invalid_argument("log selector must not be empty"));
        }
        if count > SELECTOR_IDS_MAX {
            return Err(Status::invalid_argument(format!(
                "log selector names {count} services, nodes and tasks: ask for {SELECTOR_IDS_MAX} at most"
            )));
        }

        let invalid = |error: skep_proto::ids::InvalidId| {
            Status::invalid_argument(format!("log selector: {error}"))
        };
        Ok(Selection {
            services: service_ids
                .iter()
                .map(|id| id.parse())
                .collect::<Result<_, _>>()
                .map_err(invalid)?,
            nodes: node_ids
                .iter()
                .map(|id| id.parse())
                .collect::<Result<_, _>>()
                .map_err(invalid)?,
            tasks: task_ids
                .iter()
                .map(|id| id.parse())
                .collect::<Result<_, _>>()
                .map_err(invalid)?,
        })
    }

    /// Returns whether the task is selected, by its own ID, its service or its node.
    pub fn includes(&self, task: &Task) -> bool {
        let among =
            |ids: &BTreeSet<ServiceId>| task.service_id.parse().is_ok_and(|id| ids.contains(&id));
        among(&self.services)
            || task.id.parse().is_ok_and(|id| self.tasks.contains(&id))
            || task.node_id.parse().is_ok_and(|id| self.nodes.contains(&id))
    }

    /// Finds the nodes that have the selected logs now.
    pub fn found(&self, tables: &Tables) -> Found {
        let mut found = Found { nodes: self.nodes.clone(), unscheduled: BTreeSet::new() };
        let of_services = self.services.iter().flat_map(|id| tables.find::<Task>(By::Service(*id)));
        let of_services = of_services.filter(|task| !has_left_with_its_node(tables, task));
        let by_id = self.tasks.iter().filter_map(|id| tables.get::<Task>(id));
        for task in of_services.chain(by_id) {
            if let Ok(node) = task.node_id.parse() {
                found.nodes.insert(node);
            } else if task.desired_state <= TaskState::Complete as i32
                && let Ok(id) = task.id.parse()
            {
                found.unscheduled.insert(id);
            }
        }
        found
    }

    /// A selected task on this node, preferably a wanted one. `None` if the node has none.
    pub fn representative<'t>(&self, tables: &'t Tables, node: &NodeId) -> Option<&'t Task> {
        let meant = tables.find::<Task>(By::Node(*node)).filter(|task| self.includes(task));
        meant.map(|task| &**task).min_by_key(|task| (task.desired_state, task.id.as_str()))
    }

    /// Whether the node may publish a message with this context. The message must belong to a
    /// selected task of that node. For a deleted task the node's context is trusted, but must match
    /// the selection.
    pub fn admits(
        &self,
        tables: &Tables,
        caller: &NodeId,
        context: Option<&LogContext>,
    ) -> Result<(), Status> {
        let claimed = context.map(|context| context.node_id.as_str()).unwrap_or_default();
        let context = context.filter(|_| claimed == caller.as_str()).ok_or_else(|| {
            Status::permission_denied(format!(
                "invalid NodeID: expected={caller};received={claimed:.64}"
            ))
        })?;

        let meant = match tables.get_text::<Task>(&context.task_id) {
            Some(task)
                if task.node_id != caller.as_str() || task.service_id != context.service_id =>
            {
                return Err(Status::permission_denied(format!(
                    "cannot publish logs of task {}, which is not assigned to this node or not of service {:.64}",
                    task.id, context.service_id
                )));
            }
            Some(task) => self.includes(task),
            None => self.includes_claim(context),
        };

        if meant {
            Ok(())
        } else {
            Err(Status::permission_denied(format!(
                "cannot publish logs of task {:.64}, which nobody asked for",
                context.task_id
            )))
        }
    }

    /// Returns whether the service, task or node ID in a log message's context is selected, without
    /// looking up the task.
    fn includes_claim(&self, context: &LogContext) -> bool {
        let LogContext { service_id, node_id, task_id } = context;
        service_id.parse().is_ok_and(|id| self.services.contains(&id))
            || task_id.parse().is_ok_and(|id| self.tasks.contains(&id))
            || node_id.parse().is_ok_and(|id| self.nodes.contains(&id))
    }
}

/// Decides from a node's stored state whether it can be expected to answer, although it is not
/// listening now.
pub fn presence(tables: &Tables, node: &NodeId) -> Presence {
    let state = tables
        .get::<Node>(node)
        .map(|node| node.status.as_ref().map_or(State::Unknown, |s| s.state()));
    match state {
        None | Some(State::Down) => Presence::Gone,
        Some(State::Unknown | State::Ready | State::Disconnected) => Presence::Up,
    }
}

/// Returns whether this is an old task of a removed node. Its logs are gone for good, and do not
/// count as missing.
fn has_left_with_its_node(tables: &Tables, task: &Task) -> bool {
    task.desired_state > TaskState::Running as i32
        && !task.node_id.is_empty()
        && tables.get_text::<Node>(&task.node_id).is_none()
}
