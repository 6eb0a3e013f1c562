//! Converts merged files to swarm objects, with the same names, labels and defaults as
//! `docker stack deploy`.
//!
//! Services are built as Docker API types and then converted to protobuf messages by the API's own
//! code, so omitted fields get the same defaults with both tools.

mod container;
mod dependencies;
mod deploy;
mod health;
mod mounts;
mod networks;
mod payloads;
mod ports;
mod references;
mod request;
mod resources;
mod route;
mod security;
mod service;
mod stack;
mod steps;

use std::path::PathBuf;

use skep_proto::swarmkit::{ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec};

pub use dependencies::{Condition, Dependency};
pub use networks::name as network_name;
pub use stack::{Stack, external_name};

use crate::{Error, Project, forms::Entry, tree::Node};

/// The networks, secrets or configs that a project declares.
struct Declared<T> {
    /// The objects to create.
    specs: Vec<T>,
    /// The names of the objects that must exist already.
    external: Vec<String>,
}

/// The objects of a stack.
///
/// Services refer to networks, secrets and configs by name, and the IDs are empty. A credential
/// spec also refers to its config by name.
#[derive(Clone, Default, PartialEq)]
pub struct Objects {
    /// The networks that services use.
    pub networks: Vec<NetworkSpec>,
    /// Names of networks that have to exist.
    pub external_networks: Vec<String>,
    pub secrets: Vec<SecretSpec>,
    pub external_secrets: Vec<String>,
    pub configs: Vec<ConfigSpec>,
    pub external_configs: Vec<String>,
    /// The services, in file order.
    pub services: Vec<Service>,
    /// The volumes that need content before a task mounts them.
    pub seeds: Vec<Seed>,
}

/// The first content of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seed {
    pub volume: String,
    /// A folder, or a file that is stored under its file name. `None` for an empty volume.
    pub source: Option<PathBuf>,
    /// Empty folders to make in the volume, because an engine mounts only a subpath that exists.
    pub folders: Vec<PathBuf>,
    /// The paths below `source` to copy, each folder before its content; `None` for all.
    pub only: Option<Vec<PathBuf>>,
}

/// A service of a stack.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    pub spec: ServiceSpec,
    /// The services that it depends on.
    pub after: Vec<Dependency>,
}

/// Builds the objects of a project for the stack `name`.
pub fn make(project: &Project, name: &str) -> Result<Objects, Error> {
    make_with(project, &project.tree, name, |_, _, _| Ok(()))
}

/// Builds the objects of `tree`, which is that of the project or a translation of it. `finish` may
/// change them before anything is derived from the specs.
pub fn make_with(
    project: &Project,
    tree: &Node,
    name: &str,
    finish: impl FnOnce(&Stack, &[(&str, Entry)], &mut Objects) -> Result<(), Error>,
) -> Result<Objects, Error> {
    let root = Entry::root(tree);
    let resolved = project.resolved.as_ref().map_err(Error::clone)?;
    let stack = Stack {
        name,
        is_compose: project.is_compose,
        root: &root,
        variables: &project.variables,
        file_system: &project.file_system,
        trace: &project.trace,
        resolved,
    };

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

    Declared { specs: objects.networks, external: objects.external_networks } =
        networks::make(&stack, &services)?;
    Declared { specs: objects.secrets, external: objects.external_secrets } =
        payloads::secrets(&stack)?;
    Declared { specs: objects.configs, external: objects.external_configs } =
        payloads::configs(&stack)?;

    finish(&stack, &services, &mut objects)?;
    steps::add(&stack, &services, &mut objects)?;
    if let Some(edit) = project.file_system.edit() {
        edit.check_variables(&project.trace)?;
    }
    Ok(objects)
}
