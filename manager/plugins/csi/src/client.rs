//! Calls to a CSI plugin.

use std::time::Duration;

use prost::{Message as _, bytes::Bytes};
use skep_plugin_client::{Plugin, PluginKind, Plugins};
use tokio::time::timeout;
use tonic::Status;

use crate::{messages::*, requests::malformed, step::Step};

/// Clouds take tens of seconds to attach a disk. A call that takes longer is repeated.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Client(Box<dyn Plugin>);

impl Client {
    /// `None` if the plugin has no call for this step. It is asked each time, because it may have
    /// been upgraded.
    pub async fn for_step(
        plugins: &Plugins,
        driver: &str,
        step: &Step,
    ) -> Result<Option<Client>, Status> {
        let client = Client(plugins.find(PluginKind::CsiController, driver).await?);
        let needed = match step {
            Step::Create | Step::Delete => CREATE_DELETE_VOLUME,
            Step::Publish(_) | Step::Unpublish(_) => PUBLISH_UNPUBLISH_VOLUME,
        };
        let has_call = client.has(PLUGIN_CAPABILITIES, CONTROLLER_SERVICE).await?
            && client.has(CONTROLLER_CAPABILITIES, needed).await?;
        Ok(has_call.then_some(client))
    }

    pub async fn call(&self, path: &'static str, request: Vec<u8>) -> Result<Bytes, Status> {
        let response = timeout(CALL_TIMEOUT, self.0.call(path, request.into())).await;
        response.map_err(|_| Status::deadline_exceeded("the call timed out"))?
    }

    async fn has(&self, path: &'static str, capability: i32) -> Result<bool, Status> {
        let listed = Capabilities::decode(self.call(path, Vec::new()).await?).map_err(malformed)?;
        Ok(listed
            .capabilities
            .iter()
            .flat_map(|listed| &listed.service)
            .any(|service| service.number == capability))
    }
}
