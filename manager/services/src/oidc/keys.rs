//! The metadata and the keys of providers, cached so that an outage does not stop pipelines.

use std::{collections::HashMap, sync::Arc, time::Duration};

use jsonwebtoken::jwk::Jwk;
use parking_lot::Mutex;
use serde::Deserialize;
use skep_objects::quote::bare;
use skep_proto::skep::IdentityProvider;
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

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Metadata {
    issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: String,
    pub token_endpoint: String,
    pub userinfo_endpoint: String,
}

/// What a provider publishes.
pub(super) struct Published {
    pub client: Client,
    pub metadata: Metadata,
    pub keys: Vec<Jwk>,
    fetched_at: Instant,
}

#[derive(Default)]
struct Cached {
    published: Option<Arc<Published>>,
    /// When the last attempt ended, and its error.
    attempt: Option<(Instant, Option<String>)>,
}

/// The issuer and the CA of a provider.
type Source = (String, bytes::Bytes);

/// The providers that this manager has talked to.
#[derive(Default)]
pub struct Providers(Mutex<HashMap<Source, Arc<tokio::sync::Mutex<Cached>>>>);

impl Providers {
    /// What the provider publishes. It is asked again if that is old, or lacks the key with this
    /// ID.
    pub(super) async fn published(
        &self,
        provider: &IdentityProvider,
        key_id: Option<&str>,
    ) -> Result<Arc<Published>, Status> {
        let asked_at = Instant::now();
        let entry = self
            .0
            .lock()
            .entry((provider.issuer.clone(), provider.ca.clone()))
            .or_default()
            .clone();
        let mut cached = entry.lock().await;
        let has_key = |own: &Published| {
            key_id.is_none() || own.keys.iter().any(|key| key.common.key_id.as_deref() == key_id)
        };
        let usable = |cached: &Cached, age| {
            cached.published.clone().filter(|own| own.fetched_at.elapsed() < age && has_key(own))
        };
        if let Some(published) = usable(&cached, REFRESH_INTERVAL) {
            return Ok(published);
        }
        // All that have waited for one attempt share its result.
        let last = cached.attempt.as_ref().map(|(ended_at, _)| *ended_at);
        if last.is_none_or(|ended_at| ended_at < asked_at) {
            tokio::time::sleep_until(last.map_or(asked_at, |ended_at| ended_at + FETCH_INTERVAL))
                .await;
            let error = fetch(provider)
                .await
                .map(|published| cached.published = Some(Arc::new(published)))
                .err()
                .map(|error| error.to_string());
            cached.attempt = Some((Instant::now(), error));
        }
        match (cached.attempt.as_ref().and_then(|(_, error)| error.as_ref()), &cached.published) {
            (None, Some(published)) => Ok(published.clone()),
            (error, _) => usable(&cached, STALE_MAX)
                .ok_or_else(|| unavailable(provider, error.map_or("", String::as_str))),
        }
    }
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
