//! Gives a cluster users, which also turns its audit log on.

use std::{path::Path, time::Duration};

use anyhow::Context as _;
use skep_ca::users::UserToken;
use skep_proto::skep::{
    AddGrantRequest, CreateTokenRequest, CreateUserRequest, Grant, Role, users_client::UsersClient,
};

/// The stack of the first user.
pub const STACK: &str = "bench";

const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Creates deployers, each with a stack and a token. Returns the token of the first.
pub async fn create(socket: &Path, count: u16) -> anyhow::Result<UserToken> {
    let mut users = UsersClient::new(skep_ca::connect::unix(socket));
    let mut first = None;
    for number in 0..count {
        let name = format!("user-{number}");
        let grant = Some(Grant::new(Role::Deployer, if number == 0 { STACK } else { &name }));
        users.create_user(CreateUserRequest { name: name.clone() }).await?;
        users.add_grant(AddGrantRequest { name: name.clone(), grant }).await?;
        let request = CreateTokenRequest {
            name,
            lifetime: TOKEN_LIFETIME.try_into().ok(),
            description: String::new(),
        };
        first.get_or_insert(users.create_token(request).await?.into_inner().token);
    }
    first.context("--users must be at least 1")?.parse().map_err(anyhow::Error::msg)
}
