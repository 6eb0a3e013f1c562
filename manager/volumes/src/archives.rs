//! The tar streams of exports and imports. Any manager passes them on.

use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use skep_diagnosis::finding::shortened;
use skep_proto::skep::{
    ExportVolumeRequest, ExportVolumeResponse, UploadVolumeRequest, UploadVolumeResponse,
    VolumeCommand, volume_command::Action,
};

use crate::{
    Data, Volumes,
    error::Result,
    identity::refuse_if_wrong,
    nodes::no_input,
    users::{self, User, requested_node, service_names},
};

impl Volumes {
    /// A volume or its snapshot as an archive. A snapshot can be read once.
    pub async fn export(
        &self,
        request: &ExportVolumeRequest,
    ) -> Result<BoxStream<'static, Result<ExportVolumeResponse>>> {
        let ExportVolumeRequest { name, node_id, transfer_id } = request;
        let node_id = requested_node(&self.store.view(), name, node_id)?;
        // With a node, the operator asks for that copy, and may have no quorum.
        let wrong = refuse_if_wrong(&self.store.view(), name, &node_id).err();
        if let Some(error) = wrong.clone().filter(|_| request.node_id.is_empty()) {
            return Err(error);
        }
        let users = users::of_volumes(&self.store.view(), std::slice::from_ref(name), &node_id);
        let writes = |user: &&User| {
            user.is_active()
                && user.volumes.iter().any(|mounted| mounted.name == *name && !mounted.is_read_only)
        };
        let writers = service_names(users.iter().filter(writes));
        let of_writers = (*transfer_id == 0 && !writers.is_empty()).then(|| {
            format!(
                "{} may write meanwhile, so the archive may be inconsistent; --stop prevents that",
                shortened(&writers)
            )
        });
        let warnings = wrong.map(|error| error.to_string()).into_iter().chain(of_writers);
        let warnings =
            warnings.map(|warning| Ok(ExportVolumeResponse { warning, ..Default::default() }));
        let archive = self
            .call(&node_id, VolumeCommand::new(Action::Pack, name, *transfer_id), no_input())
            .await?;
        let parts = archive.map_ok(|data| ExportVolumeResponse { data, ..Default::default() });
        let end = Ok(ExportVolumeResponse { is_end: true, ..Default::default() });
        Ok(stream::iter(warnings).chain(parts).chain(stream::iter([end])).boxed())
    }

    /// Unpacks an archive into a temporary volume, which an import can then name by `transfer_id`.
    pub async fn upload(
        &self,
        request: &UploadVolumeRequest,
        transfer_id: u64,
        archive: Data,
    ) -> Result<UploadVolumeResponse> {
        let UploadVolumeRequest { name, node_id, from_folder, keep_top_folder, .. } = request;
        let node_id = requested_node(&self.store.view(), name, node_id)?;
        let command = |action| VolumeCommand::new(action, name, transfer_id);
        self.ask(&node_id, command(Action::Begin)).await?;
        let unpack = VolumeCommand {
            from_folder: from_folder.clone(),
            refuse_top_folder: !keep_top_folder,
            ..command(Action::Unpack)
        };
        self.execute(&node_id, unpack, archive).await?;
        // Clients of 0.7 read `is_checked`.
        Ok(UploadVolumeResponse { transfer_id, is_checked: true })
    }
}
