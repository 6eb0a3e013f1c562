//! A storage system for tests, with a CSI controller and a secret driver. It refuses and records
//! the calls that break CSI's order.

#![forbid(unsafe_code)]

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use async_trait::async_trait;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use serde_json::{Value, json};
pub use skep_csi::messages;
use skep_csi::messages::*;
use skep_plugin_client::{Plugin, PluginKind, PluginSource};
use tonic::Status;

pub const GET_SECRET: &str = "/SecretProvider.GetSecret";

/// Clones share the state.
#[derive(Clone, Default)]
pub struct Storage(Arc<Mutex<State>>);

#[derive(Default)]
pub struct State {
    /// The disks by their IDs, which have the form `id-NAME`.
    pub disks: BTreeMap<String, Disk>,
    /// The paths of all calls, except for those that ask for capabilities.
    pub calls: Vec<String>,
    pub violations: Vec<String>,
    pub secret_requests: Vec<Value>,
    /// Calls with these paths fail.
    pub errors: BTreeMap<&'static str, Status>,
    /// The next call with this path takes effect, and is never answered.
    pub hangs_at: Option<&'static str>,
    pub has_no_controller: bool,
}

pub struct Disk {
    pub request: CreateVolumeRequest,
    /// The plugin's IDs of nodes.
    pub attached: BTreeSet<String>,
    pub mounted: BTreeSet<String>,
}

impl Storage {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Answers an encoded request.
    pub async fn answer(&self, path: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        let response = self.state().execute(path, request);
        if self.state().hangs_at.take_if(|hanging| *hanging == path).is_some() {
            std::future::pending::<()>().await;
        }
        response
    }
}

/// An encoded list of capabilities.
pub fn capabilities(numbers: &[i32]) -> Vec<u8> {
    let one = |&number| Capability { service: Some(CapabilityType { number }) };
    Capabilities { capabilities: numbers.iter().map(one).collect() }.encode_to_vec()
}

fn decode<T: Message + Default>(request: &[u8]) -> T {
    T::decode(request).expect("a manager sends valid requests")
}

impl State {
    /// The number of calls with this path.
    pub fn count(&self, path: &str) -> usize {
        self.calls.iter().filter(|called| *called == path).count()
    }

    /// Records a call that is out of order, and refuses it.
    pub fn violation<T>(&mut self, what: String) -> Result<T, Status> {
        self.violations.push(what.clone());
        Err(Status::failed_precondition(what))
    }

    fn execute(&mut self, path: &str, request: &[u8]) -> Result<Vec<u8>, Status> {
        match path {
            PLUGIN_CAPABILITIES if self.has_no_controller => return Ok(Vec::new()),
            PLUGIN_CAPABILITIES => return Ok(capabilities(&[CONTROLLER_SERVICE])),
            CONTROLLER_CAPABILITIES => {
                return Ok(capabilities(&[CREATE_DELETE_VOLUME, PUBLISH_UNPUBLISH_VOLUME]));
            }
            _ => self.calls.push(path.to_owned()),
        }
        if let Some(error) = self.errors.get(path) {
            return Err(error.clone());
        }
        match path {
            CREATE => Ok(self.create(decode(request)).encode_to_vec()),
            PUBLISH => Ok(self.publish(decode(request))?.encode_to_vec()),
            UNPUBLISH => self.unpublish(decode(request)).map(|()| Vec::new()),
            DELETE => self.delete(decode(request)).map(|()| Vec::new()),
            GET_SECRET => Ok(self.secret(request).to_string().into()),
            _ => Err(Status::unimplemented(path)),
        }
    }

    fn create(&mut self, request: CreateVolumeRequest) -> CreateVolumeResponse {
        let volume = CreatedVolume {
            capacity_bytes: request.capacity_range.unwrap_or_default().required_bytes,
            volume_id: format!("id-{}", request.name),
            volume_context: request.parameters.clone(),
            accessible_topology: request
                .accessibility_requirements
                .clone()
                .unwrap_or_default()
                .requisite,
        };
        let disk = Disk { request, attached: BTreeSet::new(), mounted: BTreeSet::new() };
        self.disks.entry(volume.volume_id.clone()).or_insert(disk);
        CreateVolumeResponse { volume: Some(volume) }
    }

    fn publish(&mut self, request: PublishRequest) -> Result<PublishResponse, Status> {
        let PublishRequest { volume_id, node_id, volume_capability, secrets, volume_context } =
            request;
        let disk =
            self.disks.get_mut(&volume_id).ok_or_else(|| Status::not_found("no such disk"))?;
        if (secrets, volume_context)
            != (disk.request.secrets.clone(), disk.request.parameters.clone())
        {
            return self.violation(format!("{volume_id} is attached without secrets or context"));
        }
        let mode = volume_capability
            .and_then(|capability| capability.access_mode)
            .unwrap_or_default()
            .mode;
        if mode < Mode::MultiNodeReaderOnly.into()
            && disk.attached.iter().any(|attached| *attached != node_id)
        {
            return self.violation(format!("{volume_id} is attached to a second node"));
        }
        disk.attached.insert(node_id.clone());
        Ok(PublishResponse { publish_context: [("node".into(), node_id)].into() })
    }

    fn unpublish(&mut self, request: UnpublishRequest) -> Result<(), Status> {
        let Some(disk) = self.disks.get_mut(&request.volume_id) else { return Ok(()) };
        if disk.mounted.contains(&request.node_id) {
            return self
                .violation(format!("{} is detached while it is mounted", request.volume_id));
        }
        disk.attached.remove(&request.node_id);
        Ok(())
    }

    fn delete(&mut self, request: DeleteVolumeRequest) -> Result<(), Status> {
        if self.disks.get(&request.volume_id).is_some_and(|disk| !disk.attached.is_empty()) {
            return self
                .violation(format!("{} is deleted while it is attached", request.volume_id));
        }
        self.disks.remove(&request.volume_id);
        Ok(())
    }

    /// The value is `value-of-TASK_ID`.
    fn secret(&mut self, request: &[u8]) -> Value {
        let request: Value = serde_json::from_slice(request).expect("a manager sends JSON");
        let value = format!("value-of-{}", request["TaskID"].as_str().unwrap_or_default());
        self.secret_requests.push(request);
        json!({ "Value": BASE64_STANDARD.encode(value), "DoNotReuse": true })
    }
}

#[async_trait]
impl Plugin for Storage {
    async fn call(&self, path: &'static str, request: Bytes) -> Result<Bytes, Status> {
        Ok(self.answer(path, &request).await?.into())
    }
}

#[async_trait]
impl PluginSource for Storage {
    async fn find(&self, _: PluginKind, _: &str) -> Result<Box<dyn Plugin>, Status> {
        Ok(Box::new(self.clone()))
    }
}
