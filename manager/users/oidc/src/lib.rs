//! OpenID Connect: the authorization code flow and the device flow with PKCE, and the ID tokens of
//! CI systems. `http` makes the requests, `keys` caches what a provider publishes, and `id_token`
//! validates.

#![forbid(unsafe_code)]

mod http;
mod id_token;
mod keys;
#[cfg(test)]
mod tests;

use reqwest::Url;
use skep_proto::skep::{
    GetDeviceCodeRequest, GetDeviceCodeResponse, GetSignInUrlRequest, IdentityProvider,
    ProviderKeys, SignInRequest,
};
use tonic::Status;

use self::{http::Failed, id_token::Claims};
pub use self::{
    id_token::{CLAIM_BYTES_MAX, Person, VERIFY_EMAIL, issuer_of},
    keys::Providers,
};

/// The size of a provider's settings, most of which is its CA.
const PROVIDER_BYTES_MAX: usize = 64 << 10;
/// The polling interval of RFC 8628, in seconds.
const DEFAULT_INTERVAL: u64 = 5;

impl Providers {
    /// Checks the settings of a provider, and that it answers. Returns its keys.
    pub async fn check(&self, provider: &IdentityProvider) -> Result<ProviderKeys, Status> {
        if provider.client_id.is_empty()
            || provider.user_claim.is_empty()
            || provider.groups_claim.is_empty()
        {
            return Err(Status::invalid_argument(
                "the client ID and the names of both claims must be provided",
            ));
        }
        if prost::Message::encoded_len(provider) > PROVIDER_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the settings of a provider can have at most {PROVIDER_BYTES_MAX} bytes"
            )));
        }

        let published = keys::fetch(provider).await.map_err(|why| {
            Status::invalid_argument(format!("provider {}: {why}", provider.name))
        })?;
        if provider.is_interactive && published.metadata.token_endpoint.is_empty() {
            Err(Status::invalid_argument(
                "the provider has no token endpoint; for that of a CI system, add --ci",
            ))
        } else if published.keys.is_empty() {
            Err(Status::invalid_argument(format!(
                "the provider publishes no keys, as with HS256; {}",
                id_token::SET_SIGNING_KEY
            )))
        } else {
            Ok(published.known_keys())
        }
    }

    /// Builds the URL of the provider's sign-in page.
    pub async fn sign_in_url(
        &self,
        provider: &IdentityProvider,
        request: &GetSignInUrlRequest,
    ) -> Result<String, Status> {
        let published = self.published(provider).await?;
        let mut url = http::safe_url(&published.metadata.authorization_endpoint)
            .map_err(|why| unavailable(provider, &why.to_string()))?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &provider.client_id),
            ("redirect_uri", &request.redirect_uri),
            ("scope", &scope(provider)),
            ("state", &request.state),
            ("nonce", &request.nonce),
            ("code_challenge", &request.code_challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Begins a sign-in on another device.
    pub async fn device_code(
        &self,
        provider: &IdentityProvider,
        request: &GetDeviceCodeRequest,
    ) -> Result<GetDeviceCodeResponse, Status> {
        let published = self.published(provider).await?;
        let endpoint = &published.metadata.device_authorization_endpoint;
        if endpoint.is_empty() {
            return Err(Status::failed_precondition(format!(
                "provider {} does not offer the device flow; turn it on there, or use a browser",
                provider.name
            )));
        }
        let form = [
            ("scope", &*scope(provider)),
            ("code_challenge", &request.code_challenge),
            ("code_challenge_method", "S256"),
        ];
        let answer = published
            .post(endpoint, &form, provider)
            .await
            .map_err(|error| failed(provider, error))?;
        let text = |names: &[&str]| {
            let found = names.iter().find_map(|name| answer[name].as_str()).map(str::to_owned);
            found.ok_or_else(|| unavailable(provider, "its device code is incomplete"))
        };
        Ok(GetDeviceCodeResponse {
            device_code: text(&["device_code"])?,
            user_code: text(&["user_code"])?,
            // Google uses the last name.
            url: text(&["verification_uri_complete", "verification_uri", "verification_url"])?,
            interval_seconds: answer["interval"].as_u64().unwrap_or(DEFAULT_INTERVAL),
        })
    }

    /// Redeems a device code, or the code with which a browser has returned.
    pub async fn exchange_code(
        &self,
        provider: &IdentityProvider,
        request: &SignInRequest,
    ) -> Result<Person, Status> {
        let published = self.published(provider).await?;
        let is_device = !request.device_code.is_empty();
        let mut form = vec![("code_verifier", &*request.code_verifier)];
        if is_device {
            form.extend([
                ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
                ("device_code", &request.device_code),
            ]);
        } else {
            form.extend([
                ("grant_type", "authorization_code"),
                ("code", &request.code),
                ("redirect_uri", &request.redirect_uri),
            ]);
        }
        let tokens = published
            .post(&published.metadata.token_endpoint, &form, provider)
            .await
            .map_err(|error| failed(provider, error))?;
        let mut claims =
            self.validated(provider, tokens["id_token"].as_str().unwrap_or_default()).await?;
        if !is_device && (request.nonce.is_empty() || claims.text("nonce") != Some(&request.nonce))
        {
            return Err(Status::unauthenticated("the ID token is of another sign-in; try again"));
        }
        if claims.text("azp").is_some_and(|client| client != provider.client_id) {
            return Err(id_token::invalid(
                "it was issued to another client (azp); check --client-id",
            ));
        }
        // Many providers keep these claims out of the ID token.
        let (endpoint, is_complete) =
            (&published.metadata.userinfo_endpoint, claims.is_complete(provider));
        if let Some(token) = tokens["access_token"].as_str()
            && !endpoint.is_empty()
            && (!is_complete || claims.is_email_verified().is_none())
        {
            match published.client.get(endpoint, Some(token)).await {
                Ok(info) => claims.add_user_info(info),
                Err(_) if is_complete => {}
                Err(error) => return Err(failed(provider, error)),
            }
        }
        claims.person(provider)
    }

    /// Validates the ID token of a pipeline.
    pub async fn accept_id_token(
        &self,
        provider: &IdentityProvider,
        token: &str,
    ) -> Result<Person, Status> {
        self.validated(provider, token).await?.person(provider)
    }

    async fn validated(&self, provider: &IdentityProvider, token: &str) -> Result<Claims, Status> {
        let header = id_token::header(token)?;
        let validate = |keys: &[_]| id_token::validate(token, &header, keys, provider);
        if let Some(recent) = self.recent(provider)
            && let Some(claims) = validate(&recent.keys)?
        {
            return Ok(claims);
        }
        // The provider may have a new key, also under a known ID.
        match self.refresh(provider).await {
            Ok(published) => validate(&published.keys)?
                .ok_or_else(|| id_token::invalid("the provider does not have its key")),
            Err(outage) => validate(&self.keys_for_outage(provider))?.ok_or(outage),
        }
    }
}

fn scope(provider: &IdentityProvider) -> String {
    let others = provider.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
    Vec::from_iter(["openid"].into_iter().chain(others)).join(" ")
}

fn failed(provider: &IdentityProvider, error: Failed) -> Status {
    match error {
        Failed::Refused { code, .. }
            if [SignInRequest::PENDING, SignInRequest::SLOW_DOWN].contains(&code.as_str()) =>
        {
            Status::failed_precondition(code)
        }
        Failed::Refused { description, .. } => Status::unauthenticated(format!(
            "provider {} refused the sign-in: {description}",
            provider.name
        )),
        Failed::Unreachable(why) => unavailable(provider, &why),
    }
}

fn unavailable(provider: &IdentityProvider, why: &str) -> Status {
    // Not UNAVAILABLE, for which clients would blame the managers.
    Status::failed_precondition(format!(
        "provider {} cannot be used now: {why}; try again later, or use a token",
        provider.name
    ))
}

/// Pairs in the encoding of forms.
fn form_encoded(pairs: &[(&str, &str)]) -> String {
    Url::parse_with_params("http://form", pairs)
        .ok()
        .and_then(|url| url.query().map(str::to_owned))
        .unwrap_or_default()
}
