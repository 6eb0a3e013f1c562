//! Networks, secrets and configs in the spec of a service: by name in files and in stored
//! deployments, by ID in the swarm.

use std::collections::HashMap;

use skep_objects::https::https_route::{password_secret, set_password_secret};
use skep_proto::swarmkit::{
    Config, ContainerSpec, Network, Secret, ServiceSpec, TaskSpec,
    privileges::credential_spec::Source,
};
use skep_store::{By, Object, Tables};

use crate::{Refused, swarm::name_of};

/// A kind of object that a service can refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Target {
    Network,
    Secret,
    Config,
}

/// Translates between names and IDs.
pub trait Lookup {
    /// Returns the ID of the object with exactly this name.
    fn id(&self, target: Target, name: &str) -> Option<&str>;
    /// Returns the name of the object with this ID.
    fn name(&self, target: Target, id: &str) -> Option<&str>;
}

impl Lookup for Tables {
    fn id(&self, target: Target, name: &str) -> Option<&str> {
        fn find<'t, T: Object>(tables: &'t Tables, name: &str) -> Option<&'t str> {
            let found = tables.find_one::<T>(By::Name(name.to_owned()))?;
            (name_of(&**found) == name).then(|| found.id())
        }
        match target {
            Target::Network => find::<Network>(self, name),
            Target::Secret => find::<Secret>(self, name),
            Target::Config => find::<Config>(self, name),
        }
    }

    fn name(&self, target: Target, id: &str) -> Option<&str> {
        match target {
            Target::Network => self.get_text::<Network>(id).map(|found| name_of(&**found)),
            Target::Secret => self.get_text::<Secret>(id).map(|found| name_of(&**found)),
            Target::Config => self.get_text::<Config>(id).map(|found| name_of(&**found)),
        }
    }
}

/// The objects that services can refer to.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    /// Ids of networks by name.
    pub networks: HashMap<String, String>,
    /// Ids of secrets by name.
    pub secrets: HashMap<String, String>,
    /// Ids of configs by name.
    pub configs: HashMap<String, String>,
}

impl Directory {
    fn ids(&self, target: Target) -> &HashMap<String, String> {
        match target {
            Target::Network => &self.networks,
            Target::Secret => &self.secrets,
            Target::Config => &self.configs,
        }
    }
}

impl Lookup for Directory {
    fn id(&self, target: Target, name: &str) -> Option<&str> {
        self.ids(target).get(name).map(String::as_str)
    }

    fn name(&self, target: Target, id: &str) -> Option<&str> {
        self.ids(target).iter().find(|(_, known)| *known == id).map(|(name, _)| name.as_str())
    }
}

/// Returns a copy of the spec that refers to objects only by name, so that specs can be compared
/// and stored.
pub fn by_name(spec: &ServiceSpec, objects: &impl Lookup) -> ServiceSpec {
    let to_name = |target: Target, id: &mut String| {
        if let Some(name) = objects.name(target, id) {
            name.clone_into(id);
        }
    };
    let mut spec = spec.clone();
    for network in &mut spec.networks {
        to_name(Target::Network, &mut network.target);
    }
    let Some(task) = &mut spec.task else { return spec };
    for network in &mut task.networks {
        to_name(Target::Network, &mut network.target);
    }
    if let Some(container) = container(task) {
        container.secrets.iter_mut().for_each(|secret| secret.secret_id.clear());
        container.configs.iter_mut().for_each(|config| config.config_id.clear());
        if let Some(config) = credential_config(container) {
            to_name(Target::Config, config);
        }
    }
    spec
}

/// Returns a copy of the spec with the object IDs that the managers require. Fails if an object
/// does not exist.
pub fn by_id(spec: &ServiceSpec, objects: &impl Lookup) -> Result<ServiceSpec, Refused> {
    let service = spec.annotations.as_ref().map_or("", |a| &a.name);
    let id_of = |target: Target, name: &str| {
        objects.id(target, name).map(str::to_owned).ok_or_else(|| {
            let noun = format!("{target:?}").to_lowercase();
            Refused(format!(
                "service {service} needs {noun} {name}, which does not exist; create it with 'skep {noun} create'"
            ))
        })
    };

    let mut spec = spec.clone();
    for network in &mut spec.networks {
        network.target = id_of(Target::Network, &network.target)?;
    }
    let Some(task) = &mut spec.task else { return Ok(spec) };
    for network in &mut task.networks {
        network.target = id_of(Target::Network, &network.target)?;
    }

    if let Some(container) = container(task) {
        for secret in &mut container.secrets {
            secret.secret_id = id_of(Target::Secret, &secret.secret_name)?;
        }
        for config in &mut container.configs {
            config.config_id = id_of(Target::Config, &config.config_name)?;
        }
        if let Some(config) = credential_config(container) {
            *config = id_of(Target::Config, config)?;
        }
    }
    Ok(spec)
}

