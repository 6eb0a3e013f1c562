//! `--filter` of the listings of tasks. Values of one key are alternatives; keys narrow each other
//! down.

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::Stored as _,
    resolve::{resolve, resolve_node},
};
use skep_docker_json::words;
use skep_input::InvalidValue;
use skep_proto::{
    ids::matches_prefix,
    swarmkit::{Node, Service, Task, TaskState, list_tasks_request::Filters},
};

use super::names::{Names, name};

/// Selects the tasks that a listing shows.
#[derive(Debug, Default)]
pub struct TaskFilter {
    /// The filters that the managers apply.
    pub asked: Filters,
    /// Beginnings of names such as `web.1`, which are put together here.
    names: Vec<String>,
    /// States that tasks are in, which the managers have no filter for.
    states: Vec<TaskState>,
    /// IDs. The managers would take them as alternatives to those that the command asks for.
    nodes: Vec<String>,
    services: Vec<String>,
}

impl TaskFilter {
    /// Parses the `--filter` options, and adds them to the filters that the command itself has
    /// `asked` for.
    pub async fn new(
        connection: &Connection,
        mut asked: Filters,
        given: &[String],
    ) -> Result<TaskFilter, Failure> {
        let (mut names, mut states) = (Vec::new(), Vec::new());
        let (mut nodes, mut services) = (Vec::new(), Vec::new());
        for filter in given {
            let refused = |why: InvalidValue| Failure::Usage(format!("--filter {filter}: {why}"));
            let (key, value) = filter
                .split_once('=')
                .ok_or_else(|| refused(InvalidValue::new("write KEY=VALUE")))?;
            match key {
                "id" => asked.id_prefixes.push(value.into()),
                "name" => names.push(value.into()),
                "node" => {
                    let node: Node = resolve_node(connection, value).await?;
                    nodes.push(node.id);
                }
                "service" => {
                    let service: Service = resolve(connection, value).await?;
                    services.push(service.id().to_owned());
                }
                "desired-state" => asked.desired_states.push(state(value).map_err(refused)?.into()),
                "state" => states.push(state(value).map_err(refused)?),
                _ => {
                    let keys = "the keys are id, name, node, service, desired-state and state";
                    return Err(refused(InvalidValue::new(keys)));
                }
            }
        }

        // The managers can filter by these IDs only if the command asks for none of its own.
        for (asked, given) in [(&mut asked.node_ids, &nodes), (&mut asked.service_ids, &services)] {
            if asked.is_empty() {
                asked.clone_from(given);
            }
        }
        Ok(TaskFilter { asked, names, states, nodes, services })
    }

    /// Returns whether the task matches the filters that the client applies itself, because the
    /// managers did not: state, node, service and name prefix.
    pub fn admits(&self, task: &Task, known: &Names) -> bool {
        let state = task.status.as_ref().map(|s| s.state()).unwrap_or_default();
        (self.states.is_empty() || self.states.contains(&state))
            && (self.nodes.is_empty() || self.nodes.contains(&task.node_id))
            && (self.services.is_empty() || self.services.contains(&task.service_id))
            && (self.names.is_empty()
                || self.names.iter().any(|n| matches_prefix(&name(task, known), n)))
    }
}

fn state(word: &str) -> Result<TaskState, InvalidValue> {
    const ALL: [TaskState; 14] = [
        TaskState::New,
        TaskState::Pending,
        TaskState::Assigned,
        TaskState::Accepted,
        TaskState::Preparing,
        TaskState::Ready,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Complete,
        TaskState::Shutdown,
        TaskState::Failed,
        TaskState::Rejected,
        TaskState::Remove,
        TaskState::Orphaned,
    ];
    let found = ALL.into_iter().find(|state| words::task_state(*state) == word.to_lowercase());
    found.ok_or_else(|| {
        InvalidValue::new(format!("the states are {}", ALL.map(words::task_state).join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_known_by_their_words() {
        assert_eq!(state("running"), Ok(TaskState::Running));
        assert_eq!(state("Orphaned"), Ok(TaskState::Orphaned));
        assert!(state("up").unwrap_err().to_string().starts_with("the states are new, pending"));
    }
}
