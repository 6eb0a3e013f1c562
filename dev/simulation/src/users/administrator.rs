//! The administrator's changes to the deployer's permissions.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use skep_ca::users::UserToken;
use skep_client::channel::Channel;
use skep_proto::skep::{self, Grant, Role, users_client::UsersClient};
use skep_records::users;
use skep_store::Tables;
use tonic::Status;

use super::requests::{EXCEPTIONS, USER};
use crate::{operator::specs::STACK, plan::pick};

#[derive(Debug)]
pub enum Action {
    /// Creates the user, its grant and a token.
    Admit,
    RemoveUser,
    RemoveGrant,
    RemoveCredential(String),
    Allow(Vec<String>),
    Disallow(String),
}

impl Action {
    pub fn random(tables: &Tables, rng: &mut StdRng) -> Action {
        let mut user = users::user(tables, USER).ok().flatten().unwrap_or_default();
        let Some(credential) = user.credentials.pop().filter(|_| !user.grants.is_empty()) else {
            return Action::Admit;
        };
        let exception = pick(rng, &EXCEPTIONS).to_owned();
        let is_allowed =
            users::policy(tables, STACK).is_ok_and(|policy| policy.exceptions.contains(&exception));
        match rng.random_range(0..9) {
            0 => Action::RemoveUser,
            1 => Action::RemoveGrant,
            2 => Action::RemoveCredential(credential.id),
            _ if is_allowed => Action::Disallow(exception),
            _ => Action::Allow(vec![exception]),
        }
    }

    /// Returns the user's new token, if there is one.
    pub async fn send(self, channel: Channel) -> Result<Option<UserToken>, Status> {
        let (mut client, name) = (UsersClient::new(channel), USER.to_owned());
        let grant = Some(Grant::new(Role::Deployer, STACK));
        let policy =
            |add, remove| skep::UpdatePolicyRequest { stack: STACK.to_owned(), add, remove };
        match self {
            Action::Admit => {
                // The user may exist already.
                let _ = client.create_user(skep::CreateUserRequest { name: name.clone() }).await;
                client.add_grant(skep::AddGrantRequest { name: name.clone(), grant }).await?;
                let lifetime = Duration::from_secs(3600).try_into().ok();
                let created = client
                    .create_token(skep::CreateTokenRequest { name, lifetime, ..Default::default() })
                    .await?;
                return Ok(created.get_ref().token.parse().ok());
            }
            Action::RemoveUser => drop(client.remove_user(skep::RemoveUserRequest { name }).await?),
            Action::RemoveGrant => {
                drop(client.remove_grant(skep::RemoveGrantRequest { name, grant }).await?)
            }
            Action::RemoveCredential(id) => {
                drop(client.remove_credential(skep::RemoveCredentialRequest { name, id }).await?)
            }
            Action::Allow(add) => drop(client.update_policy(policy(add, Vec::new())).await?),
            Action::Disallow(text) => {
                drop(client.update_policy(policy(Vec::new(), vec![text])).await?)
            }
        }
        Ok(None)
    }
}
