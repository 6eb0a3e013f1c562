//! Changes of users, within a transaction.

use std::time::{Duration, SystemTime};

use skep_ca::users::{CaDigest, UserCa, UserToken};
use skep_deployer::names::hex;
use skep_objects::quote::bare;
use skep_oidc::CLAIM_BYTES_MAX;
use skep_proto::{
    prost_types::Timestamp,
    skep::{CredentialKind, Grant, IdentityProvider, Role, User, UserAuthority, UserCredential},
};
use skep_records::{Typed, users};
use skep_store::{Tables, Tx};

use skep_control::control::errors::ControlError;

/// The longest name of a local user, a provider or a stack.
const NAME_BYTES_MAX: usize = 63;

/// Maximum credentials of a user. Each call decodes its user, so this and `GRANTS_MAX` bound its
/// cost.
const CREDENTIALS_MAX: usize = 100;
const GRANTS_MAX: usize = 1_000;

const DESCRIPTION_BYTES_MAX: usize = 200;

/// How many bytes of a credential's digest form the ID that people see.
const ID_BYTES: usize = 6;

/// Names that the audit log uses for callers who are not users.
const RESERVED_NAMES: [&str; 3] = ["root", "anonymous", "discovery"];

pub(crate) fn credential_id(digest: &[u8; 32]) -> String {
    hex(&digest[..ID_BYTES])
}

/// Checks the name of a new local user or provider.
pub(super) fn check_name(name: &str) -> Result<(), ControlError> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.@".contains(&byte));
    if !is_plain || !name.starts_with(char::is_alphanumeric) || name.len() > NAME_BYTES_MAX {
        return Err(ControlError::argument(format!(
            "invalid name {}: use 1 to {NAME_BYTES_MAX} lower-case letters, digits and -_.@",
            bare(name)
        )));
    }
    if RESERVED_NAMES.contains(&name) {
        Err(ControlError::argument(format!("the name {name} is reserved; choose another one")))
    } else {
        Ok(())
    }
}

pub(super) fn check_stack(stack: &str) -> Result<(), ControlError> {
    let is_plain = stack.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if is_plain && (1..=NAME_BYTES_MAX).contains(&stack.len()) {
        Ok(())
    } else {
        Err(ControlError::argument(format!(
            "invalid stack {}: name one stack, without a pattern",
            bare(stack)
        )))
    }
}

/// Stores an object, or fails if the stored one cannot be read.
pub(super) fn save(tx: &mut Tx, object: &impl Typed) -> Result<(), ControlError> {
    Ok(skep_records::save(tx, object)?)
}

pub(super) fn user(tables: &Tables, name: &str) -> Result<User, ControlError> {
    users::user(tables, name)?.ok_or_else(|| {
        ControlError::Absent(format!("no such user: {} (see 'skep user ls')", bare(name)))
    })
}

pub(super) fn provider(tables: &Tables, name: &str) -> Result<IdentityProvider, ControlError> {
    let found = skep_records::get(tables, &[name])?;
    found.ok_or_else(|| {
        ControlError::Absent(format!(
            "no such provider: {} (see 'skep user provider ls')",
            bare(name)
        ))
    })
}

/// Returns the provider prefix of the name of a group, or of a user who signs in with a provider.
pub(super) fn provider_of(name: &str) -> Option<&str> {
    name.split_once([':', '/']).map(|(provider, _)| provider)
}

pub(super) fn time(timestamp: Timestamp) -> SystemTime {
    timestamp.try_into().unwrap_or(SystemTime::UNIX_EPOCH)
}

/// Returns the CA for users, and creates it if there is none.
pub(super) fn authority(tx: &mut Tx) -> Result<UserAuthority, ControlError> {
    if let Some(authority) = users::authority(tx)? {
        return Ok(authority);
    }
    let authority = UserCa::generate(time(tx.now()))
        .map_err(|error| ControlError::Internal(error.to_string()))?;
    save(tx, &authority).map(|()| authority)
}

pub(super) fn new_user(name: &str, now: Timestamp) -> User {
    User { name: name.to_owned(), created_at: Some(now), ..User::default() }
}

