//! `skep.v1.Users`.

use std::time::Duration;

use skep_access::spec::Checker;
use skep_ca::users::{UserCa, credential_digest};
use skep_control::control::errors::ControlError;
use skep_deployments::revocation::Revoked;
use skep_objects::{labels::STACK, quote::bare};
use skep_proto::{
    prost_types,
    roles::Permission,
    skep::{self, CredentialKind, IdentityProvider, User, users_server::Users},
    swarmkit::Service,
};
use skep_records::{ReadError, users};
use skep_store::{BATCH_CHANGES_MAX, Object as _, Tables, Tx};
use tonic::{Request, Response, Status};

use super::{
    UsersService,
    accounts::{self, NewCredential, check_name, check_stack, provider_of, save, user},
    policies,
};

/// The longest life of a token or a certificate.
const LIFETIME_MAX: Duration = Duration::from_secs(10 * 366 * 24 * 3600);

/// The maximum number of additional names in the certificates of managers.
const HOSTS_MAX: usize = 100;

#[tonic::async_trait]
impl Users for UsersService {
    async fn create_user(
        &self,
        request: Request<skep::CreateUserRequest>,
    ) -> Result<Response<skep::CreateUserResponse>, Status> {
        let request = request.into_inner();
        check_name(&request.name)?;
        self.write(|tx| {
            if users::user(tx, &request.name)?.is_some() {
                return Err(ControlError::Exists { what: format!("user {}", request.name) });
            }
            accounts::authority(tx)?;
            save(tx, &accounts::new_user(&request.name, tx.now()))
                .map(|()| skep::CreateUserResponse {})
        })
        .await
    }

