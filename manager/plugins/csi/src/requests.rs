//! The request of each step, and the meaning of its response. Pure.

use prost::Message as _;
use skep_objects::volumes::cluster_volumes::{is_single_node, name, sharing};
use skep_proto::swarmkit::{
    Secret, Volume, VolumeInfo, VolumeSecret,
    volume_access_mode::{AccessType, Sharing},
};
use skep_records::{ReadResult as _, cluster_volumes as records};
use skep_store::Tables;
use tonic::Status;

use crate::{
    messages::*,
    step::{Outcome, Step},
};

/// CSI allows 4 KiB for a map. The response is stored, once for each node.
const RESPONSE_BYTES_MAX: usize = 32 << 10;

pub fn encode(tables: &Tables, volume: &Volume, step: &Step) -> Result<Vec<u8>, Status> {
    let (spec, secrets) = (volume.spec.clone().unwrap_or_default(), secrets(tables, volume)?);
    let VolumeInfo { volume_id, volume_context, .. } =
        volume.volume_info.clone().unwrap_or_default();
    Ok(match step {
        Step::Create => {
            // Docker's client sends these two empty, which CSI forbids.
            let capacity_range = spec.capacity_range.filter(|range| range.encoded_len() > 0);
            let topology =
                spec.accessibility_requirements.filter(|required| required.encoded_len() > 0);
            let request = CreateVolumeRequest {
                name: name(volume).to_owned(),
                capacity_range,
                volume_capabilities: vec![capability(volume)],
                parameters: spec.driver.unwrap_or_default().options,
                secrets,
                accessibility_requirements: topology,
            };
            request.encode_to_vec()
        }
        Step::Publish(node) => {
            let node_id = csi_node_id(tables, volume, node)?;
            let volume_capability = Some(capability(volume));
            PublishRequest { volume_id, node_id, volume_capability, secrets, volume_context }
                .encode_to_vec()
        }
        Step::Unpublish(node) => {
            let node_id = csi_node_id(tables, volume, node)?;
            UnpublishRequest { volume_id, node_id, secrets }.encode_to_vec()
        }
        Step::Delete => DeleteVolumeRequest { volume_id, secrets }.encode_to_vec(),
    })
}

pub fn decode(step: &Step, response: &[u8]) -> Result<Outcome, Status> {
    if response.len() > RESPONSE_BYTES_MAX {
        return Err(Status::internal("its response is too large"));
    }
    Ok(match step {
        Step::Create => {
            let created = CreateVolumeResponse::decode(response).map_err(malformed)?.volume;
            let created = created.filter(|created| !created.volume_id.is_empty());
            let CreatedVolume { capacity_bytes, volume_id, volume_context, accessible_topology } =
                created.ok_or_else(|| Status::internal("its response has no volume ID"))?;
            Outcome::Created(VolumeInfo {
                capacity_bytes,
                volume_context,
                volume_id,
                accessible_topology,
            })
        }
        Step::Publish(_) => Outcome::Published(
            PublishResponse::decode(response).map_err(malformed)?.publish_context,
        ),
        Step::Unpublish(_) => Outcome::Unpublished,
        Step::Delete => Outcome::Deleted,
    })
}

/// Returns the outcome to assume for a step for which the plugin has no call.
pub fn skipped(volume: &Volume, step: &Step) -> Outcome {
    match step {
        Step::Create => {
            Outcome::Created(VolumeInfo { volume_id: name(volume).into(), ..Default::default() })
        }
        Step::Publish(_) => Outcome::Published(Strings::new()),
        Step::Unpublish(_) => Outcome::Unpublished,
        Step::Delete => Outcome::Deleted,
    }
}

pub fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(format!("its response is malformed: {error}"))
}

/// Removes the volume's secrets from an error message. Some plugins quote their request in it.
pub fn redacted(tables: &Tables, volume: &Volume, text: &str) -> String {
    let secrets = secrets(tables, volume).unwrap_or_default();
    let values = secrets.values().map(|value| value.trim()).filter(|value| !value.is_empty());
    values.fold(text.to_owned(), |text, value| text.replace(value, "***"))
}

fn capability(volume: &Volume) -> VolumeCapability {
    let mode = match (is_single_node(volume), sharing(volume)) {
        (true, Sharing::ReadOnly) => Mode::SingleNodeReaderOnly,
        (true, _) => Mode::SingleNodeWriter,
        (false, Sharing::ReadOnly) => Mode::MultiNodeReaderOnly,
        (false, Sharing::All) => Mode::MultiNodeMultiWriter,
        (false, _) => Mode::MultiNodeSingleWriter,
    };
    let access = volume.spec.as_ref().and_then(|spec| spec.access_mode.clone()?.access_type);
    let (block, mount) = match access {
        Some(AccessType::Block(block)) => (Some(block), None),
        Some(AccessType::Mount(mount)) => (None, Some(mount)),
        None => (None, Some(Default::default())),
    };
    VolumeCapability { block, mount, access_mode: Some(AccessMode { mode: mode.into() }) }
}

fn secrets(tables: &Tables, volume: &Volume) -> Result<Strings, Status> {
    let entry = |VolumeSecret { key, secret }: &VolumeSecret| {
        // A stock manager removes secrets that are in use, and then leaves them out.
        let data = tables.get_text::<Secret>(secret)?.spec.as_ref()?.data.to_vec();
        let not_text = |_| Status::invalid_argument(format!("secret {key} is not UTF-8 text"));
        Some(String::from_utf8(data).map(|value| (key.clone(), value)).map_err(not_text))
    };
    volume.spec.iter().flat_map(|spec| &spec.secrets).filter_map(entry).collect()
}

fn csi_node_id(tables: &Tables, volume: &Volume, node_id: &str) -> Result<String, Status> {
    let record = records::get(tables, &volume.id).unreadable_as_absent();
    // Never an empty one: that would detach the volume from all nodes.
    let id = record.csi_node_ids.get(node_id).cloned().filter(|id| !id.is_empty());
    id.ok_or_else(|| Status::unavailable("it has not reported an ID for the node"))
}
