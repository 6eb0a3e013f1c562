//! Users, their CA, identity providers, and the policies of stacks.

use skep_proto::skep::{IdentityProvider, StackPolicy, User, UserAuthority};
use skep_store::Tables;

use crate::{Typed, get, stored};

/// There is one CA.
const AUTHORITY_KEY: [&str; 0] = [];

impl Typed for User {
    const KIND: &'static str = "skep.user";
    const MESSAGE: &'static str = "skep.v1.User";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Typed for UserAuthority {
    const KIND: &'static str = "skep.user-authority";
    const MESSAGE: &'static str = "skep.v1.UserAuthority";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        Vec::new()
    }
}

impl Typed for IdentityProvider {
    const KIND: &'static str = "skep.identity-provider";
    const MESSAGE: &'static str = "skep.v1.IdentityProvider";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Typed for StackPolicy {
    const KIND: &'static str = "skep.stack-policy";
    const MESSAGE: &'static str = "skep.v1.StackPolicy";
    const VERSION: u32 = 1;

    fn key(&self) -> Vec<String> {
        vec![self.stack.clone()]
    }
}

/// The user or group with exactly this name. One that cannot be read has no rights.
pub fn user(tables: &Tables, name: &str) -> Option<User> {
    get(tables, &[name]).ok().flatten()
}

/// The CA of users.
pub fn authority(tables: &Tables) -> Option<UserAuthority> {
    get(tables, &AUTHORITY_KEY).ok().flatten()
}

/// Whether the swarm has ever had a user or a provider.
pub fn is_enabled(tables: &Tables) -> bool {
    stored::<UserAuthority>(tables, &AUTHORITY_KEY).is_some()
}

/// The policy of a stack; an empty one if none is stored.
pub fn policy(tables: &Tables, stack: &str) -> StackPolicy {
    get(tables, &[stack])
        .ok()
        .flatten()
        .unwrap_or_else(|| StackPolicy { stack: stack.to_owned(), exceptions: Vec::new() })
}

/// Whether resources of this kind hold keys or digests, which no reply may contain.
pub fn is_confidential(kind: &str) -> bool {
    [User::KIND, UserAuthority::KIND, IdentityProvider::KIND].contains(&kind)
}
