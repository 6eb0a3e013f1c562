//! Turns requests into operations. `checks` has what the store tells against one, and `room` what
//! the nodes do. A running operation repeats both.

pub mod checks;
mod host_paths;
mod moves;
pub mod room;

use skep_diagnosis::finding::shortened;
use skep_objects::backups::data_names::is_volume;
use skep_placement::{existing::nodes_in_use, pins, update_waiting_tasks};
use skep_proto::skep::{
    ImportVolumeRequest, SnapshotVolumeRequest, VolumeOperation, VolumeOperations,
    volume_operation::Kind,
};
use skep_records::{
    Typed as _, delete,
    runs::{KEPT_MAX, beyond_history, next_number},
    save,
    volumes::hostname,
};
use skep_store::{Tables, Tx};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    identity::refuse_if_wrong,
    pins::{add_own_pin, check_idle, check_idle_for_run, check_operations, waits_for_runs},
    users::{self, requested_node, service_names},
};

pub use self::room::total_bytes;

impl Volumes {
    /// Starts a consistent copy of a volume on its own node.
    pub async fn snapshot(&self, request: &SnapshotVolumeRequest) -> Result<VolumeOperations> {
        let mut operation = self.on_one_volume(Kind::Snapshot, &request.name, &request.node_id)?;
        operation.max_downtime = request.max_downtime;
        self.check(&mut operation).await?;
        self.submit(vec![operation], false).await
    }

    /// Starts to give a volume the data of an upload.
    pub async fn import(&self, request: &ImportVolumeRequest) -> Result<VolumeOperations> {
        let name = &request.name;
        let mut operation = match self.on_one_volume(Kind::Import, name, &request.node_id) {
            Err(VolumeError::NotFound(_)) => {
                refuse(format!("no node has a volume {name}; choose one with --node"))
            }
            found => found,
        }?;
        (operation.transfer_id, operation.may_replace) = (request.transfer_id, request.replace);
        if !request.stop && !operation.service_names.is_empty() {
            return refuse(format!(
                "volume {name} is in use by {}; add --stop to restart its tasks with the new data",
                shortened(&operation.service_names)
            ));
        }
        self.check(&mut operation).await?;
        self.submit(vec![operation], request.dry_run).await
    }

    fn on_one_volume(&self, kind: Kind, name: &str, node_id: &str) -> Result<VolumeOperation> {
        let view = self.store.view();
        Ok(new(&view, kind, vec![name.to_owned()], &requested_node(&view, name, node_id)?))
    }

    /// Checks a new operation against the store and its nodes, and sets its size.
    pub async fn check(&self, operation: &mut VolumeOperation) -> Result<()> {
        let check_idle = if operation.is_for_backup { check_idle_for_run } else { check_idle };
        operation.volumes.iter().try_for_each(|name| check_idle(&self.store.view(), name))?;
        if operation.max_downtime.is_some_and(|limit| limit.seconds < 1) {
            return refuse("--max-downtime must be at least 1s");
        }
        if operation.kind() != Kind::Import {
            for name in &operation.volumes {
                refuse_if_wrong(&self.store.view(), name, &operation.node_id)?;
            }
        }
        self.check_store(operation).await?;
        self.check_host_paths(operation).await?;
        operation.size_bytes = total_bytes(&self.check_nodes(operation).await?);
        Ok(())
    }

    /// Stores all operations, or none.
    async fn submit(
        &self,
        mut operations: Vec<VolumeOperation>,
        dry_run: bool,
    ) -> Result<VolumeOperations> {
        // The command follows all of them, so none may leave the history before the last has ended.
        if operations.len() > KEPT_MAX {
            return refuse(format!(
                "more than {KEPT_MAX} moves are too many at once; move some volumes first"
            ));
        }
        if !dry_run {
            self.store
                .update(|tx| operations.iter_mut().try_for_each(|one| create(tx, one)))
                .await?;
        }
        Ok(VolumeOperations { operations })
    }
}

/// Creates an operation whose source and target are the same node.
pub fn new(tables: &Tables, kind: Kind, volumes: Vec<String>, node_id: &str) -> VolumeOperation {
    let (users, host) = (users::of_volumes(tables, &volumes, node_id), hostname(tables, node_id));
    VolumeOperation {
        kind: kind.into(),
        volumes,
        node_id: node_id.into(),
        hostname: host.into(),
        to_node_id: node_id.into(),
        to_hostname: host.into(),
        service_names: service_names(users.iter().filter(|user| user.is_active())),
        ..Default::default()
    }
}

/// Stores a new operation. It pins its volumes, or the tasks that it stops could start elsewhere.
pub fn create(tx: &mut Tx, operation: &mut VolumeOperation) -> Result<()> {
    checks::pins(tx, operation)?;
    for name in &operation.volumes {
        // Replicas with a volume each can move from several nodes at once.
        let nodes = [&operation.node_id, &operation.to_node_id];
        check_operations(tx, name, |other| {
            (nodes.contains(&&other.node_id) || nodes.contains(&&other.to_node_id))
                && !(operation.is_for_backup && waits_for_runs(other))
        })?;
        if is_volume(name) && !pins::is_pinned(tx, name) {
            for node_id in nodes_in_use(tx, name).iter().chain([&operation.node_id]) {
                add_own_pin(tx, name, node_id)?;
            }
        }
    }
    update_waiting_tasks(tx, &operation.volumes)?;
    operation.number = next_number::<VolumeOperation>(tx);
    operation.created_at = Some(tx.now());
    for old in beyond_history::<VolumeOperation>(tx) {
        delete::<VolumeOperation>(tx, &old.key())?;
    }
    Ok(save(tx, operation)?)
}
