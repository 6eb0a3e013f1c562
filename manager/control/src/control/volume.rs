//! Cluster volumes: what was asked for. Plugins make and publish them elsewhere.

use skep_objects::{
    cluster_volumes::{check_manager, name},
    node::desired_role,
    plugins::secret_driver,
    quote::shown,
};
use skep_proto::{
    ids::VolumeId,
    skep::ClusterVolumeRecord,
    swarmkit::{
        CreateVolumeRequest, CreateVolumeResponse, GetVolumeRequest, GetVolumeResponse,
        ListVolumesRequest, ListVolumesResponse, Node, NodeRole, RemoveVolumeRequest,
        RemoveVolumeResponse, Secret, UpdateVolumeRequest, UpdateVolumeResponse, Volume,
        VolumeSpec,
    },
};
use skep_resources::cluster_volumes as records;
use skep_store::{By, Tables};

use super::{
    ControlService, at_version,
    errors::ControlError,
    filters::{any_or_empty, bounded, common_filter, own_labels},
    id_of, validate, wanted,
};

/// One volume.
pub(super) async fn get(
    control: &ControlService,
    request: GetVolumeRequest,
) -> Result<GetVolumeResponse, ControlError> {
    let view = control.read().await?;
    Ok(GetVolumeResponse { volume: Some(Volume::clone(wanted(&view, &request.volume_id)?)) })
}

/// The volumes that pass the filters.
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
            for reference in &mut spec.secrets {
                reference.secret = secret_id(tx, &reference.secret)?;
            }
            Ok(tx.create(Volume { id, spec: Some(spec), ..Default::default() })?)
        })
        .await?;
    Ok(CreateVolumeResponse { volume: Some(Volume::clone(&volume)) })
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
            volume.spec = Some(spec.clone());
            volume.publish_status.iter_mut().for_each(|status| status.message.clear());
            skep_resources::delete_damaged::<ClusterVolumeRecord>(tx, &[&volume.id])?;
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
                tx.remove::<Volume>(&id)?;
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
