//! The metadata and the keys of providers, cached so that an outage does not stop pipelines.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use jsonwebtoken::jwk::Jwk;
use parking_lot::Mutex;
use serde::Deserialize;
use skep_objects::quote::bare;
use skep_proto::skep::{IdentityProvider, ProviderKeys};
use tokio::time::Instant;
use tonic::Status;

use super::{
    http::{Client, Failed},
    unavailable,
};

/// Keys that a provider has withdrawn are accepted for at most this long while it answers …
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// … and for this long while it does not.
const STALE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Anybody can send a token with an unknown key, so the provider is not asked more often.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often unchanged keys are stored again, with their new time.
const STORE_INTERVAL: Duration = Duration::from_secs(3600);
/// Larger sets of keys are not stored.
const STORED_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Metadata {
    issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: String,
    pub token_endpoint: String,
    pub userinfo_endpoint: String,
    pub device_authorization_endpoint: String,
    pub token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The metadata and signing keys that a provider publishes.
pub(super) struct Published {
    pub client: Client,
    pub metadata: Metadata,
    pub keys: Vec<Jwk>,
    fetched_at: Instant,
}

impl Published {
    /// Posts a form as the provider's client.
    pub async fn post(
        &self,
        url: &str,
        form: &[(&str, &str)],
        provider: &IdentityProvider,
    ) -> Result<serde_json::Value, Failed> {
        let methods = self.metadata.token_endpoint_auth_methods_supported.as_deref();
        self.client.post_form(url, form, provider, methods.unwrap_or_default()).await
    }

    /// Converts the published keys to their stored form.
    pub fn known_keys(&self) -> ProviderKeys {
        let json =
            serde_json::to_string(&self.keys).ok().filter(|json| json.len() <= STORED_BYTES_MAX);
        let fetched_at = SystemTime::now().checked_sub(self.fetched_at.elapsed());
        ProviderKeys { json: json.unwrap_or_default(), fetched_at: fetched_at.map(Into::into) }
    }
}

#[derive(Default)]
struct Cached {
    published: Mutex<Option<Arc<Published>>>,
    /// Locked while the provider is asked. Tokens with known keys do not wait for that.
    attempt: tokio::sync::Mutex<Option<Attempt>>,
}

struct Attempt {
    ended_at: Instant,
    result: Result<Arc<Published>, Status>,
}

/// The issuer and the CA of a provider.
type Source = (String, bytes::Bytes);

/// The providers that this manager has talked to.
#[derive(Default)]
pub struct Providers(Mutex<HashMap<Source, Arc<Cached>>>);

impl Providers {
    fn entry(&self, provider: &IdentityProvider) -> Arc<Cached> {
        self.0.lock().entry((provider.issuer.clone(), provider.ca.clone())).or_default().clone()
    }

    fn cached(&self, provider: &IdentityProvider, age_max: Duration) -> Option<Arc<Published>> {
        self.entry(provider)
            .published
            .lock()
            .clone()
            .filter(|cached| cached.fetched_at.elapsed() < age_max)
    }

    /// Returns the provider's cached metadata and keys, if they are recent.
    pub(super) fn recent(&self, provider: &IdentityProvider) -> Option<Arc<Published>> {
        self.cached(provider, REFRESH_INTERVAL)
    }

    /// Returns the provider's metadata and keys, and fetches them again if the cached ones are old.
    pub(super) async fn published(
        &self,
        provider: &IdentityProvider,
    ) -> Result<Arc<Published>, Status> {
        match self.recent(provider) {
            Some(published) => Ok(published),
            None => self
                .refresh(provider)
                .await
                .or_else(|error| self.cached(provider, STALE_MAX).ok_or(error)),
        }
    }

    /// Asks the provider. All that have waited for one attempt share its result.
    pub(super) async fn refresh(
        &self,
        provider: &IdentityProvider,
    ) -> Result<Arc<Published>, Status> {
        let (asked_at, entry) = (Instant::now(), self.entry(provider));
        let mut attempt = entry.attempt.lock().await;
        match &*attempt {
            Some(last) if last.ended_at >= asked_at => return last.result.clone(),
            Some(last) => tokio::time::sleep_until(last.ended_at + FETCH_INTERVAL).await,
            None => {}
        }
        let result = fetch(provider)
            .await
            .map(Arc::new)
            .map_err(|error| unavailable(provider, &error.to_string()));
        if let Ok(published) = &result {
            *entry.published.lock() = Some(published.clone());
        }
        *attempt = Some(Attempt { ended_at: Instant::now(), result: result.clone() });
        result
    }

    /// Returns the keys to use while the provider does not answer: this manager's or the stored
    /// ones, whichever are newer.
    pub(super) fn keys_for_outage(&self, provider: &IdentityProvider) -> Vec<Jwk> {
        let stored = provider.known_keys.clone().unwrap_or_default();
        match self.cached(provider, age(&stored).min(STALE_MAX)) {
            Some(published) => published.keys.clone(),
            None if age(&stored) < STALE_MAX => {
                serde_json::from_str(&stored.json).unwrap_or_default()
            }
            None => Vec::new(),
        }
    }

    /// Returns the keys that should replace those stored with the provider, if any.
    pub fn keys_to_store(&self, provider: &IdentityProvider) -> Option<ProviderKeys> {
        let stored = provider.known_keys.clone().unwrap_or_default();
        let newer = self.cached(provider, age(&stored).min(REFRESH_INTERVAL))?.known_keys();
        (newer.json != stored.json || age(&stored) >= STORE_INTERVAL).then_some(newer)
    }
}

fn age(keys: &ProviderKeys) -> Duration {
    let fetched_at = keys.fetched_at.and_then(|at| SystemTime::try_from(at).ok());
    fetched_at.map_or(Duration::MAX, |at| at.elapsed().unwrap_or_default())
}

pub(super) async fn fetch(provider: &IdentityProvider) -> Result<Published, Failed> {
    let client = Client::new(provider).await?;
    let url = format!("{}/.well-known/openid-configuration", provider.issuer.trim_end_matches('/'));
    let metadata = client.get(&url, None).await?;
    let metadata = Metadata::deserialize(metadata)
        .map_err(|error| Failed::Unreachable(format!("{url}: {error}")))?;
    if metadata.issuer != provider.issuer {
        let issuer = bare(&metadata.issuer);
        return Err(Failed::Unreachable(format!(
            "it calls its issuer {issuer}; give exactly that"
        )));
    }
    let set = client.get(&metadata.jwks_uri, None).await?;
    // A key of an unknown kind must not hide the others.
    let keys = set["keys"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|key| Jwk::deserialize(key).ok())
        .collect();
    Ok(Published { client, metadata, keys, fetched_at: Instant::now() })
}