    async fn list_users(
        &self,
        _: Request<skep::ListUsersRequest>,
    ) -> Result<Response<skep::ListUsersResponse>, Status> {
        let view = self.read().await?;
        let mut users: Vec<User> =
            skep_records::list(&view, &[]).collect::<Result<_, _>>().map_err(ControlError::from)?;
        users
            .iter_mut()
            .flat_map(|user| &mut user.credentials)
            .for_each(|credential| credential.digest.clear());
        users.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Response::new(skep::ListUsersResponse { users }))
    }

    async fn remove_user(
        &self,
        request: Request<skep::RemoveUserRequest>,
    ) -> Result<Response<skep::RemoveUserResponse>, Status> {
        let request = request.into_inner();
        let remove = |tx: &mut Tx| {
            if !skep_records::delete_damaged::<User>(tx, &[&request.name])? {
                user(tx, &request.name)?;
                skep_records::delete::<User>(tx, &[&request.name])?;
            }
            Ok(())
        };
        let mut notes = self.revoke(Revoked::User(&request.name), remove).await?;
        notes.extend(case_warning(&self.access.store.view(), &request.name));
        Ok(Response::new(skep::RemoveUserResponse { notes }))
    }

    async fn add_grant(
        &self,
        request: Request<skep::AddGrantRequest>,
    ) -> Result<Response<skep::AddGrantResponse>, Status> {
        let request = request.into_inner();
        let grant = request.grant.unwrap_or_default();
        self.write(|tx| accounts::add_grant(tx, &request.name, grant.clone())).await?;
        let warning = match self.access.check_enforcers().await {
            Err(obstacle) => Some(obstacle.message().to_owned()),
            Ok(()) => {
                let view = self.access.store.view();
                case_warning(&view, &request.name).or_else(|| stack_warning(&view, &grant))
            }
        };
        Ok(Response::new(skep::AddGrantResponse { warning: warning.unwrap_or_default() }))
    }

    async fn remove_grant(
        &self,
        request: Request<skep::RemoveGrantRequest>,
    ) -> Result<Response<skep::RemoveGrantResponse>, Status> {
        let request = request.into_inner();
        let grant = request.grant.unwrap_or_default();
        let notes = self
            .revoke(Revoked::Grants, |tx| accounts::remove_grant(tx, &request.name, &grant))
            .await?;
        Ok(Response::new(skep::RemoveGrantResponse { notes }))
    }

    async fn create_token(
        &self,
        request: Request<skep::CreateTokenRequest>,
    ) -> Result<Response<skep::CreateTokenResponse>, Status> {
        let request = request.into_inner();
        let new = new_credential(CredentialKind::Token, request.lifetime, request.description)?;
        self.write(|tx| {
            let (token, credential) = new.add_token(tx, local_user(tx, &request.name)?)?;
            Ok(skep::CreateTokenResponse {
                token: token.expose().to_owned(),
                credential: Some(credential),
            })
        })
        .await
    }

    async fn create_certificate(
        &self,
        request: Request<skep::CreateCertificateRequest>,
    ) -> Result<Response<skep::CreateCertificateResponse>, Status> {
        let request = request.into_inner();
        let new =
            new_credential(CredentialKind::Certificate, request.lifetime, request.description)?;
        self.write(|tx| {
            let user = local_user(tx, &request.name)?;
            let failed =
                |error: skep_ca::users::UserCaError| ControlError::Internal(error.to_string());
            let ca = UserCa::open(&with_host(tx, &request.host)?).map_err(failed)?;
            let issued =
                ca.issue(&user.name, accounts::time(tx.now()), new.lifetime).map_err(failed)?;
            let credential = Some(new.add(tx, user, credential_digest(&issued.der))?);
            Ok(skep::CreateCertificateResponse {
                ca: ca.pem(),
                certificate: issued.pem,
                key: issued.key.to_string(),
                credential,
            })
        })
        .await
    }

    async fn remove_credential(
        &self,
        request: Request<skep::RemoveCredentialRequest>,
    ) -> Result<Response<skep::RemoveCredentialResponse>, Status> {
        let request = request.into_inner();
        let remove = |tx: &mut Tx| {
            let mut user = user(tx, &request.name)?;
            let Some(at) =
                user.credentials.iter().position(|credential| credential.id == request.id)
            else {
                // Do not repeat the ID in the error: the caller may have passed the token itself.
                return Err(ControlError::Absent(format!(
                    "{0} has no credential with this ID (see 'skep user inspect {0}')",
                    bare(&user.name)
                )));
            };
            user.credentials.remove(at);
            save(tx, &user)
        };
        let notes = self.revoke(Revoked::Credential(&request.id), remove).await?;
        Ok(Response::new(skep::RemoveCredentialResponse { notes }))
    }

    async fn get_policy(
        &self,
        request: Request<skep::GetPolicyRequest>,
    ) -> Result<Response<skep::StackPolicy>, Status> {
        let request = request.into_inner();
        check_stack(&request.stack)?;
        let policy = users::policy(&*self.read().await?, &request.stack);
        Ok(Response::new(policy.map_err(ControlError::from)?))
    }

    async fn update_policy(
        &self,
        request: Request<skep::UpdatePolicyRequest>,
    ) -> Result<Response<skep::StackPolicy>, Status> {
        let request = request.into_inner();
        check_stack(&request.stack)?;
        self.write(|tx| policies::update(tx, &request)).await
    }

    async fn set_provider(
        &self,
        request: Request<skep::SetProviderRequest>,
    ) -> Result<Response<skep::SetProviderResponse>, Status> {
        let request = request.into_inner();
        let mut provider = request.provider.unwrap_or_default();
        check_name(&provider.name)?;
        provider.known_keys = Some(self.providers.check(&provider).await?);
        self.write(|tx| {
    if accounts::provider(tx, &provider.name).is_ok_and(|old| old.issuer != provider.issuer) {
        return Err(ControlError::Precondition(format!(
            "provider {} has another issuer, whose grants must not pass to this one; remove it first", provider.name
        )));
    }
    accounts::authority(tx)?;
    save(tx, &provider).map(|()| skep::SetProviderResponse {})
}).await
    }

    async fn list_providers(
        &self,
        _: Request<skep::ListProvidersRequest>,
    ) -> Result<Response<skep::ListProvidersResponse>, Status> {
        let view = self.read().await?;
        let providers = skep_records::list(&view, &[])
            .map(|provider| {
                Ok(IdentityProvider { client_secret: String::new(), known_keys: None, ..provider? })
            })
            .collect::<Result<_, ControlError>>()?;
        Ok(Response::new(skep::ListProvidersResponse { providers }))
    }

    async fn remove_provider(
        &self,
        request: Request<skep::RemoveProviderRequest>,
    ) -> Result<Response<skep::RemoveProviderResponse>, Status> {
        let request = request.into_inner();
        let (mut notes, mut is_done) = (Vec::new(), false);
        while !is_done {
            let remove =
                |tx: &mut Tx| remove_part_of_provider(tx, &request.name).map(|done| is_done = done);
            notes.extend(self.revoke(Revoked::Grants, remove).await?);
        }
        Ok(Response::new(skep::RemoveProviderResponse { notes }))
    }
}

