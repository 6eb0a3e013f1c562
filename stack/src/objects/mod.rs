//! Makes the objects of a swarm from merged files: those that `docker stack deploy` makes, with the same names, labels and
//! defaults.
//!
//! Services are made as Docker's API has them, and become messages by the rules of the API (`skep-shapes`): what a client
//! leaves out means the same in both.

mod container;
mod dependencies;
mod deploy;
mod environment;
mod health;
mod mounts;
mod networks;
mod payloads;
mod ports;
mod references;
mod resources;
mod security;
mod service;
mod stack;

use skep_proto::swarmkit::{ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec};

pub use dependencies::{Condition, Dependency};
use stack::Stack;

use crate::{Error, Project, forms::Entry};

/// What a stack consists of.
///
/// Services name their networks, secrets and configs: IDs are empty. The config of a credential specification is its name
/// too.
#[derive(Clone, Default, PartialEq)]
pub struct Objects {
    /// Those that services are on.
    pub networks: Vec<NetworkSpec>,
    /// Names of networks that have to exist.
    pub external_networks: Vec<String>,
    pub secrets: Vec<SecretSpec>,
    pub external_secrets: Vec<String>,
    pub configs: Vec<ConfigSpec>,
    pub external_configs: Vec<String>,
    /// In the order of the files.
    pub services: Vec<Service>,
}

/// A service of a stack.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    pub spec: ServiceSpec,
    /// What has to be there before it starts.
    pub after: Vec<Dependency>,
}

/// The objects of a project as the stack of the given name.
pub fn make(project: &Project, name: &str) -> Result<Objects, Error> {
    let root = Entry::root(&project.tree);
    let stack = Stack { name, root: &root, variables: &project.variables };
    let mut objects = Objects::default();
    let services = match root.get("services") {
        Some(services) => services.entries()?.collect(),
        None => Vec::new(),
    };
    for (name, service) in &services {
        if service.node.as_map().is_none() {
            return Err(service.refuse("missing 'image: NAME'"));
        }
        objects.services.push(Service {
            spec: service::spec(&stack, name, service)?,
            after: dependencies::of(&stack, service)?,
        });
    }
    (objects.networks, objects.external_networks) = networks::make(&stack, &services)?;
    (objects.secrets, objects.external_secrets) = payloads::secrets(&stack)?;
    (objects.configs, objects.external_configs) = payloads::configs(&stack)?;
    Ok(objects)
}
