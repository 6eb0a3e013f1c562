//! The registry of all simulated images.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use skep_maintenance::{Query, Registries};
use skep_registry::RegistryError;

/// The digests, by the repository and the tag. A tag without one is on a registry that is down.
#[derive(Clone, Default)]
pub struct Registry(pub Arc<Mutex<BTreeMap<String, String>>>);

#[async_trait::async_trait]
impl Registries for Registry {
    async fn digest(&self, query: &Query) -> Result<String, RegistryError> {
        let down =
            || RegistryError::Unreachable { host: "registry".into(), why: "it is down".into() };
        self.0.lock().get(&query.image).cloned().ok_or_else(down)
    }

    async fn database_version(&self, _: &Query) -> Result<Option<String>, RegistryError> {
        Ok(None)
    }
}
