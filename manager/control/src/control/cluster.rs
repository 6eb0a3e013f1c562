//! The cluster object: shown without its secrets, and changed with its keys and root.

use skep_ca::{JoinToken, RootDigest, UnlockKey};
use skep_objects::cluster::UNLOCK_KEY_SUBSYSTEM;
use skep_proto::swarmkit::{
    Cluster, EncryptionKey, GetClusterRequest, GetClusterResponse, JoinTokens, KeyRotation,
    ListClustersRequest, ListClustersResponse, UpdateClusterRequest, UpdateClusterResponse,
};
use skep_records::settings;
use skep_store::StoreError;

use crate::raft_timing::ticks_fast;

use super::{
    CaChangeError, ControlService, at_version,
    errors::ControlError,
    filters::{common_filter, own_labels},
    node::purge_blacklist,
    redact, validate, wanted,
};

/// Returns the cluster with the requested ID, without its secrets. A swarm has only one cluster.
pub(super) async fn get(
    control: &ControlService,
    request: GetClusterRequest,
) -> Result<GetClusterResponse, ControlError> {
    let view = control.read().await?;
    let cluster = redact::cluster(wanted(&view, &request.cluster_id)?);
    Ok(GetClusterResponse { cluster: Some(cluster) })
}

/// Lists the clusters that match the filters: one or none.
pub(super) async fn list(
    control: &ControlService,
    request: ListClustersRequest,
) -> Result<ListClustersResponse, ControlError> {
    let filter = common_filter!(request.filters)?;
    let view = control.read().await?;
    let clusters = filter.list::<Cluster>(&view, own_labels, |_| true);
    Ok(ListClustersResponse { clusters: clusters.iter().map(redact::cluster).collect() })
}

/// Replaces the cluster's spec, starts what follows from it (a root rotation, locking, unlocking),
/// and rotates the keys that `rotation` names.
pub(super) async fn update(
    control: &ControlService,
    request: UpdateClusterRequest,
) -> Result<UpdateClusterResponse, ControlError> {
    let spec = validate::cluster_spec(&request.spec)?;
    let rotation = request.rotation.unwrap_or_default();
    let version = request.cluster_version;
    let root_ca = {
        let view = control.read().await?;
        let based_on: Cluster = at_version(&view, &request.cluster_id, version)?;
        let current = wanted::<Cluster>(&view, &request.cluster_id)?;
        // The new root is decided on what the client has seen; the store asks the same again when
        // it is written.
        let index = |cluster: &Cluster| {
            cluster.meta.and_then(|meta| meta.version).map_or(0, |version| version.index)
        };
        if index(current) != index(&based_on) {
            return Err(ControlError::Store(StoreError::OutOfSequence {
                kind: skep_store::Kind::Cluster,
                id: current.id.clone(),
                stored: index(current),
                given: index(&based_on),
            }));
        }
        if ticks_fast(spec) && !current.spec.as_ref().is_some_and(ticks_fast) {
            control.shared.group.check_all_ours().await.map_err(|error| {
                ControlError::Precondition(format!(
                    "the raft group keeps SwarmKit's timing: {error}"
                ))
            })?;
        }
        let wanted_ca = spec.ca_config.clone().unwrap_or_default();
        control.shared.ca.change(current, &wanted_ca).await?
    };
    let cluster = control
        .write(|tx| {
            let mut cluster: Cluster = at_version(tx, &request.cluster_id, version)?;
            let mut spec = spec.clone();
            let old = cluster.spec.take().unwrap_or_default();
            settings::keep_replaced_labels(&old, &mut spec);
            cluster.spec = Some(spec);
            cluster.root_ca = Some(root_ca);
            purge_blacklist(&mut cluster, tx.now());
            rotate_join_tokens(&mut cluster, &rotation);
            lock_or_unlock(&mut cluster, rotation.manager_unlock_key);
            let cluster = tx.update(cluster)?;
            settings::store_labelled(tx, &old)?;
            Ok(cluster)
        })
        .await?;
    Ok(UpdateClusterResponse { cluster: Some(redact::cluster(&cluster)) })
}

impl From<CaChangeError> for ControlError {
    fn from(error: CaChangeError) -> ControlError {
        match error {
            CaChangeError::Invalid(text) => ControlError::argument(text),
            CaChangeError::Failed(text) => ControlError::Internal(text),
        }
    }
}

/// Replaces the join tokens that `rotation` selects, so that the old ones no longer work. The root
/// stays the same.
fn rotate_join_tokens(cluster: &mut Cluster, rotation: &KeyRotation) {
    let Some(root_ca) = &mut cluster.root_ca else { return };
    let root = RootDigest::of(&root_ca.ca_cert);
    let new_token = || JoinToken::generate(root, cluster.fips).expose().to_owned();
    let tokens = root_ca.join_tokens.get_or_insert_with(JoinTokens::default);
    if rotation.worker_join_token {
        tokens.worker = new_token();
    }
    if rotation.manager_join_token {
        tokens.manager = new_token();
    }
}

/// A locked cluster has one unlock key, made when it becomes locked or on demand; an unlocked one
/// has none.
fn lock_or_unlock(cluster: &mut Cluster, rotate: bool) {
    let locked = cluster
        .spec
        .as_ref()
        .and_then(|spec| spec.encryption_config.as_ref())
        .is_some_and(|config| config.auto_lock_managers);
    let keys = &mut cluster.unlock_keys;
    if !locked || rotate {
        keys.retain(|key| key.subsystem != UNLOCK_KEY_SUBSYSTEM);
    }
    if locked && !keys.iter().any(|key| key.subsystem == UNLOCK_KEY_SUBSYSTEM) {
        keys.push(EncryptionKey {
            subsystem: UNLOCK_KEY_SUBSYSTEM.into(),
            key: UnlockKey::generate().raw().expose().to_vec().into(),
            ..Default::default()
        });
    }
}
