//! Secrets and configs that a node needs for its tasks and volumes, with reference counts. Pure.

use std::collections::HashMap;

use skep_proto::{
    ids::{ConfigId, Id, SecretId},
    swarmkit::{Config, ResourceType, Secret, Task, Volume, assignment::Item},
};
use skep_store::Tables;

/// A secret or config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dependency {
    /// A secret.
    Secret(SecretId),
    /// A config.
    Config(ConfigId),
}

/// Which dependencies a node holds, and how many tasks and volumes use each.
#[derive(Debug, Default)]
pub struct Dependencies {
    used: HashMap<Dependency, Use>,
    /// The dependencies of each user; users without any are left out.
    users: HashMap<Id, Vec<Dependency>>,
    /// The IDs of the secrets that drivers have made for each task.
    of_drivers: HashMap<Id, Vec<String>>,
}

#[derive(Debug)]
struct Use {
    users: usize,
    sent: bool,
}

impl Dependencies {
    /// Adds the references of a task or volume, and returns what the node does not have yet.
    /// Missing objects are left out; the node reports the error. So are secrets with a driver.
    pub fn take(&mut self, tables: &Tables, user: Id, wanted: Vec<Dependency>) -> Vec<Item> {
        if wanted.is_empty() || self.users.contains_key(&user) {
            return Vec::new();
        }
        let mut items = Vec::new();
        for dependency in &wanted {
            let held = self.used.entry(*dependency).or_insert(Use { users: 0, sent: false });
            held.users += 1;
            if held.users == 1
                && let Some(item) = dependency.item(tables)
            {
                held.sent = true;
                items.push(item);
            }
        }
        self.users.insert(user, wanted);
        items
    }

    /// Returns the secrets that drivers have made for a task, unless the node has them.
    pub fn take_of_drivers(&mut self, task: Id, secrets: Vec<Secret>) -> Vec<Item> {
        if secrets.is_empty() || self.of_drivers.contains_key(&task) {
            return Vec::new();
        }
        self.of_drivers.insert(task, secrets.iter().map(|secret| secret.id.clone()).collect());
        secrets.into_iter().map(Item::Secret).collect()
    }

    /// Drops the references of a task or volume, and returns what the node can delete, as ids only.
    pub fn release(&mut self, user: Id) -> Vec<Item> {
        let of_user = self.of_drivers.remove(&user).into_iter().flatten();
        let mut items =
            Vec::from_iter(of_user.map(|id| Item::Secret(Secret { id, ..Default::default() })));
        for dependency in self.users.remove(&user).unwrap_or_default() {
            let Some(held) = self.used.get_mut(&dependency) else { continue };
            held.users -= 1;
            if held.users == 0 {
                if held.sent {
                    items.push(dependency.name_only());
                }
                self.used.remove(&dependency);
            }
        }
        items
    }
}

impl Dependency {
    fn item(self, tables: &Tables) -> Option<Item> {
        match self {
            Dependency::Secret(id) => {
                let Some(secret) = tables.get::<Secret>(&id) else {
                    tracing::warn!(secret = %id, "a task needs a secret that does not exist");
                    return None;
                };
                if secret.spec.as_ref().is_none_or(|spec| spec.driver.is_some()) {
                    return None;
                }
                Some(Item::Secret(Secret::clone(secret)))
            }
            Dependency::Config(id) => {
                let config = tables.get::<Config>(&id);
                if config.is_none() {
                    tracing::warn!(config = %id, "a task needs a config that does not exist");
                }
                Some(Item::Config(Config::clone(config?)))
            }
        }
    }

    fn name_only(self) -> Item {
        match self {
            Dependency::Secret(id) => {
                Item::Secret(Secret { id: id.to_string(), ..Default::default() })
            }
            Dependency::Config(id) => {
                Item::Config(Config { id: id.to_string(), ..Default::default() })
            }
        }
    }
}

/// Returns the secrets and configs that a task refers to, without duplicates.
pub fn of_task(task: &Task) -> Vec<Dependency> {
    let secret = |id: &str| id.parse().ok().map(Dependency::Secret);
    let config = |id: &str| id.parse().ok().map(Dependency::Config);
    let mut found = Vec::new();
    let Some(spec) = &task.spec else { return found };
    for reference in &spec.resource_references {
        match reference.resource_type() {
            ResourceType::Secret => found.extend(secret(&reference.resource_id)),
            ResourceType::Config => found.extend(config(&reference.resource_id)),
            ResourceType::Task | ResourceType::Volume => {}
        }
    }
    if let Some(container) = spec.container() {
        found.extend(container.secrets.iter().filter_map(|s| secret(&s.secret_id)));
        found.extend(container.configs.iter().filter_map(|c| config(&c.config_id)));
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Returns the secrets that a volume's plugin needs on the node, without duplicates.
pub fn of_volume(volume: &Volume) -> Vec<Dependency> {
    let secrets = volume.spec.iter().flat_map(|spec| &spec.secrets);
    let mut found: Vec<_> =
        secrets.filter_map(|s| s.secret.parse().ok().map(Dependency::Secret)).collect();
    found.sort_unstable();
    found.dedup();
    found
}
