//! Replaces a certificate that is not valid at this machine's date, with the CA key in the
//! manager's own store.
//!
//! A node needs a valid certificate to request the next one. So a manager signs a temporary one for
//! the same key and identity, and the ordinary renewal follows at once. The leader therefore still
//! decides about the role, and stores the result.
//!
//! The manager's own temporary certificate stays in memory. If only the date was wrong, the stored
//! one is used again.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use skep_ca::{
    Credentials, Identity, KeyFile, Role, RootCa, SecurityConfig, renewal::Renewals,
    root::LEAF_LIFETIME_MIN,
};
use skep_objects::{
    cluster::{self, BLACKLIST_GRACE_SECONDS},
    node::desired_role,
};
use skep_proto::{
    pairing::is_pair,
    swarmkit::{Node, NodeRole},
};
use skep_store::Tables;
use tokio::{sync::watch, time::sleep};
use tracing::warn;

use super::{Manager, chain};

/// How long a temporary certificate is valid. It is backdated so far that its renewal is overdue.
const REMAINING_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Interval for noticing that the date has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of checks while the certificate is invalid. It is short, because at the start the
/// store is still being loaded.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Why a manager does not replace a certificate.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReplaced {
    /// The store has no cluster object yet, or may be out of date.
    #[error("this node is not a manager with a leader")]
    NoLeader,
    /// The node was demoted or removed.
    #[error("this node is no longer a manager")]
    NotManager,
    /// The other managers may have removed this one, and have forgotten that.
    #[error("it expired too long ago to rule out that the node was removed")]
    ExpiredLongAgo,
    /// The certificate belongs to a node other than the paired engine.
    #[error("it is not that of the paired engine")]
    NotPaired,
    /// The swarm has an external CA, and only that may sign.
    #[error("the swarm has an external CA")]
    ExternalCa,
    /// The CA key is missing or unusable at this date.
    #[error("{0}")]
    Signing(String),
}

