//! `skep.v1.Authentication`. A sign-in with a provider gives a token of this swarm, so later calls
//! do not need the provider.

use std::time::Duration;

use skep_ca::users::CaDigest;
use skep_client::identity::Identity;
use skep_control::{control::errors::ControlError, origin::Author};
use skep_diagnosis::finding::shortened;
use skep_objects::quote::bare;
use skep_oidc::{self as oidc, Person};
use skep_proto::skep::{
    self, CredentialKind, IdentityProvider, User, authentication_server::Authentication,
};
use skep_records::users;
use skep_store::Tx;
use tonic::{Request, Response, Status};

use super::{
    UsersService,
    accounts::{self, NewCredential, is_expired, provider_of, save},
};

/// The response metadata key that names the user who has signed in, for the audit log.
pub(crate) const SIGNED_IN_USER: &str = "skep-user";

/// How long a person stays signed in. A change of their groups at the provider takes at most as
/// long.
const PERSON_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// The lifetime of a pipeline's session.
const PIPELINE_LIFETIME: Duration = Duration::from_secs(3600);

/// The most users with only expired sessions that one sign-in removes.
const EXPIRED_AT_ONCE: usize = 4;

#[tonic::async_trait]
impl Authentication for UsersService {
    async fn get_sign_in_options(
        &self,
        _: Request<skep::GetSignInOptionsRequest>,
    ) -> Result<Response<skep::GetSignInOptionsResponse>, Status> {
        let view = self.access.store.view();
        let providers = skep_records::list_readable::<IdentityProvider>(&view, &[])
            .filter(|provider| provider.is_interactive);
        Ok(Response::new(skep::GetSignInOptionsResponse {
            ca_digest: users::authority(&view)
                .map_err(ControlError::from)?
                .map(|authority| CaDigest::of(&authority.certificate).to_string())
                .unwrap_or_default(),
            providers: providers.map(|provider| provider.name).collect(),
        }))
    }

    async fn get_sign_in_url(
        &self,
        request: Request<skep::GetSignInUrlRequest>,
    ) -> Result<Response<skep::GetSignInUrlResponse>, Status> {
        let request = request.into_inner();
        let provider = self.interactive_provider(&request.provider)?;
        Ok(Response::new(skep::GetSignInUrlResponse {
            url: self.providers.sign_in_url(&provider, &request).await?,
        }))
    }

    async fn get_device_code(
        &self,
        request: Request<skep::GetDeviceCodeRequest>,
    ) -> Result<Response<skep::GetDeviceCodeResponse>, Status> {
        let provider = self.interactive_provider(&request.get_ref().provider)?;
        self.providers.device_code(&provider, request.get_ref()).await.map(Response::new)
    }

    async fn sign_in(
        &self,
        request: Request<skep::SignInRequest>,
    ) -> Result<Response<skep::SignInResponse>, Status> {
        let request = request.into_inner();
        let (provider, person) = if request.id_token.is_empty() {
            let provider = self.interactive_provider(&request.provider)?;
            (provider.clone(), self.providers.exchange_code(&provider, &request).await?)
        } else {
            let provider = oidc::issuer_of(
                &request.id_token,
                skep_records::list_readable(&self.access.store.view(), &[]),
            )?;
            let person = self.providers.accept_id_token(&provider, &request.id_token).await;
            self.store_keys(&provider).await?;
            (provider, person?)
        };
        let mut response = self.write(|tx| start_session(tx, &provider, &person)).await?;
        if let Ok(name) = response.get_ref().name.parse() {
            response.metadata_mut().insert(SIGNED_IN_USER, name);
        }
        Ok(response)
    }

    async fn record_sign_in(
        &self,
        request: Request<skep::RecordSignInRequest>,
    ) -> Result<Response<skep::RecordSignInResponse>, Status> {
        let request = request.into_inner();
        if request.is_refused {
            Err(Status::unauthenticated("wrong password or link"))
        } else {
            Ok(Response::new(skep::RecordSignInResponse {}))
        }
    }

