//! Admits and audits the requests of the Engine API.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use http::{Method, StatusCode, header::AUTHORIZATION, request::Parts};
use parking_lot::Mutex;
use skep_access::{Principal, rules::Need};
use skep_ca::users::TOKEN_PREFIX;
use skep_client::{entrance::Entrance, identity::Identity};
use skep_engine_api::server::{Admission, EngineCall, Guard};
use skep_proto::{reason::Reason, roles::Permission};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Access;
use crate::{
    audit::{Outcome, Record},
    daemon::Daemon,
};

/// Authorizes and audits the Engine API requests of one local socket, or of one remote connection.
pub struct EngineGuard {
    daemon: Daemon,
    entrance: Entrance,
    /// The client, if it has connected to the manager's port.
    remote: Option<RemoteClient>,
}

struct RemoteClient {
    certificate: Option<Identity>,
    /// Closes the connection when cancelled.
    cut: CancellationToken,
    /// The administrators who have used the connection, and whose revocation closes it.
    watched: Mutex<Vec<Identity>>,
}

impl EngineGuard {
    /// Creates the guard of a local socket, whose clients get their rights from the socket they
    /// use.
    pub fn local(daemon: Daemon, entrance: Entrance) -> EngineGuard {
        EngineGuard { daemon, entrance, remote: None }
    }

    /// Creates the guard of a remote client, which presents a certificate, or a token in each
    /// request.
    pub(super) fn remote(
        daemon: Daemon,
        entrance: Entrance,
        certificate: Option<Identity>,
        cut: CancellationToken,
    ) -> EngineGuard {
        EngineGuard {
            daemon,
            entrance,
            remote: Some(RemoteClient { certificate, cut, watched: Mutex::default() }),
        }
    }

    /// Identifies the client of a request. A token of this swarm takes precedence over the
    /// certificate and the socket. Other `Authorization` headers are ignored, as they may be for a
    /// proxy or a plugin.
    fn identity(&self, head: &Parts) -> Identity {
        let mut headers = head.headers.get_all(AUTHORIZATION).iter().map(|value| value.as_bytes());
        let token = headers.find(|value| String::from_utf8_lossy(value).contains(TOKEN_PREFIX));
        match token {
            // A token must not raise the rights of the discovery socket.
            Some(_) if self.entrance == Entrance::DiscoverySocket => Identity::Anonymous,
            Some(token) => Identity::of_authorization(token),
            None => self
                .remote
                .as_ref()
                .and_then(|client| client.certificate.clone())
                .unwrap_or_else(|| Identity::of_entrance(&self.entrance)),
        }
    }

    fn auditing(&self) -> Option<Arc<Access>> {
        Access::of(&self.daemon).filter(|access| access.is_enabled())
    }

    fn record(&self, identity: &Identity, method: &Method, path: &str) -> Record {
        Record {
            object: path.to_owned(),
            ..Record::new(&self.daemon, identity, self.entrance.to_string(), method.as_str())
        }
    }

    /// Closes a remote administrator's connection when their rights are revoked. Streams to the
    /// engine pass through no other layer that could end them.
    fn cut_at_revocation(&self, access: Arc<Access>, identity: &Identity, principal: Principal) {
        let Some(client) = &self.remote else { return };
        let mut watched = client.watched.lock();
        if !watched.contains(identity) {
            watched.push(identity.clone());
            let (identity, cut) = (identity.clone(), client.cut.clone());
            tokio::spawn(async move {
                cut.run_until_cancelled(access.revoked(&identity, &principal)).await;
                cut.cancel();
            });
        }
    }
}

impl Guard for EngineGuard {
    fn admit<'a>(
        &'a self,
        head: &'a Parts,
        permission: Permission,
    ) -> BoxFuture<'a, Result<Admission, Status>> {
        async move {
            let identity = self.identity(head);
            if identity == Identity::Root
                || identity == Identity::Discovery && permission == Permission::Discover
            {
                return Ok(Admission { is_admin: identity == Identity::Root, identity });
            }

            let access = Access::of(&self.daemon).ok_or_else(|| {
                Reason::NotManager.attach(Status::unavailable("This node is not a swarm manager."))
            })?;
            let admitted = access
                .admit(&identity, self.entrance.remote_addr(), Need::Somewhere(permission))
                .await;
            let principal = admitted.inspect_err(|status| {
                if access.is_enabled() {
                    access.audit.add(
                        self.record(&identity, &head.method, head.uri.path()),
                        Outcome::refusal(status),
                    );
                }
            })?;

            let is_admin = principal.is_admin();
            if is_admin {
                self.cut_at_revocation(access, &identity, principal);
            }
            Ok(Admission { identity, is_admin })
        }
        .boxed()
    }

    fn is_auditing(&self) -> bool {
        self.auditing().is_some()
    }

    fn record_engine_call(
        &self,
        client: &Admission,
        call: &EngineCall,
        status: Option<StatusCode>,
    ) -> BoxFuture<'static, ()> {
        let Some(access) = self.auditing() else { return async {}.boxed() };
        let outcome = match status {
            None => Outcome::Unknown,
            Some(status) if status.as_u16() < 400 => Outcome::Ok,
            Some(status) => Outcome::Failed(status.to_string()),
        };
        let record = self.record(&client.identity, &call.method, &call.object());
        access.audit.add(Record { stack: call.stack.clone(), ..record }, outcome);
        async move { access.audit.flush().await }.boxed()
    }
}
