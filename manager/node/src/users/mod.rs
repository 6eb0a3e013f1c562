//! Users, their credentials, and their sign-ins.
//!
//! `service` is what administrators call, `sign_in` what everybody does. `accounts` has the
//! transactions of both, and `policies` those of exceptions. Who may call what is decided in the
//! request path.

mod accounts;
mod policies;
mod service;
mod sign_in;

use std::sync::Arc;

use skep_control::control::errors::ControlError;
use skep_deployments::revocation::{self, Revoked};
use skep_oidc as oidc;
use skep_store::{Refusal, Tx, View};
use tonic::{Response, Status};

pub(crate) use self::{accounts::credential_id, sign_in::SIGNED_IN_USER};
use crate::access::Access;

/// The services Users and Authentication. Cheap to clone.
#[derive(Clone)]
pub struct UsersService {
    access: Arc<Access>,
    providers: Arc<oidc::Providers>,
}

impl UsersService {
    /// Creates the service of one manager.
    pub fn new(access: Arc<Access>) -> UsersService {
        UsersService { access, providers: Arc::default() }
    }

    async fn read(&self) -> Result<View, ControlError> {
        self.access.group.read_barrier().await?;
        Ok(self.access.store.view())
    }

    /// Runs a transaction that revokes rights, and cancels the deployments that relied on them.
    /// Returns a note for each cancelled deployment.
    async fn revoke(
        &self,
        revoked: Revoked<'_>,
        transaction: impl FnOnce(&mut Tx) -> Result<(), ControlError>,
    ) -> Result<Vec<String>, Status> {
        let cancel = |tx: &mut Tx| revocation::cancel(tx, revoked);
        let mut cancelled =
            self.write(|tx| transaction(tx).and_then(|()| cancel(tx))).await?.into_inner();
        let mut notes = Vec::new();
        // Repeat, because one transaction may not hold all cancellations.
        while !cancelled.is_empty() {
            notes.append(&mut cancelled);
            cancelled = self.write(cancel).await?.into_inner();
        }
        Ok(notes)
    }

    async fn write<R>(
        &self,
        transaction: impl FnOnce(&mut Tx) -> Result<R, ControlError>,
    ) -> Result<Response<R>, Status> {
        match self.access.store.update(transaction).await.map_err(ControlError::from) {
            // A follower gets the call if the leader does not know the method.
            Err(refused @ ControlError::Refused(Refusal::NotLeader)) => {
                let checked = self.access.check_leader_knows_users().await;
                Err(checked.err().unwrap_or_else(|| refused.into()))
            }
            written => Ok(Response::new(written?)),
        }
    }
}
