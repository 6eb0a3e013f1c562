//! The dependencies of a service: `depends_on`.

use super::stack::Stack;
use crate::{Error, forms::Entry, tree::Value};

/// A service that another one waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The name of the service in the swarm.
    pub service: String,
    pub condition: Condition,
    /// If false, the dependent service starts even if this one fails.
    pub required: bool,
    /// Whether the dependent service restarts when a deployment replaces the tasks of this one.
    pub restart: bool,
}

impl Dependency {
    /// A dependency that must be met, and that restarts nothing.
    pub fn required(service: String, condition: Condition) -> Dependency {
        Dependency { service, condition, required: true, restart: false }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The service's tasks are running.
    #[default]
    Started,
    /// The service's tasks run, and their health checks pass.
    Healthy,
    /// The service's tasks have ended without an error.
    Completed,
}

/// Reads the dependencies of a service. Optional ones that do not exist are omitted.
pub fn of(stack: &Stack, service: &Entry) -> Result<Vec<Dependency>, Error> {
    let Some(dependencies) = service.get("depends_on") else { return Ok(Vec::new()) };
    let exists = |name: &str| {
        stack.root.get("services").is_some_and(|services| services.node.get(name).is_some())
    };
    let mut all = Vec::new();
    if let Value::Map(_) = dependencies.node.value {
        for (name, entry) in dependencies.entries()?.filter(|(name, _)| exists(name)) {
            all.push(Dependency {
                service: stack.service_name(name),
                condition: entry.read_or_default("condition", condition)?,
                required: entry.read("required", Entry::boolean)?.unwrap_or(true),
                restart: entry.read_or_default("restart", Entry::boolean)?,
            });
        }
    } else {
        for name in dependencies.texts()?.iter().filter(|name| exists(name)) {
            all.push(Dependency::required(stack.service_name(name), Condition::Started));
        }
    }
    Ok(all)
}

fn condition(entry: &Entry) -> Result<Condition, Error> {
    let words = ["service_started", "service_healthy", "service_completed_successfully"];
    Ok(match entry.word(&words)? {
        "service_healthy" => Condition::Healthy,
        "service_completed_successfully" => Condition::Completed,
        _ => Condition::Started,
    })
}
