//! Connects the rules of `skep-access` to a running manager.
//!
//! `enforcers` knows whether all managers enforce them, and `freshness` whether this one has seen
//! all revocations. `port` accepts users on the manager's port, and `engine_guard` admits the
//! requests of the Engine API. Their calls are checked in the request path.

mod enforcers;
pub mod engine_guard;
mod freshness;
pub mod port;
mod revocable;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use skep_access::{Principal, Refusal, Scope, rules::Need};
use skep_api::ChannelPool;
use skep_ca::Clock;
use skep_client::identity::Identity;
use skep_control::failure_throttle::failure_throttle;
use skep_listener::throttle::Throttle;
use skep_raft_group::RaftGroup;
use skep_records::users;
use skep_store::{Store, Tables};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use self::{enforcers::Enforcers, freshness::Freshness};
use crate::{
    audit::AuditLog,
    daemon::{Daemon, State},
};

/// How long a refusal waits for writes that this manager may not have seen yet.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the credential of an open stream is looked up again.
const REVOCATION_INTERVAL: Duration = Duration::from_millis(500);

/// What a manager needs to authorize and audit calls.
pub struct Access {
    pub store: Store,
    pub group: Arc<dyn RaftGroup>,
    pub clock: Clock,
    pub pool: ChannelPool,
    pub audit: AuditLog,
    enforcers: Enforcers,
    freshness: Freshness,
    failures: Throttle,
    /// Set when the swarm was seen to have users, which does not change again.
    is_enabled: AtomicBool,
}

/// Returns the error for an address that has sent too many wrong credentials.
pub fn throttled() -> Status {
    Status::resource_exhausted(
        "too many wrong credentials came from this address; wait some seconds",
    )
}

impl Access {
    /// Creates the access control of one manager.
    pub fn new(
        store: Store,
        group: Arc<dyn RaftGroup>,
        clock: Clock,
        pool: ChannelPool,
        audit: AuditLog,
    ) -> Access {
        Access {
            store,
            group,
            clock,
            pool,
            audit,
            enforcers: Enforcers::default(),
            freshness: Freshness::default(),
            failures: failure_throttle(),
            is_enabled: AtomicBool::new(false),
        }
    }

    /// Returns the access control of the daemon's manager, if one is running.
    pub fn of(daemon: &Daemon) -> Option<Arc<Access>> {
        let State::Active(node) = daemon.state() else { return None };
        Some(node.manager()?.access().clone())
    }

    /// Returns whether the swarm has ever had a user. From then on calls are audited.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
            || users::is_enabled(&self.store.view()) && {
                self.is_enabled.store(true, Relaxed);
                true
            }
    }

    /// Looks up the caller's current rights in this manager's store.
    pub fn principal(&self, identity: &Identity) -> Result<Principal, Refusal> {
        Principal::of(&self.store.view(), identity, self.clock.now().into())
    }

    /// Calls `read` with what the principal may see now.
    pub fn with_scope<R>(&self, principal: &Principal, read: impl FnOnce(&Scope<'_>) -> R) -> R {
        read(&Scope { tables: &self.store.view(), principal })
    }

    /// Authenticates a caller, and checks what the method needs. A valid credential is never
    /// throttled: it cannot be guessed, and many clients may share an address.
    pub async fn admit(
        &self,
        identity: &Identity,
        source: Option<IpAddr>,
        need: Need,
    ) -> Result<Principal, Status> {
        let decide = |tables: &Tables| {
            let principal = Principal::of(tables, identity, self.clock.now().into())?;
            need.check(&principal).map(|()| principal)
        };
        let (is_user, was_fresh) = (matches!(identity, Identity::User { .. }), self.is_fresh());
        let first = decide(&self.store.view());
        let mut admitted = match first {
            Err(Refusal::Unauthenticated(_)) if self.is_throttled(source) => {
                return Err(throttled());
            }
            Err(_) if is_user => self.decide_again(decide).await,
            decided => decided,
        };

        // The store may have missed a revocation, so catch up and decide again.
        if is_user && admitted.is_ok() && !was_fresh {
            self.wait_until_fresh().await?;
            admitted = decide(&self.store.view());
        }
        admitted
            .map_err(Status::from)
            .inspect_err(|status| self.count_failure(source, status.code()))
    }

    /// Repeats the decision once this manager has applied every acknowledged write, because a token
    /// or a service may have just been created.
    pub async fn decide_again<R>(
        &self,
        decide: impl FnOnce(&Tables) -> Result<R, Refusal>,
    ) -> Result<R, Refusal> {
        if !self.store.leads() {
            // If no leader answers, decide from the local store anyway.
            let _ = timeout(CATCH_UP_TIMEOUT, self.group.read_barrier()).await;
        }
        decide(&self.store.view())
    }

    /// Returns whether calls from this IP address are throttled, because it has failed to
    /// authenticate too often.
    pub fn is_throttled(&self, source: Option<IpAddr>) -> bool {
        self.failures.is_throttled(source, Instant::now().into_std())
    }

    /// Counts the result of a call, if it is a failed authentication.
    pub fn count_failure(&self, source: Option<IpAddr>, result: Code) {
        if result == Code::Unauthenticated {
            self.failures.count(source, Instant::now().into_std());
        }
    }

    /// Resolves when the caller no longer has all the rights of `principal`.
    pub async fn revoked(&self, identity: &Identity, principal: &Principal) -> Status {
        loop {
            sleep(REVOCATION_INTERVAL).await;
            if matches!(identity, Identity::User { .. })
                && let Err(status) = self.wait_until_fresh().await
            {
                return status;
            }
            match self.principal(identity) {
                Ok(current) if current.covers(principal) => {}
                Ok(_) => {
                    return Status::permission_denied(
                        "a grant of this user was revoked; call again",
                    );
                }
                Err(refusal) => return refusal.into(),
            }
        }
    }
}
