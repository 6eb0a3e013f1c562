//! Where a line of a log comes from: `web.1.abcdefghijkl@worker-1    | `.

use std::collections::HashMap;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::short_id,
};
use skep_ctl_operations::task::{self, Names};
use skep_proto::swarmkit::{LogMessage, Task, list_tasks_request::Filters};

/// The format of the label before each log line.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    /// Whether the label has the task's ID.
    pub with_ids: bool,
    /// Whether IDs are shown in full.
    pub whole_ids: bool,
    /// Names instead of ids of services and nodes.
    pub resolved: bool,
}

/// The labels of the tasks of some services.
pub struct Labels {
    connection: Connection,
    style: Style,
    names: Names,
    by_task: HashMap<String, String>,
    width: usize,
}

impl Labels {
    /// Labels for the tasks that there are; others are asked for when they write.
    pub async fn new(
        connection: &Connection,
        service_ids: Vec<String>,
        style: Style,
    ) -> Result<Labels, Failure> {
        let filters = Filters { service_ids, ..Filters::default() };
        let tasks = task::list(connection, filters).await?;
        let names = if style.resolved {
            Names::of_tasks(connection, &tasks).await?
        } else {
            Names::default()
        };
        let mut labels = Labels {
            connection: connection.clone(),
            style,
            names,
            by_task: HashMap::new(),
            width: 0,
        };
        tasks.iter().filter(|task| !task.node_id.is_empty()).for_each(|task| labels.learn(task));
        Ok(labels)
    }

    /// Returns the label that says which task and node a log line comes from.
    pub async fn of(&mut self, message: &LogMessage) -> String {
        let context = message.context.clone().unwrap_or_default();
        if !self.by_task.contains_key(&context.task_id) {
            // One that cannot be found any more is still told from others by its id.
            let found = task::resolve(&self.connection, &context.task_id).await.ok().flatten();
            let task = found.filter(|task| task.id == context.task_id).unwrap_or_else(|| Task {
                id: context.task_id.clone(),
                service_id: context.service_id.clone(),
                node_id: context.node_id.clone(),
                ..Task::default()
            });
            if self.style.resolved {
                // If this fails, the label has IDs.
                let _ = self.names.add(&self.connection, std::slice::from_ref(&task)).await;
            }
            self.learn(&task);
        }
        let label = self.by_task.get(&context.task_id).map(String::as_str).unwrap_or_default();
        format!("{label:width$}    | ", width = self.width)
    }

    /// A text of the managers with names for ids.
    pub fn with_names(&self, text: &str) -> String {
        let named = |word: &str| match word.strip_suffix(',') {
            Some(id) => format!("{},", self.names.of(id)),
            None => self.names.of(word).to_owned(),
        };
        one_line(&text.split(' ').map(named).collect::<Vec<_>>().join(" "))
    }

    fn learn(&mut self, task: &Task) {
        let mut label = task::name(task, &self.names);
        if self.style.with_ids {
            let id = if self.style.whole_ids { &task.id } else { short_id(&task.id) };
            label = format!("{label}.{id}");
        }
        let label = one_line(&format!("{label}@{}", self.names.of(&task.node_id)));
        self.width = self.width.max(label.chars().count());
        self.by_task.insert(task.id.clone(), label);
    }
}
