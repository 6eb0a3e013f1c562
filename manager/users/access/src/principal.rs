//! Authentication: from what a caller claims to the grants that it has now.

use skep_client::identity::Identity;
use skep_proto::{
    prost_types::Timestamp,
    roles::Permission,
    skep::{Grant, Role, StackPolicy, User},
};
use skep_records::{ReadResult as _, users};
use skep_store::Tables;
use subtle::ConstantTimeEq as _;

use crate::{Refusal, policy::Policy, refusal::shell_word};

/// The placeholder for a stack in a suggested command.
pub(crate) const ANY_STACK: &str = "STACK";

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
        let mut user = users::user(tables, name).unreadable_as_absent().unwrap_or_default();
        let credential =
            user.credentials.into_iter().find(|credential| credential.digest.ct_eq(digest).into());
        let credential = credential.ok_or_else(|| {
            refused("the credential is unknown or was revoked; sign in again, or ask for a new one")
        })?;
        let expires_at = credential.expires_at.unwrap_or_default();
        if (now.seconds, now.nanos) >= (expires_at.seconds, expires_at.nanos) {
            return Err(refused(&format!(
                "the credential expired at {expires_at}; sign in again, or ask for a new one"
            )));
        }
        user.grants.extend(grants_of(tables, &credential.groups));
        Ok(Principal {
            name: user.name,
            grants: user.grants,
            credential: credential.id,
            expires_at: Some(expires_at),
        })
    }

    /// Returns whether the principal has the `Administer` permission in all stacks, so that nothing
    /// restricts it.
    pub fn is_admin(&self) -> bool {
        self.may(Permission::Administer, None)
    }

    /// Whether it has the permission in a stack. Without a stack: in all, and for objects of none.
    pub fn may(&self, permission: Permission, stack: Option<&str>) -> bool {
        self.grants.iter().any(|grant| grant.gives(permission, stack))
    }

    /// Returns whether the principal has the permission in at least one stack.
    pub fn may_somewhere(&self, permission: Permission) -> bool {
        self.grants.iter().any(|grant| grant.has(permission))
    }

    /// Returns whether the principal still has every permission that the grants of `before` gave.
    pub fn covers(&self, before: &Principal) -> bool {
        before.grants.iter().all(|grant| {
            let stack = Some(grant.stack.as_str()).filter(|stack| !stack.is_empty());
            grant.role().permission().is_none_or(|permission| self.may(permission, stack))
        })
    }

    /// Builds the refusal for a missing permission. `place` continues the sentence, as in ` in
    /// stack shop`.
    pub fn lacks(&self, permission: Permission, place: &str) -> Refusal {
        self.lacks_in(permission, place, None)
    }

    /// Builds the refusal for a missing permission, with the command that grants it in this stack,
    /// or else in all stacks.
    pub(crate) fn lacks_in(
        &self,
        permission: Permission,
        place: &str,
        stack: Option<&str>,
    ) -> Refusal {
        let (name, role) = (&self.name, permission.role());
        let mut text = format!(
            "user {name} lacks the permission '{permission}'{place}; the role {role} has it"
        );
        let word =
            |text, placeholder: &str| shell_word(text).unwrap_or_else(|| placeholder.to_owned());
        // Clients of the discovery socket are no users.
        if !self.credential.is_empty() {
            let mut command = format!("skep user grant {} {role}", word(name, "NAME"));
            let mut warning = "";
            if permission == Permission::Administer {
                warning = "; warning: that role is root on every node";
            } else if let Some(stack) = stack {
                command = format!("{command} --stack {}", word(stack, ANY_STACK));
            }
            text = format!("{text}; an administrator can run '{command}'{warning}");
        }
        Refusal::Denied(text)
    }

    /// Returns the stack to suggest in a refusal that concerns no particular one.
    pub(crate) fn usual_stack(&self) -> &str {
        let first = self.grants.first().map_or("", |grant| &grant.stack);
        let is_only = !first.is_empty() && self.grants.iter().all(|grant| grant.stack == first);
        if is_only { first } else { ANY_STACK }
    }

    /// Returns the registries on loopback and link-local addresses that managers may contact for
    /// this user.
    pub fn local_registries(&self, tables: &Tables) -> Vec<String> {
        let policies = skep_records::list_readable::<StackPolicy>(tables, &[]);
        let allowed = policies.filter(|policy| self.may(Permission::Deploy, Some(&policy.stack)));
        allowed.flat_map(|policy| Policy::new(&policy).registries()).collect()
    }
}

/// Returns the registries on loopback and link-local addresses that the leader may ask about the
/// images of a stack. `None` means all of them, and applies if only administrators can deploy the
/// stack.
pub fn local_registries_of_stack(tables: &Tables, stack: &str) -> Option<Vec<String>> {
    let may_deploy = |user: User| {
        let gives = |permission, stack| user.grants.iter().any(|g| g.gives(permission, stack));
        gives(Permission::Deploy, Some(stack)) && !gives(Permission::Administer, None)
    };
    let mut users = skep_records::list::<User>(tables, &[]);
    users
        .any(|user| user.map_or(true, may_deploy))
        .then(|| Policy::of(tables, stack).unreadable_as_absent().registries().collect())
}

/// Collects the grants of these users and groups. One whose record cannot be read has none.
pub fn grants_of<'n>(tables: &Tables, names: impl IntoIterator<Item = &'n String>) -> Vec<Grant> {
    let users =
        names.into_iter().filter_map(|name| users::user(tables, name).unreadable_as_absent());
    users.flat_map(|user| user.grants).collect()
}
