//! Users, their CA, identity providers, and the policies of stacks.

use skep_proto::skep::{IdentityProvider, StackPolicy, User, UserAuthority};
use skep_store::Tables;

use crate::{ReadError, Typed, get, stored};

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

/// Reads the user or group with exactly this name.
pub fn user(tables: &Tables, name: &str) -> Result<Option<User>, ReadError> {
    get(tables, &[name])
}

/// Reads the CA that signs the certificates of users.
pub fn authority(tables: &Tables) -> Result<Option<UserAuthority>, ReadError> {
    get(tables, &AUTHORITY_KEY)
}

/// Whether the swarm has ever had a user or a provider.
pub fn is_enabled(tables: &Tables) -> bool {
    stored::<UserAuthority>(tables, &AUTHORITY_KEY).is_some()
}

/// Reads the policy of a stack, or returns an empty one if none is stored.
pub fn policy(tables: &Tables, stack: &str) -> Result<StackPolicy, ReadError> {
    let empty = || StackPolicy { stack: stack.to_owned(), ..Default::default() };
    Ok(get(tables, &[stack])?.unwrap_or_else(empty))
}