    async fn sign_out(
        &self,
        request: Request<skep::SignOutRequest>,
    ) -> Result<Response<skep::SignOutResponse>, Status> {
        let Author(Identity::User { name, digest }) = Author::of(&request) else {
            return Ok(Response::new(skep::SignOutResponse {}));
        };
        self.write(|tx| {
            let mut user = accounts::user(tx, &name)?;
            if user
                .credentials
                .extract_if(.., |credential| {
                    credential.kind() == CredentialKind::Session && credential.digest == digest[..]
                })
                .count()
                > 0
            {
                save(tx, &user)?;
            }
            Ok(skep::SignOutResponse {})
        })
        .await
    }

    async fn get_identity(
        &self,
        request: Request<skep::GetIdentityRequest>,
    ) -> Result<Response<skep::GetIdentityResponse>, Status> {
        let principal = self.access.principal(&Author::of(&request).0)?;
        let managers = self.access.group.members().into_iter().map(|member| member.addr).collect();
        Ok(Response::new(skep::GetIdentityResponse {
            local_registries: principal.local_registries(&self.access.store.view()),
            name: principal.name,
            grants: principal.grants,
            expires_at: principal.expires_at,
            managers,
        }))
    }
}

impl UsersService {
    /// Stores the provider's signing keys for the next leader, which may start while the provider
    /// is down.
    async fn store_keys(&self, provider: &IdentityProvider) -> Result<(), Status> {
        if self.providers.keys_to_store(provider).is_none() {
            return Ok(());
        }
        let store = |tx: &mut Tx| {
            let current = accounts::provider(tx, &provider.name)?;
            match self.providers.keys_to_store(&current) {
                None => Ok(()),
                known_keys => save(tx, &IdentityProvider { known_keys, ..current }),
            }
        };
        self.write(store).await.map(drop)
    }

    fn interactive_provider(&self, name: &str) -> Result<IdentityProvider, ControlError> {
        let provider = accounts::provider(&self.access.store.view(), name)?;
        if provider.is_interactive {
            Ok(provider)
        } else {
            Err(ControlError::argument(format!(
                "provider {name} is for pipelines; set SKEP_TOKEN to its ID token"
            )))
        }
    }
}

fn start_session(
    tx: &mut Tx,
    provider: &IdentityProvider,
    person: &Person,
) -> Result<skep::SignInResponse, ControlError> {
    // The provider may have been removed during the exchange with it.
    accounts::provider(tx, &provider.name)?;

    let name = format!("{}/{}", provider.name, person.name);
    let all_groups: Vec<String> =
        person.groups.iter().map(|group| format!("{}:{group}", provider.name)).collect();
    let has_grants =
        |name: &String| matches!(users::user(tx, name), Ok(Some(user)) if !user.grants.is_empty());
    let groups: Vec<String> =
        all_groups.iter().filter(|group| has_grants(group)).cloned().collect();
    if groups.is_empty() && !has_grants(&name) {
        let names: Vec<String> = all_groups.iter().chain([&name]).map(|name| bare(name)).collect();
        let mut text =
            format!("{name} has no role; an administrator can grant one to {}", shortened(&names));
        if person.is_unverified {
            text = format!("{text}. An unverified address has no roles: {}", oidc::VERIFY_EMAIL);
        }
        return Err(ControlError::Denied(text));
    }

    remove_expired(tx)?;
    let user = users::user(tx, &name)?.unwrap_or_else(|| accounts::new_user(&name, tx.now()));
    let lifetime = if provider.is_interactive { PERSON_LIFETIME } else { PIPELINE_LIFETIME };
    let (token, _) = NewCredential {
        kind: CredentialKind::Session,
        lifetime,
        description: String::new(),
        groups,
    }
    .add_token(tx, user)?;
    Ok(skep::SignInResponse { token: token.expose().to_owned(), name })
}

fn remove_expired(tx: &mut Tx) -> Result<(), ControlError> {
    let is_unused = |user: &User| {
        provider_of(&user.name).is_some()
            && user.grants.is_empty()
            && user.credentials.iter().all(|credential| is_expired(credential, tx.now()))
    };
    let unused: Vec<User> = skep_records::list_readable::<User>(tx, &[])
        .filter(is_unused)
        .take(EXPIRED_AT_ONCE)
        .collect();
    Ok(unused.iter().try_for_each(|user| skep_records::delete::<User>(tx, &[&user.name]))?)
}
