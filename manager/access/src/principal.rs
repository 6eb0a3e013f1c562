//! Authentication: from what a caller claims to the grants that it has now.

use skep_client::identity::Identity;
use skep_proto::{
    prost_types::Timestamp,
    roles::Permission,
    skep::{Grant, Role},
};
use skep_resources::users;
use skep_store::Tables;
use subtle::ConstantTimeEq as _;

use crate::Refusal;

/// An authenticated caller.
#[derive(Clone, Debug, PartialEq)]
pub struct Principal {
    pub name: String,
    /// The user's own grants, and those of its groups.
    pub grants: Vec<Grant>,
    /// The ID of its credential; empty without one.
    pub credential: String,
    pub expires_at: Option<Timestamp>,
}

impl Principal {
    /// Looks the credential up. An unknown user and a wrong secret get the same refusal.
    pub fn of(tables: &Tables, identity: &Identity, now: Timestamp) -> Result<Principal, Refusal> {
        let built_in = |role| Principal {
            name: identity.name().to_owned(),
            grants: vec![Grant::new(role, "")],
            credential: String::new(),
            expires_at: None,
        };
        let refused = |why: &str| Refusal::Unauthenticated(why.to_owned());
        let (name, digest) = match identity {
            Identity::Root => return Ok(built_in(Role::Admin)),
            Identity::Discovery => return Ok(built_in(Role::Discovery)),
            Identity::Anonymous => {
                return Err(refused(
                    "the request has no valid token or certificate; 'skep user token' creates one",
                ));
            }
            Identity::User { name, digest } => (name, digest),
        };
        // Nobody is authenticated yet, so the refusal must not reveal that the user exists.
        let mut user = users::user(tables, name).ok().flatten().unwrap_or_default();
        let credential = user.credentials.into_iter().find(|own| own.digest.ct_eq(digest).into());
        let credential = credential.ok_or_else(|| {
            refused("the credential is unknown or was revoked; sign in again, or ask for a new one")
        })?;
        let expires_at = credential.expires_at.unwrap_or_default();
        if (now.seconds, now.nanos) >= (expires_at.seconds, expires_at.nanos) {
            return Err(refused(&format!(
                "the credential expired at {expires_at}; sign in again, or ask for a new one"
            )));
        }
        // A group that cannot be read grants nothing.
        let groups =
            credential.groups.iter().filter_map(|group| users::user(tables, group).ok()?);
        user.grants.extend(groups.flat_map(|group| group.grants));
        Ok(Principal {
            name: user.name,
            grants: user.grants,
            credential: credential.id,
            expires_at: Some(expires_at),
        })
    }

    /// Whether nothing restricts it.
    pub fn is_admin(&self) -> bool {
        self.may(Permission::Administer, None)
    }

    /// Whether it has the permission in a stack. Without a stack: in all, and for objects of none.
    pub fn may(&self, permission: Permission, stack: Option<&str>) -> bool {
        self.grants.iter().any(|grant| grant.gives(permission, stack))
    }

    /// Whether it has the permission in at least one stack.
    pub fn may_somewhere(&self, permission: Permission) -> bool {
        self.grants.iter().any(|grant| grant.has(permission))
    }

    /// Whether it still has everything that it had `before`.
    pub fn covers(&self, before: &Principal) -> bool {
        before.grants.iter().all(|grant| {
            let stack = Some(grant.stack.as_str()).filter(|stack| !stack.is_empty());
            grant.role().permission().is_none_or(|permission| self.may(permission, stack))
        })
    }

    /// The refusal for a missing permission. `place` continues the sentence, as in
    /// ` in stack shop`.
    pub fn lacks(&self, permission: Permission, place: &str) -> Refusal {
        Refusal::Denied(format!(
            "user {} lacks the permission '{permission}'{place}; the role {} has it",
            self.name,
            permission.role()
        ))
    }
}