/// Returns a copy of the spec without references to objects that do not exist yet.
pub fn without_missing(spec: &ServiceSpec, objects: &impl Lookup) -> ServiceSpec {
    let exists = |target: Target, name: &str| objects.id(target, name).is_some();
    let mut spec = spec.clone();
    spec.networks.retain(|network| exists(Target::Network, &network.target));
    let Some(task) = &mut spec.task else { return spec };
    task.networks.retain(|network| exists(Target::Network, &network.target));
    if let Some(container) = container(task) {
        container.secrets.retain(|secret| exists(Target::Secret, &secret.secret_name));
        container.configs.retain(|config| exists(Target::Config, &config.config_name));
        if credential_config(container).is_some_and(|config| !exists(Target::Config, config)) {
            container
                .privileges
                .iter_mut()
                .for_each(|privileges| privileges.credential_spec = None);
        }
    }
    spec
}

/// Renames the secrets and configs that a service refers to.
pub(crate) fn rename(
    spec: &mut ServiceSpec,
    secrets: &HashMap<String, String>,
    configs: &HashMap<String, String>,
) {
    let rename = |names: &HashMap<String, String>, name: &mut String| {
        if let Some(new) = names.get(name) {
            name.clone_from(new);
        }
    };
    if let Some(new) = password_secret(spec).and_then(|name| secrets.get(name)) {
        set_password_secret(spec, new);
    }
    let Some(container) = spec.task.as_deref_mut().and_then(container) else { return };
    container.secrets.iter_mut().for_each(|s| rename(secrets, &mut s.secret_name));
    container.configs.iter_mut().for_each(|c| rename(configs, &mut c.config_name));
    if let Some(config) = credential_config(container) {
        rename(configs, config);
    }
}

/// Collects the names of all networks, secrets and configs that a service refers to. The spec must
/// have names in place of IDs.
pub fn names_used(spec: &ServiceSpec) -> NamesUsed {
    let (mut secrets, mut configs) = payload_names(spec);
    secrets.extend(password_secret(spec).map(str::to_owned));
    let mut networks: Vec<_> = spec.networks.iter().map(|network| network.target.clone()).collect();
    let mut task = spec.task.clone();
    if let Some(task) = &mut task {
        networks.extend(task.networks.iter().map(|network| network.target.clone()));
        let credentials = container(task).and_then(credential_config);
        configs.extend(credentials.cloned());
    }
    NamesUsed { networks, secrets, configs }
}

/// The names of the objects that a service refers to.
pub struct NamesUsed {
    pub networks: Vec<String>,
    pub secrets: Vec<String>,
    pub configs: Vec<String>,
}

/// Returns the names of the secrets and of the configs that a service's container refers to.
fn payload_names(spec: &ServiceSpec) -> (Vec<String>, Vec<String>) {
    let Some(container) = spec.container() else { return Default::default() };
    let secrets = container.secrets.iter().map(|secret| secret.secret_name.clone());
    let configs = container.configs.iter().map(|config| config.config_name.clone());
    (secrets.collect(), configs.collect())
}

/// Returns the container spec of a task, if it runs a container.
pub fn container(task: &mut TaskSpec) -> Option<&mut ContainerSpec> {
    task.container_mut()
}

/// Returns the reference to the config that holds a container's credential spec.
fn credential_config(container: &mut ContainerSpec) -> Option<&mut String> {
    match &mut container.privileges.as_mut()?.credential_spec.as_mut()?.source {
        Some(Source::Config(config)) => Some(config),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        Annotations, ConfigReference, NetworkAttachmentConfig, SecretReference, task_spec::Runtime,
    };

    use super::*;

    fn spec(network: &str, secret_id: &str) -> ServiceSpec {
        let secret = SecretReference {
            secret_id: secret_id.into(),
            secret_name: "key".into(),
            target: None,
        };
        let config = ConfigReference { config_name: "motd".into(), ..Default::default() };
        let container = ContainerSpec {
            secrets: vec![secret],
            configs: vec![config],
            ..ContainerSpec::default()
        };
        let network = NetworkAttachmentConfig { target: network.into(), ..Default::default() };
        let task = TaskSpec {
            runtime: Some(Runtime::Container(container)),
            networks: vec![network],
            ..TaskSpec::default()
        };
        ServiceSpec {
            annotations: Some(Annotations { name: "web".into(), ..Annotations::default() }),
            task: Some(task.into()),
            ..ServiceSpec::default()
        }
    }

    #[test]
    fn names_become_ids_and_names_again() {
        let one = |name: &str, id: &str| HashMap::from([(name.to_owned(), id.to_owned())]);
        let mut directory = Directory {
            networks: one("back", "n1"),
            secrets: one("key", "s1"),
            configs: HashMap::new(),
        };
        let named = spec("back", "");
        let missing = by_id(&named, &directory).unwrap_err().to_string();
        assert!(missing.starts_with("service web needs config motd, which"), "{missing}");
        let (secrets, configs) = payload_names(&without_missing(&named, &directory));
        assert_eq!((secrets.len(), configs.len()), (1, 0));
        directory.configs = one("motd", "c1");
        let stored = by_id(&named, &directory).unwrap();
        assert_eq!(stored.task.as_ref().unwrap().networks[0].target, "n1");
        assert_ne!(stored, named);
        assert_eq!(by_name(&stored, &directory), named);
    }
}
