//! Builds the display names of tasks.

use std::collections::BTreeMap;

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored},
};
use skep_proto::swarmkit::{Node, Service, Task};

/// Names of services and nodes by id.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Fetches the names of all services and nodes.
    pub async fn all(connection: &Connection) -> Result<Names, Failure> {
        let services = Service::list(connection, Selection::default()).await;
        let services = services.map_err(Failure::call("list services"))?;
        let nodes = Node::list(connection, Selection::default()).await;
        let nodes = nodes.map_err(Failure::call("list nodes"))?;
        let services = services.iter().map(|s| (s.id.clone(), s.name().to_owned()));
        let nodes = nodes.iter().map(|n| (n.id.clone(), n.name().to_owned()));
        Ok(Names(services.chain(nodes).filter(|(_, name)| !name.is_empty()).collect()))
    }

    /// Returns the name of the object with this ID, or the ID itself if the name is unknown.
    pub fn of<'n>(&'n self, id: &'n str) -> &'n str {
        self.0.get(id).map_or(id, String::as_str)
    }
}

/// Returns the name of a task: `web.1`, or `web.NODE-ID` for a task of a global service.
pub fn name(task: &Task, names: &Names) -> String {
    let service = match task.service_id.as_str() {
        "" => task.id.as_str(),
        id => names.of(id),
    };
    let slot = if task.slot > 0 { task.slot.to_string() } else { task.node_id.clone() };
    if slot.is_empty() { service.to_owned() } else { format!("{service}.{slot}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_named_by_its_slot_where_it_has_one_and_else_by_its_node() {
        let name = |slot: u64, node_id: &str| {
            let (service_id, node_id) = ("job".to_owned(), node_id.to_owned());
            name(&Task { service_id, node_id, slot, ..Task::default() }, &Names::default())
        };
        assert_eq!(name(2, "n1"), "job.2");
        // The slots of a replicated job begin with 0, which is no slot to whoever lists tasks:
        // Docker's names too.
        assert_eq!(name(0, "n1"), "job.n1");
        assert_eq!(name(0, ""), "job");
    }
}
