//! Cluster volumes: what was asked for. Plugins make and publish them elsewhere.

use skep_objects::{
    names,
    node::{desired_role, plugins::secret_driver},
    quote::shown,
    task::{id as task_id, is_on_worker},
    volumes::{
        cluster_volumes::{GROUP_PREFIX, check_manager, name, users},
        volume_groups,
    },
};
use skep_proto::{
    ids::VolumeId,
    skep::ClusterVolumeRecord,
    swarmkit::{
        CreateVolumeRequest, CreateVolumeResponse, GetVolumeRequest, GetVolumeResponse,
        ListVolumesRequest, ListVolumesResponse, Node, NodeRole, RemoveVolumeRequest,
        RemoveVolumeResponse, Secret, Task, UpdateVolumeRequest, UpdateVolumeResponse, Volume,
        VolumeAttachment, VolumeSpec,
    },
};
use skep_records::cluster_volumes as records;
use skep_store::{By, StoreError, Tables, Tx};

use super::{
    ControlService, at_version,
    errors::ControlError,
    filters::{any_or_empty, bounded, common_filter, own_labels},
    id_of, validate, wanted,
};

/// The beginning of a label of a task whose member of a group was removed by force. The ID of the
/// volume follows, and the value is its name.
const REMOVED_PREFIX: &str = "skep.removed-volume.";

/// Returns the volume with the requested ID.
pub(super) async fn get(
    control: &ControlService,
    request: GetVolumeRequest,
) -> Result<GetVolumeResponse, ControlError> {
    let view = control.read().await?;
    Ok(GetVolumeResponse { volume: Some(Volume::clone(wanted(&view, &request.volume_id)?)) })
}

/// Lists the volumes that match the filters.
pub(super) async fn list(
    control: &ControlService,
    request: ListVolumesRequest,
) -> Result<ListVolumesResponse, ControlError> {
    let filter = common_filter!(request.filters)?;
    let volume_filters = request.filters.clone().unwrap_or_default();
    bounded(volume_filters.groups.len(), "groups")?;
    bounded(volume_filters.drivers.len(), "drivers")?;
    let view = control.read().await?;
    let volumes = filter.list::<Volume>(&view, own_labels, |volume| {
        volume.spec.as_ref().is_some_and(|spec| {
            let driver = spec.driver.as_ref().map(|driver| driver.name.clone()).unwrap_or_default();
            any_or_empty(&volume_filters.groups, &spec.group)
                && any_or_empty(&volume_filters.drivers, &driver)
        })
    });
    Ok(ListVolumesResponse { volumes })
}

/// Stores a new volume whose secrets exist.
pub(super) async fn create(
    control: &ControlService,
    request: CreateVolumeRequest,
) -> Result<CreateVolumeResponse, ControlError> {
    let (id, mut spec) = (control.new_id(), validate::volume_spec(&request.spec)?.clone());
    let volume = control
        .write(|tx| {
            let is_manager =
                |node: &Node| [node.role(), desired_role(node)].contains(&NodeRole::Manager);
            tx.all::<Node>()
                .filter(|node| is_manager(node))
                .try_for_each(|node| check_manager(node))?;
            check_no_former_user(tx, &spec)?;
            for reference in &mut spec.secrets {
                reference.secret = secret_id(tx, &reference.secret)?;
            }
            Ok(tx.create(Volume { id, spec: Some(spec), ..Default::default() })?)
        })
        .await?;
    Ok(CreateVolumeResponse { volume: Some(Volume::clone(&volume)) })
}

/// A plugin returns the same disk for the same name. So a task that still has a removed volume of
/// that name would write beside the tasks of the new one.
fn check_no_former_user(tables: &Tables, spec: &VolumeSpec) -> Result<(), ControlError> {
    let new_name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
    for task in tables.all::<Task>().filter(|task| !task.volumes.is_empty() && is_on_worker(task)) {
        let had_name = |attachment: &VolumeAttachment| {
            let key = format!("{REMOVED_PREFIX}{}", attachment.id);
            let label =
                task.annotations.as_ref().and_then(|annotations| annotations.labels.get(&key));
            tables.get_text::<Volume>(&attachment.id).is_none()
                && label.unwrap_or(&attachment.source).eq_ignore_ascii_case(new_name)
        };
        if let Some(node) = tables.get_text::<Node>(&task.node_id)
            && task.volumes.iter().any(had_name)
        {
            return Err(ControlError::Precondition(format!(
                "volume {new_name} was removed by force, and {} on {} may still write to its disk; \
                 scale that service to 0 first, or remove the node if its machine is off",
                names::task(task),
                names::hostname(node)
            )));
        }
    }
    Ok(())
}

