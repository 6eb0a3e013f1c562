//! Builds the display names of tasks.

use std::collections::{BTreeMap, BTreeSet};

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored},
};
use skep_proto::swarmkit::{Node, Service, Task};

/// For more IDs than these, it is quicker to list all objects of their kind.
const IDS_MAX: usize = 100;

/// Names of services and nodes by id.
#[derive(Clone, Debug, Default)]
pub struct Names(BTreeMap<String, String>);

impl Names {
    /// Fetches the names of all services and nodes.
    pub async fn all(connection: &Connection) -> Result<Names, Failure> {
        let mut names = Names::default();
        names.fetch::<Service>(connection, Vec::new()).await?;
        names.fetch::<Node>(connection, Vec::new()).await?;
        Ok(names)
    }

    /// Fetches the names of the services and nodes of these tasks.
    pub async fn of_tasks(connection: &Connection, tasks: &[Task]) -> Result<Names, Failure> {
        let mut names = Names::default();
        names.add(connection, tasks).await?;
        Ok(names)
    }

    /// Fetches the names for these tasks that are not known yet.
    pub async fn add(&mut self, connection: &Connection, tasks: &[Task]) -> Result<(), Failure> {
        self.add_ids::<Service>(connection, tasks.iter().map(|task| &task.service_id)).await?;
        self.add_ids::<Node>(connection, tasks.iter().map(|task| &task.node_id)).await
    }

    async fn add_ids<S: Stored>(
        &mut self,
        connection: &Connection,
        ids: impl Iterator<Item = &String>,
    ) -> Result<(), Failure> {
        let ids = BTreeSet::from_iter(ids.filter(|id| !id.is_empty() && !self.0.contains_key(*id)));
        if ids.is_empty() {
            return Ok(());
        }
        // An object that is gone keeps its ID as its name, and is not asked for again.
        self.0.extend(ids.iter().map(|id| ((*id).clone(), (*id).clone())));
        let is_few = ids.len() <= IDS_MAX;
        self.fetch::<S>(connection, ids.into_iter().filter(|_| is_few).cloned().collect()).await
    }

    /// Without IDs, it fetches all.
    async fn fetch<S: Stored>(
        &mut self,
        connection: &Connection,
        id_prefixes: Vec<String>,
    ) -> Result<(), Failure> {
        let found = S::list(connection, Selection { id_prefixes, ..Selection::default() }).await;
        let found = found.map_err(Failure::call(format!("list {}s", S::NOUN)))?;
        let named = found.iter().filter(|object| !object.name().is_empty());
        self.0.extend(named.map(|object| (object.id().to_owned(), object.name().to_owned())));
        Ok(())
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