/// Warns if a provider has another user whose name differs only in letter case. Such names keep the
/// case that the provider sends.
fn case_warning(tables: &Tables, name: &str) -> Option<String> {
    provider_of(name)?;
    let mut users = skep_records::list_readable::<User>(tables, &[]);
    let other = users.find(|user| user.name != name && user.name.eq_ignore_ascii_case(name))?;
    Some(format!("{} differs in letter case, and is not changed", bare(&other.name)))
}

/// Warns about a problem that the user would otherwise only meet at their first change of the
/// stack.
fn stack_warning(tables: &Tables, grant: &skep::Grant) -> Option<String> {
    let stack = Some(&grant.stack).filter(|stack| !stack.is_empty())?;
    if !tables.all::<Service>().any(|service| {
        service.annotations().and_then(|annotations| annotations.labels.get(STACK)) == Some(stack)
    }) {
        return Some(format!("stack {stack} has no services yet"));
    }
    let checker =
        grant.has(Permission::Operate).then(|| Checker::new(tables, stack).with_names())?;
    let refusal = checker.stored_services().err()?;
    Some(format!("this role cannot update or roll back all of the stack: {refusal}"))
}

fn new_credential(
    kind: CredentialKind,
    lifetime: Option<prost_types::Duration>,
    description: String,
) -> Result<NewCredential, ControlError> {
    let lifetime = lifetime.and_then(|lifetime| Duration::try_from(lifetime).ok());
    let lifetime =
        lifetime.filter(|lifetime| (Duration::from_secs(1)..=LIFETIME_MAX).contains(lifetime));
    let lifetime = lifetime.ok_or_else(|| {
        ControlError::argument(
            "a credential must expire after at least a second, and at most ten years",
        )
    })?;
    Ok(NewCredential { kind, lifetime, description, groups: Vec::new() })
}

fn local_user(tables: &Tables, name: &str) -> Result<User, ControlError> {
    match provider_of(name) {
        Some(provider) => Err(ControlError::argument(format!(
            "{} signs in with provider {}; create a local user for this",
            bare(name),
            bare(provider)
        ))),
        None => user(tables, name),
    }
}

/// Adds a name to the certificates of managers, and returns the CA for users.
fn with_host(tx: &mut Tx, host: &str) -> Result<skep::UserAuthority, ControlError> {
    let mut authority = accounts::authority(tx)?;
    if host.is_empty() || authority.hosts.iter().any(|known| known == host) {
        return Ok(authority);
    }
    if !UserCa::is_host(host) {
        return Err(ControlError::argument(format!(
            "{} is neither a host name nor an address",
            bare(host)
        )));
    }
    if authority.hosts.len() >= HOSTS_MAX {
        return Err(ControlError::Precondition(format!(
            "the managers have {HOSTS_MAX} names already; use one of them"
        )));
    }
    authority.hosts.push(host.to_owned());
    save(tx, &authority).map(|()| authority)
}

/// Removes some of a provider's users and groups, and after the last of them the provider. Returns
/// whether that is done.
fn remove_part_of_provider(tx: &mut Tx, name: &str) -> Result<bool, ControlError> {
    /// This many users with all their credentials fit into a transaction.
    const USERS_AT_ONCE: usize = BATCH_CHANGES_MAX / 20;

    if !matches!(skep_records::get::<IdentityProvider>(tx, &[name]), Err(ReadError::Damaged(_))) {
        accounts::provider(tx, name)?;
    }
    // An unreadable user may be the provider's, and its grants must not pass to a later one.
    let users = skep_records::list::<User>(tx, &[])
        .filter(|user| user.as_ref().map_or(true, |user| provider_of(&user.name) == Some(name)));
    let users: Vec<User> = users.take(USERS_AT_ONCE).collect::<Result<_, _>>()?;
    users.iter().try_for_each(|user| skep_records::delete::<User>(tx, &[&user.name]))?;
    if users.is_empty() {
        skep_records::delete_damaged::<IdentityProvider>(tx, &[name])?;
        skep_records::delete::<IdentityProvider>(tx, &[name])?;
    }
    Ok(users.is_empty())
}