/// Labels the tasks that use the volume through its group with the volume's name. Their attachments
/// have only the name of the group.
fn label_group_users(tx: &mut Tx, volume: &Volume) -> Result<(), StoreError> {
    let is_by_group = |attachment: &VolumeAttachment| {
        attachment.id == volume.id && attachment.source.starts_with(GROUP_PREFIX)
    };
    let tasks = users(tx, volume).filter(|task| task.volumes.iter().any(is_by_group));
    for id in Vec::from_iter(tasks.filter_map(|task| task_id(task))) {
        tx.modify::<Task>(&id, |task| {
            let labels = &mut task.annotations.get_or_insert_default().labels;
            labels.insert(format!("{REMOVED_PREFIX}{}", volume.id), name(volume).to_owned());
        })?;
    }
    Ok(())
}

/// Engines find the secrets of a volume only by their IDs.
fn secret_id(tables: &Tables, given: &str) -> Result<String, ControlError> {
    let refuse = |why| ControlError::argument(format!("volume: secret {} {why}", shown(given)));
    let found =
        tables.get_text::<Secret>(given).or_else(|| tables.find_one(By::Name(given.into())));
    let secret = found.ok_or_else(|| refuse("does not exist"))?;
    if secret_driver(secret).is_some() {
        return Err(refuse("has a driver; use a secret with data"));
    }
    Ok(secret.id.clone())
}

/// Changes a volume's labels and availability. It clears the plugin's errors, so that failed calls
/// are repeated.
pub(super) async fn update(
    control: &ControlService,
    request: UpdateVolumeRequest,
) -> Result<UpdateVolumeResponse, ControlError> {
    let spec = validate::volume_update(&request.spec)?;
    let volume = control
        .write(|tx| {
            let mut volume: Volume = at_version(tx, &request.volume_id, request.volume_version)?;
            if !changes_allowed(volume.spec.as_ref(), spec) {
                return Err(ControlError::argument(
                    "volume: only the labels and the availability of a volume can be updated",
                ));
            }
            let mut next = spec.clone();
            volume_groups::carry_over(&volume, &mut next);
            volume.spec = Some(next);
            volume.publish_status.iter_mut().for_each(|status| status.message.clear());
            skep_records::delete_damaged::<ClusterVolumeRecord>(tx, &[&volume.id])?;
            records::modify(tx, &volume.id, |record| record.error.clear())?;
            Ok(tx.update(volume)?)
        })
        .await?;
    Ok(UpdateVolumeResponse { volume: Some(Volume::clone(&volume)) })
}

fn changes_allowed(stored: Option<&VolumeSpec>, given: &VolumeSpec) -> bool {
    let fixed = |spec: &VolumeSpec| {
        let mut spec = VolumeSpec { availability: 0, ..spec.clone() };
        if let Some(annotations) = &mut spec.annotations {
            annotations.labels.clear();
        }
        spec
    };
    stored.is_none_or(|current| fixed(current) == fixed(given))
}

/// Removes a volume that is not in use, or by force. One that a plugin may have made is marked, and
/// goes when the plugin has deleted it.
pub(super) async fn remove(
    control: &ControlService,
    request: RemoveVolumeRequest,
) -> Result<RemoveVolumeResponse, ControlError> {
    control
        .write(|tx| {
            let volume = wanted::<Volume>(tx, &request.volume_id)?;
            let id: VolumeId = id_of(&**volume)?;
            if request.force
                || volume.volume_info.is_none() && !records::get(tx, &volume.id)?.is_requested
            {
                let removed = tx.remove::<Volume>(&id)?;
                label_group_users(tx, &removed)?;
                return Ok(());
            }
            if !volume.publish_status.is_empty() {
                return Err(ControlError::Precondition(format!(
                    "volume {} is still in use; 'skep volume ls' shows its services and nodes",
                    name(volume)
                )));
            }
            tx.modify::<Volume>(&id, |volume| volume.pending_delete = true)?;
            records::modify(tx, id.as_str(), |record| record.error.clear())?;
            Ok(())
        })
        .await?;
    Ok(RemoveVolumeResponse {})
}
