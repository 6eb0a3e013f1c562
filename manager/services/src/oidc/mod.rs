//! OpenID Connect: the authorization code flow with PKCE, and the ID tokens of CI systems. `http`
//! makes the requests, `keys` caches what a provider publishes, and `id_token` validates.

mod http;
mod id_token;
mod keys;

use reqwest::Url;
use skep_proto::skep::{GetSignInUrlRequest, IdentityProvider, SignInRequest};
use tonic::Status;

use self::{http::Failed, id_token::Claims};
pub use self::{
    id_token::{CLAIM_BYTES_MAX, Person, issuer_of},
    keys::Providers,
};

/// The size of a provider's settings, most of which is its CA.
const PROVIDER_BYTES_MAX: usize = 64 << 10;

impl Providers {
    /// Checks the settings of a provider, and that it answers.
    pub async fn check(&self, provider: &IdentityProvider) -> Result<(), Status> {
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
        } else {
            Ok(())
        }
    }

    /// The provider's page for a sign-in.
    pub async fn sign_in_url(
        &self,
        provider: &IdentityProvider,
        request: &GetSignInUrlRequest,
    ) -> Result<String, Status> {
        let published = self.published(provider, None).await?;
        let mut url = http::safe_url(&published.metadata.authorization_endpoint)
            .map_err(|why| unavailable(provider, &why.to_string()))?;
        let scopes: Vec<&str> = ["openid"]
            .into_iter()
            .chain(provider.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid"))
            .collect();
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &provider.client_id),
            ("redirect_uri", &request.redirect_uri),
            ("scope", &scopes.join(" ")),
            ("state", &request.state),
            ("nonce", &request.nonce),
            ("code_challenge", &request.code_challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url.into())
    }

    /// Redeems the code with which a browser has returned.
    pub async fn exchange_code(
        &self,
        provider: &IdentityProvider,
        request: &SignInRequest,
    ) -> Result<Person, Status> {
        let published = self.published(provider, None).await?;
        let failed = |failed| match failed {
            Failed::Refused(why) => Status::unauthenticated(format!(
                "provider {} refused the sign-in: {why}",
                provider.name
            )),
            Failed::Unreachable(why) => unavailable(provider, &why),
        };
        let form = [
            ("grant_type", "authorization_code"),
            ("code", &request.code),
            ("code_verifier", &request.code_verifier),
            ("redirect_uri", &request.redirect_uri),
            ("client_id", &provider.client_id),
        ];
        let tokens = published
            .client
            .post_form(&published.metadata.token_endpoint, &form, provider)
            .await
            .map_err(failed)?;
        let mut claims =
            self.validated(provider, tokens["id_token"].as_str().unwrap_or_default()).await?;
        if request.nonce.is_empty() || claims.text("nonce") != Some(&request.nonce) {
            return Err(Status::unauthenticated("the ID token is of another sign-in; try again"));
        }
        // Many providers keep these claims out of the ID token.
        let endpoint = &published.metadata.userinfo_endpoint;
        if let Some(token) = tokens["access_token"]
            .as_str()
            .filter(|_| !endpoint.is_empty() && !claims.is_complete(provider))
        {
            claims
                .add_user_info(published.client.get(endpoint, Some(token)).await.map_err(failed)?);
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
        let published = self.published(provider, header.kid.as_deref()).await?;
        id_token::validate(token, &header, &published.keys, provider)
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
