//! Parts that many tasks have in common, written once: all tasks of a service have its spec, and
//! all tasks on a network carry it.

use std::{collections::HashMap, ops::Deref, sync::Arc};

use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use skep_proto::{interned::Interned, swarmkit};

use super::{AttachedNetwork, NetworkAttachment, Task, TaskSpec};

/// A part of an object: as itself, or as the JSON that was written for another one.
#[derive(Clone, Debug)]
pub enum Shared<T> {
    Own(Box<T>),
    Json(Arc<RawValue>),
}

impl<T: Default> Default for Shared<T> {
    fn default() -> Shared<T> {
        T::default().into()
    }
}

impl<T> From<T> for Shared<T> {
    fn from(own: T) -> Shared<T> {
        Shared::Own(Box::new(own))
    }
}

impl<T: Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Shared::Own(own) => own.serialize(serializer),
            Shared::Json(json) => json.deref().serialize(serializer),
        }
    }
}

/// Parts whose JSON is kept. Users get copies of specs, which only the tasks of one page share.
const WRITTEN_MAX: usize = 4096;

/// The JSON of parts, by their addresses. It holds the parts, so no other one can get the address.
#[derive(Debug, Default)]
struct Written<M> {
    json: HashMap<usize, (Interned<M>, Arc<RawValue>)>,
}

impl<M> Written<M> {
    fn shared<'a, T: Serialize>(
        &mut self,
        message: &'a Interned<M>,
        shape: impl FnOnce(&'a M) -> T,
    ) -> Shared<T> {
        let address = std::ptr::from_ref::<M>(message).addr();
        if let Some((_, json)) = self.json.get(&address) {
            return Shared::Json(json.clone());
        }
        let own = shape(message);
        let Ok(json) = to_raw_value(&own) else { return own.into() };
        let json = Arc::<RawValue>::from(json);
        if self.json.len() == WRITTEN_MAX {
            self.json.clear();
        }
        self.json.insert(address, (message.clone(), json.clone()));
        Shared::Json(json)
    }
}

/// Makes the shapes of a list of tasks.
#[derive(Debug)]
pub struct TaskShapes {
    minor: u32,
    specs: Written<swarmkit::TaskSpec>,
    networks: Written<swarmkit::Network>,
}

impl TaskShapes {
    /// Creates the shapes for clients of API version `1.minor`.
    pub fn for_version(minor: u32) -> TaskShapes {
        TaskShapes { minor, specs: Written::default(), networks: Written::default() }
    }

    /// Converts a task to its JSON form. Its spec and networks are serialized only if no earlier
    /// task had them.
    pub fn shape<'a>(&mut self, task: &'a swarmkit::Task) -> Task<'a> {
        let spec = task.spec.as_ref().map(|spec| {
            self.specs.shared(spec, |spec| {
                let mut shape = TaskSpec::from(spec);
                shape.for_version(self.minor);
                shape
            })
        });
        let attachment = |attachment: &'a swarmkit::NetworkAttachment| {
            let network = attachment.network.as_ref();
            NetworkAttachment {
                network: network
                    .map(|network| self.networks.shared(network, AttachedNetwork::from))
                    .unwrap_or_default(),
                addresses: (&attachment.addresses).into(),
            }
        };
        let attachments = task.networks.iter().map(attachment).collect();
        let mut shape = Task::new(task, spec.unwrap_or_default(), attachments);
        shape.for_version(self.minor);
        shape
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_proto::swarmkit::{ContainerSpec, Network, task_spec::Runtime};

    use super::*;

    #[test]
    fn a_list_has_each_task_as_it_is_alone() {
        let spec = |image: &str| -> Interned<swarmkit::TaskSpec> {
            let container = ContainerSpec { image: image.into(), ..Default::default() };
            let runtime = Some(Runtime::Container(container));
            swarmkit::TaskSpec { runtime, ..Default::default() }.into()
        };
        let specs = [spec("web:1"), spec("web:2")];
        let network: Interned<Network> = Network { id: "net".into(), ..Default::default() }.into();
        let task = |number: usize| swarmkit::Task {
            id: format!("task{number}"),
            spec: Some(specs[number % 2].clone()),
            networks: vec![swarmkit::NetworkAttachment {
                network: Some(network.clone()),
                addresses: vec![format!("10.0.0.{number}/24")],
                ..Default::default()
            }],
            ..Default::default()
        };
        let tasks: Vec<_> = (0..4).map(task).chain([swarmkit::Task::default()]).collect();
        let mut shapes = TaskShapes::for_version(52);
        let listed: Vec<Task> = tasks.iter().map(|task| shapes.shape(task)).collect();
        assert_eq!(shapes.specs.json.len(), 2);
        assert_eq!(shapes.networks.json.len(), 1);
        let text = serde_json::to_string(&listed).unwrap();
        let alone: Vec<Task> = tasks.iter().map(Task::from).collect();
        assert_eq!(text, serde_json::to_string(&alone).unwrap());
        let value: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value[3]["Spec"]["ContainerSpec"]["Image"], json!("web:2"));
    }
}
