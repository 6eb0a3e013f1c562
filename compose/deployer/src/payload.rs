//! Secrets and configs, which deployments treat alike.

use std::collections::BTreeMap;

use bytes::Bytes;
use skep_proto::{
    prost_types::Timestamp,
    swarmkit::{Annotations, Config, ConfigSpec, Driver, Meta, Secret, SecretSpec, Version},
};

/// Secret or config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    Secret,
    Config,
}

/// A secret or config as it is to be, or as it is stored. It cannot be printed.
#[derive(Clone, PartialEq)]
pub struct Payload {
    pub kind: Kind,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The content. Empty for a secret that a client has listed, because managers withhold it.
    pub data: Bytes,
    pub templating: Option<Driver>,
    /// The plugin that has the data of a secret.
    pub driver: Option<Driver>,
}

/// A secret or config of the swarm.
#[derive(Clone, PartialEq)]
pub struct StoredPayload {
    pub id: String,
    pub version: Option<Version>,
    pub created_at: Option<Timestamp>,
    pub payload: Payload,
}

impl Kind {
    /// Returns the word for this kind in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Kind::Secret => "secret",
            Kind::Config => "config",
        }
    }
}

impl Payload {
    fn annotations(&self) -> Option<Annotations> {
        let (name, labels) = (self.name.clone(), self.labels.clone());
        Some(Annotations { name, labels, ..Annotations::default() })
    }

    /// Converts the payload to the spec of a secret.
    pub fn secret_spec(&self) -> Option<SecretSpec> {
        Some(SecretSpec {
            annotations: self.annotations(),
            data: self.data.clone(),
            templating: self.templating.clone(),
            driver: self.driver.clone(),
        })
    }

    /// Converts the payload to the spec of a config.
    pub fn config_spec(&self) -> Option<ConfigSpec> {
        Some(ConfigSpec {
            annotations: self.annotations(),
            data: self.data.clone(),
            templating: self.templating.clone(),
        })
    }
}

impl StoredPayload {
    fn new(id: String, meta: Option<Meta>, payload: Payload) -> StoredPayload {
        let (version, created_at) = meta.map(|m| (m.version, m.created_at)).unwrap_or_default();
        StoredPayload { id, version, created_at, payload }
    }
}

impl From<Secret> for StoredPayload {
    fn from(secret: Secret) -> StoredPayload {
        StoredPayload::new(secret.id, secret.meta, secret.spec.unwrap_or_default().into())
    }
}

impl From<Config> for StoredPayload {
    fn from(config: Config) -> StoredPayload {
        StoredPayload::new(config.id, config.meta, config.spec.unwrap_or_default().into())
    }
}

impl From<SecretSpec> for Payload {
    fn from(spec: SecretSpec) -> Payload {
        let Annotations { name, labels, .. } = spec.annotations.unwrap_or_default();
        let SecretSpec { data, templating, driver, .. } = spec;
        Payload { kind: Kind::Secret, name, labels, data, templating, driver }
    }
}

impl From<ConfigSpec> for Payload {
    fn from(spec: ConfigSpec) -> Payload {
        let Annotations { name, labels, .. } = spec.annotations.unwrap_or_default();
        let ConfigSpec { data, templating, .. } = spec;
        Payload { kind: Kind::Config, name, labels, data, templating, driver: None }
    }
}