pub(super) fn add_grant(tx: &mut Tx, name: &str, grant: Grant) -> Result<(), ControlError> {
    if grant.role().permission().is_none() {
        return Err(ControlError::argument("a role must be provided"));
    }
    if !grant.stack.is_empty() {
        check_stack(&grant.stack)?;
        if grant.role() == Role::Admin {
            return Err(ControlError::argument(
                "an administrator cannot be limited to a stack; grant the role deployer",
            ));
        }
    }

    // Users and groups of a provider are created with their first grant.
    let mut user = match (user(tx, name), provider_of(name)) {
        (Err(_), Some(of))
            if (2..=CLAIM_BYTES_MAX + 1).contains(&(name.len() - of.len()))
                && !name.contains(char::is_control) =>
        {
            provider(tx, of).map(|_| new_user(name, tx.now()))?
        }
        (found, _) => found?,
    };

    if user.grants.contains(&grant) {
        return Ok(());
    }
    if user.grants.len() >= GRANTS_MAX {
        return Err(ControlError::Precondition(format!(
            "a user can have at most {GRANTS_MAX} grants; revoke some"
        )));
    }

    if !grant.stack.is_empty() {
        // Store the stack's policy, which reserves the names of the stack.
        save(tx, &users::policy(tx, &grant.stack)?)?;
    }
    user.grants.push(grant);
    save(tx, &user)
}

pub(super) fn remove_grant(tx: &mut Tx, name: &str, grant: &Grant) -> Result<(), ControlError> {
    let mut user = user(tx, name)?;
    if !user.grants.contains(grant) {
        let grants: Vec<String> = user.grants.iter().map(Grant::to_string).collect();
        let grants = if grants.is_empty() { "none".to_owned() } else { grants.join(", ") };
        return Err(ControlError::Absent(format!(
            "{} does not have the grant '{grant}'; it has: {grants}",
            bare(name)
        )));
    }
    user.grants.retain(|held| held != grant);
    save(tx, &user)
}

pub(super) fn is_expired(credential: &UserCredential, now: Timestamp) -> bool {
    credential.expires_at.is_none_or(|expires_at| expires_at.seconds < now.seconds)
}

/// The properties of a credential that is about to be created.
pub(super) struct NewCredential {
    pub kind: CredentialKind,
    pub lifetime: Duration,
    pub description: String,
    pub groups: Vec<String>,
}

impl NewCredential {
    /// Adds a token to the user, and stores the user.
    pub fn add_token(
        self,
        tx: &mut Tx,
        user: User,
    ) -> Result<(UserToken, UserCredential), ControlError> {
        let token = UserToken::generate(&CaDigest::of(&authority(tx)?.certificate), &user.name);
        self.add(tx, user, token.digest()).map(|credential| (token, credential))
    }

    /// Adds a credential and drops the expired ones. Returns it without its digest.
    pub fn add(
        self,
        tx: &mut Tx,
        mut user: User,
        digest: [u8; 32],
    ) -> Result<UserCredential, ControlError> {
        let NewCredential { kind, lifetime, description, groups } = self;
        if description.len() > DESCRIPTION_BYTES_MAX {
            return Err(ControlError::argument(format!(
                "a description can have at most {DESCRIPTION_BYTES_MAX} bytes"
            )));
        }

        let now = tx.now();
        user.credentials.retain(|credential| !is_expired(credential, now));
        if user.credentials.len() >= CREDENTIALS_MAX {
            if kind != CredentialKind::Session {
                return Err(ControlError::Precondition(format!(
                    "a user can have at most {CREDENTIALS_MAX} credentials; revoke some"
                )));
            }
            user.credentials.remove(0);
        }

        let (id, expires_at) = (credential_id(&digest), Some((time(now) + lifetime).into()));
        let credential = UserCredential {
            id,
            kind: kind.into(),
            created_at: Some(now),
            expires_at,
            description,
            groups,
            ..Default::default()
        };
        user.credentials
            .push(UserCredential { digest: digest.to_vec().into(), ..credential.clone() });
        save(tx, &user).map(|()| credential)
    }
}