/// Keeps the certificate in use valid while this node runs a manager. Never returns; safe to drop.
pub async fn run(
    security: SecurityConfig,
    key_file: KeyFile,
    manager: watch::Receiver<Option<Arc<Manager>>>,
    renewals: Renewals,
) {
    let mut last_refusal = None;
    loop {
        let now = security.clock().now();
        let manager = manager.borrow().clone().filter(|_| !security.credentials().is_valid_at(now));
        let Some(manager) = manager else {
            sleep(CHECK_INTERVAL).await;
            continue;
        };

        let stored = key_file.credentials();
        let next = if stored.is_valid_at(now) {
            Ok(stored)
        } else {
            let is_only_member = manager.raft().status().members.members().count() == 1;
            for_manager(&manager.view(), is_only_member, &stored, now)
        };
        drop(manager);

        match next.and_then(|next| security.replace_credentials(next).map_err(signing)) {
            Ok(()) => {
                warn!("the node certificate was not valid at this machine's date, and is replaced");
                last_refusal = None;
                renewals.renew_now();
            }
            // The store is still being loaded.
            Err(NotReplaced::NoLeader) => {}
            Err(reason) if last_refusal.as_ref() == Some(&reason) => {}
            Err(reason) => {
                warn!(%reason, "the node certificate is not valid at this machine's date, and cannot be replaced");
                last_refusal = Some(reason);
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Signs a temporary certificate for this manager itself.
fn for_manager(
    tables: &Tables,
    is_only_member: bool,
    old: &Credentials,
    now: SystemTime,
) -> Result<Credentials, NotReplaced> {
    check_manager(tables, old.identity())?;
    // A manager that was removed while it was down does not know that. The others refuse it only
    // while it is on their blacklist.
    let expired_for = now.duration_since(old.validity().1).unwrap_or_default();
    if !is_only_member && expired_for.as_secs() >= BLACKLIST_GRACE_SECONDS.unsigned_abs() {
        return Err(NotReplaced::ExpiredLongAgo);
    }
    sign(tables, old, now)
}

/// Signs a temporary certificate for the engine that is paired with the manager `own`.
pub fn for_engine(
    tables: &Tables,
    own: Identity,
    old: &Credentials,
    now: SystemTime,
) -> Result<Credentials, NotReplaced> {
    let daemon = check_manager(tables, own)?;
    let engine = tables.get::<Node>(&old.identity().node_id);
    let is_paired = engine.is_some_and(|engine| is_pair(daemon, engine));
    if !is_paired || old.identity().role != Role::Worker {
        return Err(NotReplaced::NotPaired);
    }
    sign(tables, old, now)
}

/// Returns the node of this identity, or fails unless it is a manager and is to stay one.
fn check_manager(tables: &Tables, identity: Identity) -> Result<&Node, NotReplaced> {
    let cluster = cluster::get(tables).ok_or(NotReplaced::NoLeader)?;
    let is_removed = cluster.blacklisted_certificates.contains_key(identity.node_id.as_str());
    let node = tables.get::<Node>(&identity.node_id).map(|node| &**node);
    node.filter(|node| !is_removed && desired_role(node) == NodeRole::Manager)
        .ok_or(NotReplaced::NotManager)
}

/// Signs the key and the identity of `old` again.
fn sign(tables: &Tables, old: &Credentials, now: SystemTime) -> Result<Credentials, NotReplaced> {
    let cluster = cluster::get(tables).ok_or(NotReplaced::NoLeader)?;
    let config = cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
    if config.is_some_and(|config| !config.external_cas.is_empty()) {
        return Err(NotReplaced::ExternalCa);
    }
    let stored_root = cluster.root_ca.clone().unwrap_or_default();
    let root = RootCa::from_cluster(&stored_root, now).map_err(signing)?;
    root.verify(old.chain(), old.validity().1).map_err(signing)?;

    let request = old.key().request().map_err(signing)?;
    let issued_at = now + REMAINING_LIFETIME - LEAF_LIFETIME_MIN;
    let pem =
        root.issue(&request, old.identity(), LEAF_LIFETIME_MIN, issued_at).map_err(signing)?;
    Credentials::new(pem, old.key().clone()).map_err(signing)
}

fn signing(error: impl std::error::Error + 'static) -> NotReplaced {
    NotReplaced::Signing(chain(&error))
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::StdRng};
    use skep_ca::{NodeKey, root::LEAF_LIFETIME_DEFAULT};
    use skep_proto::{
        ids::{ClusterId, NodeId},
        pairing::{DAEMON_LABEL, ENGINE_LABEL, labels_mut},
        swarmkit::{self, Annotations, CaConfig, Cluster, ClusterSpec, ExternalCa},
    };
    use skep_store::{Store, View, solo::lead_alone};

    use super::*;

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs((20_000 + number) * 86_400)
    }

    /// A manager and its engine, whose certificates are valid from day 80 to day 170.
    struct Swarm {
        cluster: Cluster,
        daemon: Node,
        engine: Node,
        of_daemon: Credentials,
        of_engine: Credentials,
    }

    impl Swarm {
        fn new() -> Swarm {
            let root = RootCa::generate(day(0)).unwrap();
            let mut rng = StdRng::seed_from_u64(1);
            let cluster_id = ClusterId::random(&mut rng);
            let [of_daemon, of_engine] = [Role::Manager, Role::Worker].map(|role| {
                let identity = Identity { node_id: NodeId::random(&mut rng), role, cluster_id };
                let key = NodeKey::generate().unwrap();
                let request = key.request().unwrap();
                let chain = root.issue(&request, identity, LEAF_LIFETIME_DEFAULT, day(80));
                Credentials::new(chain.unwrap(), key).unwrap()
            });
            let [mut daemon, mut engine] = [&of_daemon, &of_engine]
                .map(|node| Node { id: node.identity().node_id.to_string(), ..Default::default() });
            labels_mut(&mut daemon).insert(ENGINE_LABEL.into(), engine.id.clone());
            labels_mut(&mut engine).insert(DAEMON_LABEL.into(), daemon.id.clone());
            daemon.spec.as_mut().unwrap().set_desired_role(NodeRole::Manager);
            let annotations = Some(Annotations { name: "default".into(), ..Default::default() });
            let cluster = Cluster {
                id: cluster_id.to_string(),
                spec: Some(ClusterSpec { annotations, ..Default::default() }),
                root_ca: Some(swarmkit::RootCa {
                    ca_key: root.signer().unwrap().key().to_pem().to_vec().into(),
                    ca_cert: root.pem().clone(),
                    ..Default::default()
                }),
                ..Default::default()
            };
            Swarm { cluster, daemon, engine, of_daemon, of_engine }
        }

        async fn view(&self) -> View {
            let store = Store::system();
            let _solo = lead_alone(&store);
            let created = store.update(|tx| {
                tx.create(self.cluster.clone())?;
                tx.create(self.daemon.clone())?;
                tx.create(self.engine.clone())
            });
            created.await.unwrap();
            store.view()
        }

        async fn refusal(&self, is_only_member: bool, now: SystemTime) -> Option<NotReplaced> {
            for_manager(&*self.view().await, is_only_member, &self.of_daemon, now).err()
        }
    }

    #[tokio::test]
    async fn the_new_certificate_has_the_same_identity_and_is_valid_only_briefly() {
        let swarm = Swarm::new();
        let new = for_manager(&*swarm.view().await, true, &swarm.of_daemon, day(1)).unwrap();
        assert_eq!(new.identity(), swarm.of_daemon.identity());
        assert!(new.is_valid_at(day(1)) && !new.is_valid_at(day(1) + 2 * REMAINING_LIFETIME));
    }

    #[tokio::test]
    async fn a_demoted_manager_gets_none() {
        let mut swarm = Swarm::new();
        swarm.daemon.spec.as_mut().unwrap().set_desired_role(NodeRole::Worker);
        assert_eq!(swarm.refusal(true, day(1)).await, Some(NotReplaced::NotManager));
    }

    #[tokio::test]
    async fn a_removed_manager_gets_none() {
        let mut swarm = Swarm::new();
        swarm.cluster.blacklisted_certificates.insert(swarm.daemon.id.clone(), Default::default());
        assert_eq!(swarm.refusal(true, day(1)).await, Some(NotReplaced::NotManager));
    }

    #[tokio::test]
    async fn the_stored_key_is_not_used_beside_an_external_ca() {
        let mut swarm = Swarm::new();
        let config = CaConfig { external_cas: vec![ExternalCa::default()], ..Default::default() };
        swarm.cluster.spec.as_mut().unwrap().ca_config = Some(config);
        assert_eq!(swarm.refusal(true, day(1)).await, Some(NotReplaced::ExternalCa));
    }

    #[tokio::test]
    async fn after_the_blacklist_has_forgotten_it_only_a_single_manager_gets_one() {
        let swarm = Swarm::new();
        assert_eq!(swarm.refusal(false, day(176)).await, None);
        assert_eq!(swarm.refusal(false, day(178)).await, Some(NotReplaced::ExpiredLongAgo));
        assert_eq!(swarm.refusal(true, day(178)).await, None);
    }

    #[tokio::test]
    async fn an_engine_gets_one_only_from_its_own_daemon() {
        let mut swarm = Swarm::new();
        let own = swarm.of_daemon.identity();
        assert!(for_engine(&*swarm.view().await, own, &swarm.of_engine, day(1)).is_ok());
        labels_mut(&mut swarm.engine).clear();
        let refusal = for_engine(&*swarm.view().await, own, &swarm.of_engine, day(1)).err();
        assert_eq!(refusal, Some(NotReplaced::NotPaired));
    }
}
