//! The requests of one check to one registry. None is made twice.

use std::{collections::BTreeMap, sync::Arc};

use skep_registry::{ImageDetails, RegistryError};

use super::{Query, Registries};

/// Several services share the error of one request.
pub type Lookup<T> = Result<T, Arc<RegistryError>>;

/// The digest of a tag.
pub struct Tag {
    pub digest: String,
    /// Whether the registry has refused the login, and has answered without it.
    pub is_login_stale: bool,
    /// The registry's error, if the digest came from a mirror because the registry did not answer.
    pub outage: Option<Arc<RegistryError>>,
}

pub struct Lookups<'r> {
    registries: &'r dyn Registries,
    /// A registry that is down or limits requests is asked for no further tag.
    outage: Option<Arc<RegistryError>>,
    details: BTreeMap<Query, Lookup<ImageDetails>>,
}

/// Whether a later request may succeed without a change by the user or the publisher.
pub fn is_outage(error: &RegistryError) -> bool {
    error.is_unreachable() || error.is_rate_limit()
}

impl<'r> Lookups<'r> {
    pub fn new(registries: &'r dyn Registries) -> Lookups<'r> {
        Lookups { registries, outage: None, details: BTreeMap::new() }
    }

    /// Asks the registry itself, because a mirror may never learn of a new image.
    pub async fn tag(&mut self, query: &Query) -> Lookup<Tag> {
        let error = match &self.outage {
            Some(error) => error.clone(),
            None => match self.registries.digest(query).await {
                Ok(digest) => return Ok(Tag { digest, is_login_stale: false, outage: None }),
                Err(error) => Arc::new(error),
            },
        };
        if is_outage(&error) {
            self.outage = Some(error.clone());
            let Some(digest) = self.registries.mirrored_digest(query).await else {
                return Err(error);
            };
            return Ok(Tag { digest, is_login_stale: false, outage: Some(error) });
        }
        // Some registries refuse an expired login even for a public image.
        if error.is_denied() && !query.registry_auth.is_empty() {
            let anonymous = Query { registry_auth: String::new(), ..query.clone() };
            if let Ok(digest) = self.registries.digest(&anonymous).await {
                return Ok(Tag { digest, is_login_stale: true, outage: None });
            }
        }
        Err(error)
    }

    pub async fn details(&mut self, query: Query) -> Lookup<ImageDetails> {
        if let Some(known) = self.details.get(&query) {
            return known.clone();
        }
        let details = self.registries.details(&query).await.map_err(Arc::new);
        self.details.insert(query, details.clone());
        details
    }
}
